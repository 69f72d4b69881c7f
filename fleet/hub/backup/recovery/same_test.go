package recovery_test

import (
	"crypto/ed25519"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup/recovery"
	"github.com/atollhq/atoll/internal/contract/backup"
)

// later returns the recovery of a after a minute.
func (w *world) later() hubapi.Recovery {
	w.t.Helper()
	w.ahead += time.Minute
	w.must(w.service.Reconcile(w.t.Context()))
	r, err := w.request(http.MethodGet, "", nil)
	w.must(err)
	return r
}

func (w *world) verdict(t wire.Trade) {
	w.set("a", func(s *api.SiteStatus) { s.TakeTrade(t, "", time.Now()) })
}

// restoreUntilHealthy restores a on nodes with these settings, which may be nil.
func (w *world) restoreUntilHealthy(settings *wire.NodeSettings) {
	w.t.Helper()
	w.lose("a")
	w.begin(restore)
	w.enrol("a", "a2")
	w.ask("a", wire.RecoveryReport{Settings: settings})
	w.giveKey()
	w.done("a")
	w.done("a")
}

func TestARestoreEndsWhenTheSiteTrades(t *testing.T) {
	w := newWorld(t)
	w.verdict(wire.Trade{State: wire.CanTrade})
	w.restoreUntilHealthy(nil)
	w.expect("run - -") // that verdict is older than the apps
	for verdict, want := range map[wire.Trade]string{
		{State: wire.CannotTrade, Cause: "CheckFailed", Text: "check sale: 503", Remedy: "read the log"}: "cannot trade: check sale: 503; read the log",
		{State: wire.TradeUnknown}: "the verdict is unknown",
	} {
		w.verdict(verdict)
		if r := w.later(); r.Phase != hubapi.Starting || !strings.HasSuffix(r.Text, want) || w.status("a").AppsStopped() {
			t.Errorf("with %+v: %s, %q", verdict, r.Phase, r.Text)
		}
	}
	w.verdict(wire.Trade{State: wire.AtRisk, Checks: 2})
	if r := w.later(); r.Phase != hubapi.Done || r.Trade.Checks != 2 || w.status("a") != nil {
		t.Errorf("at risk: %+v", r)
	}
}

