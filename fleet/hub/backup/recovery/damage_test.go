package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/backup"
)

func (w *world) check() hubapi.BackupCheck {
	switch {
	case w.damage != nil:
		return *w.damage
	case len(w.stored) == 0:
		return hubapi.BackupCheck{State: hubapi.BackupNone}
	}
	return hubapi.BackupCheck{State: hubapi.BackupComplete, Usable: w.stored[len(w.stored)-1].Newest}
}

func (w *world) reportBackup(taken time.Time, problem string) {
	_, err := w.rows.Report(w.t.Context(), "a", &wire.Report{Storage: &wire.Storage{
		BackupsAtHub: true, Problem: problem, Volumes: []wire.Volume{{Claim: "shop/data", LastBackup: taken}},
	}})
	w.must(err)
}

func (w *world) auditAfter(d time.Duration) {
	w.ahead += d
	w.awaitRemembered()
	w.must(w.service.AuditBackups(w.t.Context()))
	w.awaitRemembered()
}

func damaged(taken, usable time.Time) *hubapi.BackupCheck {
	return &hubapi.BackupCheck{State: hubapi.BackupDamaged, Taken: taken, Usable: usable, Detail: "pack-1 is missing"}
}

func TestADamagedBackupIsNotCalledFresh(t *testing.T) {
	w := newWorld(t)
	monday := time.Date(2026, 3, 2, 8, 0, 0, 0, time.UTC)
	tuesday, wednesday := monday.AddDate(0, 0, 1), monday.AddDate(0, 0, 2)
	const damage, degraded = hubapi.DamagedBackupProblem + ": pack-1 is missing", "volume shop/data is degraded"
	for _, step := range []struct {
		name    string
		change  func()
		after   time.Duration
		want    string // the last backup, and whether a new one is asked for
		problem string
	}{
		{"complete", func() { w.stored = []backup.Summary{{Newest: monday}}; w.reportBackup(monday, "") }, 0, "Monday false", ""},
		{"damaged before the site reports it", func() { w.damage = damaged(tuesday, monday) }, time.Hour, "Monday true", damage},
		{"the site reports it", func() { w.reportBackup(tuesday, "") }, 0, "Monday true", damage},
		{"the site repeats itself", func() { w.reportBackup(tuesday, "") }, 0, "Monday true", damage},
		{"no backup is complete", func() { w.damage = damaged(tuesday, time.Time{}) }, time.Minute, "none true", damage},
		{"the site's own problem stays", func() { w.reportBackup(tuesday, degraded) }, 0, "none true", degraded},
		{"and goes", func() { w.reportBackup(tuesday, "") }, 0, "none true", damage},
		{"healed, but not reported", func() { w.damage, w.stored = nil, []backup.Summary{{Newest: wednesday}} }, time.Minute, "Tuesday false", ""},
		{"reported", func() { w.reportBackup(wednesday, "") }, 0, "Wednesday false", ""},
	} {
		step.change()
		w.auditAfter(step.after)
		row, _ := w.rows.Remembered("a")
		st, last := &row.Status, "none"
		if at := st.Storage.Volumes[0].LastBackup; at != nil {
			last = at.UTC().Weekday().String()
		}
		problem, _, _ := strings.Cut(st.Storage.Problem, ";")
		if got := fmt.Sprint(last, " ", st.HasOrders(1)); got != step.want || problem != step.problem || st.Message != st.Storage.Problem {
			t.Errorf("%s: %s with the problem %q and the message %q, want %s", step.name, got, problem, st.Message, step.want)
		}
	}
}

func TestARestoreRefusesADamagedBackup(t *testing.T) {
	w := newWorld(t)
	monday := time.Date(2026, 3, 2, 8, 0, 0, 0, time.UTC)
	w.reportBackup(monday, "")
	w.lose("a")
	w.stored, w.damage = []backup.Summary{{ID: "kept", Backups: 2}}, damaged(monday.Add(time.Hour), monday)
	q := hubapi.NewRecovery{Kind: hubapi.Restore, DryRun: true, Repository: "kept"}
	w.refuses(q, "add --before 2026-03-02T08:00:00Z")
	w.damage.Usable = time.Time{}
	w.auditAfter(0)
	w.refuses(q, "has no complete backup")
	q.Empty = true
	w.refuses(q, "--empty --empty-claim shop/data")
	q.EmptyClaims = []string{"shop/data"}
	if r := w.begin(q); len(r.Ticket) == 0 {
		t.Error("with --empty, nothing would be restored")
	}
}