func TestARestoreDoesNotWaitForAVerdictThatCannotCome(t *testing.T) {
	for name, end := range map[string]func(*world){
		"an older site": func(w *world) {
			w.set("a", func(s *api.SiteStatus) { s.Capability, s.Trade = wire.CapabilityRemote, nil })
		},
		"no apps":   func(w *world) { w.verdict(wire.Trade{State: wire.TradeUnknown, Cause: wire.CauseNoApps}) },
		"cancelled": func(w *world) { w.cancel(hubapi.Restore) },
	} {
		w := newWorld(t)
		w.verdict(wire.Trade{State: wire.CannotTrade})
		w.restoreUntilHealthy(nil)
		end(w)
		if r := w.later(); r.Phase == hubapi.Starting || w.status("a") != nil {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestARestoreComparesTheSettings(t *testing.T) {
	old := wire.NodeSettings{VirtualIP: "192.0.2.9", Flags: map[string]string{"vip": "auto", "hub-allow": "shell"}}
	for name, row := range map[string]struct {
		now  wire.NodeSettings
		want []string
	}{
		"as printed":   {wire.NodeSettings{VirtualIP: "192.0.2.9", Flags: map[string]string{"vip": "192.0.2.9", "hub-allow": "shell"}}, nil},
		"without any":  {wire.NodeSettings{}, []string{"the virtual IP was 192.0.2.9 and is now not set", "hub-allow was shell"}},
		"chosen again": {wire.NodeSettings{VirtualIP: "192.0.2.8", Flags: old.Flags}, []string{"the virtual IP was 192.0.2.9 and is now 192.0.2.8"}},
	} {
		w := newWorld(t)
		w.ask("a", wire.RecoveryReport{Settings: &old})
		w.restoreUntilHealthy(&row.now)
		r := w.later()
		if r.OldSettings.Flags["hub-allow"] != "shell" || !slices.EqualFunc(r.Warnings, row.want, strings.HasPrefix) {
			t.Errorf("%s: the old settings are %+v, and the warnings %q", name, r.OldSettings, r.Warnings)
		}
	}
}

func TestAnotherTokenHasTheOldSettings(t *testing.T) {
	w := newWorld(t)
	w.ask("a", wire.RecoveryReport{Settings: &wire.NodeSettings{VirtualIP: "192.0.2.9"}})
	w.lose("a")
	w.begin(restore)
	w.enrol("a", "a2")
	w.ask("a", wire.RecoveryReport{Settings: &wire.NodeSettings{}})
	w.lose("a")
	if r := w.begin(restore); r.OldSettings.VirtualIP != "192.0.2.9" {
		t.Errorf("after a wrong installation, the settings are %+v", r.OldSettings)
	}
}

func TestARestoreKnowsOfARollbackAfterTheBackup(t *testing.T) {
	w := newWorld(t)
	d, err := w.rows.Desired(t.Context(), "a")
	w.must(err)
	good := wire.DigestOf([]byte("the release before"))
	state := wire.AppStatus{Name: "till", Bundle: good, Wanted: d.Apps[0].Bundle, State: wire.StateRolledBack, Text: "rolled back: it crashed"}
	_, err = w.rows.Report(t.Context(), "a", &wire.Report{All: true, Generation: d.Generation, Apps: []wire.AppStatus{state}})
	w.must(err)
	if kept, err := w.rows.FallbackBundles(t.Context()); err != nil || len(kept) != 1 || !kept[good] {
		t.Errorf("the hub keeps %v, %v", kept, err)
	}
	w.lose("a")
	w.begin(restore)
	w.enrol("a", "a2")
	w.giveKey()
	order := w.ask("a", wire.RecoveryReport{})[0]
	if want := []wire.RolledBack{{App: "till", Key: d.Apps[0].Key(), Reason: "it crashed"}}; !slices.Equal(order.RolledBack, want) {
		t.Errorf("the order has %+v, want %+v", order.RolledBack, want)
	}

	readsImages := func() bool {
		d, err := recovery.DesiredWithGuests(t.Context(), w.rows, "a")
		w.must(err)
		return slices.ContainsFunc(d.Apps, func(a wire.App) bool { return a.Bundle == good })
	}
	restored := wire.OrderProgress{ID: order.ID, Site: "a", Action: order.Action, Done: true, Restored: &wire.Restored{Bundles: []wire.Digest{good}}}
	w.ask("a", wire.RecoveryReport{Progress: []wire.OrderProgress{restored}})
	w.awaitRemembered()
	during := readsImages()
	w.done("a")
	w.later()
	if w.awaitRemembered(); !during || readsImages() {
		t.Errorf("the site may read the images of the restored release: %t during the restore, %t after it", during, readsImages())
	}
}

// awaitRemembered waits until the store's copy in memory has the last write to a.
func (w *world) awaitRemembered() {
	w.t.Helper()
	row, err := w.rows.Get(w.t.Context(), "a")
	w.must(err)
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(time.Millisecond) {
		if known, ok := w.rows.Remembered("a"); ok && known.ResourceVersion == row.ResourceVersion {
			return
		} else if time.Now().After(end) {
			w.t.Fatal("the store does not follow its writes")
		}
	}
}

func TestTheHubDoesNotClaimBackupsThatItLacks(t *testing.T) {
	w := newWorld(t)
	monday := time.Date(2026, 3, 2, 8, 0, 0, 0, time.UTC)
	tuesday, wednesday := monday.AddDate(0, 0, 1), monday.AddDate(0, 0, 2)
	report := func(taken time.Time, atHub bool) {
		_, err := w.rows.Report(t.Context(), "a", &wire.Report{Storage: &wire.Storage{
			BackupsAtHub: atHub, Volumes: []wire.Volume{{Claim: "shop/data", LastBackup: taken}},
		}})
		w.must(err)
	}
	stores := func(newest time.Time) { w.stored = []backup.Summary{{ID: "0123", Backups: 1, Newest: newest}} }
	for _, step := range []struct {
		name   string
		change func()
		want   string // the last backup, and whether a new one is asked for
	}{
		{"backups in a bucket", func() { report(tuesday, false) }, "Tuesday false"},
		{"nothing stored", func() { report(tuesday, true) }, "none true"},
		{"the site repeats its claim", func() { report(tuesday, true) }, "none true"},
		{"an old copy of the directory", func() { stores(monday) }, "Monday true"},
		{"the whole directory", func() { stores(tuesday.Add(time.Second)) }, "Tuesday false"},
		{"lost again", func() { w.stored, w.ahead = nil, w.ahead+time.Hour }, "none true"},
		{"a new backup", func() { stores(wednesday); report(wednesday, true) }, "Wednesday false"},
	} {
		step.change()
		w.ahead += time.Minute
		w.awaitRemembered()
		w.must(w.service.AuditBackups(t.Context()))
		w.awaitRemembered()
		row, _ := w.rows.Remembered("a")
		last := "none"
		if at := row.Status.Storage.Volumes[0].LastBackup; at != nil {
			last = at.UTC().Weekday().String()
		}
		var envelope wire.Envelope
		w.must(w.serve(w.as("a"), http.MethodPost, wire.PathRecovery, wire.RecoveryReport{}, &envelope))
		orders, err := wire.ReadOrders(envelope, []wire.PublicKey{wire.NamePublicKey(w.key.Public().(ed25519.PublicKey))}, "a", "")
		w.must(err)
		if got := fmt.Sprint(last, " ", orders.BackUp); got != step.want || row.Status.HasOrders(1) != orders.BackUp ||
			strings.Contains(row.Status.Message, "the hub lacks") != orders.BackUp {
			t.Errorf("%s: %s with the message %q, want %s", step.name, got, row.Status.Message, step.want)
		}
	}
}

func TestARestoreNeedsItsRepository(t *testing.T) {
	w := newWorld(t)
	w.lose("a")
	w.stored = []backup.Summary{{ID: "another", Backups: 3}, {ID: "begun"}}
	q := hubapi.NewRecovery{Kind: hubapi.Restore, DryRun: true}
	for _, q.Repository = range []string{"gone", "begun"} {
		w.refuses(q, "the hub does not have them")
	}
	q.Empty = true
	if r := w.begin(q); len(r.Ticket) > 0 {
		t.Error("with --empty, the restore would try to open the missing repository")
	}
	q.Repository = "another"
	if r := w.begin(q); len(r.Ticket) == 0 {
		t.Error("a stored repository is not used")
	}
}

func TestARestoreNeedsABackupBeforeItsTime(t *testing.T) {
	w := newWorld(t)
	w.lose("a")
	oldest := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	w.stored = []backup.Summary{{ID: "kept", Backups: 3, Oldest: oldest}}
	q := hubapi.NewRecovery{Kind: hubapi.Restore, DryRun: true, Repository: "kept", Before: oldest.Add(-time.Hour)}
	w.refuses(q, "no backup from before 2026-02-28T23:00:00Z")
	q.Before = oldest.Add(time.Hour)
	if r := w.begin(q); len(r.Ticket) == 0 {
		t.Error("the oldest backup is not used")
	}
}
