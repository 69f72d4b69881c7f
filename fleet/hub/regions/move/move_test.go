package move_test

import (
	"bytes"
	"errors"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/mover"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/versioned"
)

func TestMoveBetweenRegionsAndBack(t *testing.T) {
	s, east, west := openSite(t)
	east.edit(func(row *api.Site) {
		row.Spec = api.SiteSpec{
			Variables: map[string]api.Value{"tills": api.ValueOf(4)}, TimeZone: "Europe/Oslo", Pin: east.ReleaseOf("c0ffee"),
			Suspend: true, DeclaredIn: "sites/7.yaml",
		}
	})
	ahead := time.Now().Add(time.Hour) // the old hub's clock
	checktest.NoError(t, east.rows.Supersede(t.Context(), siteName, ahead.Unix(), ahead))
	s.sync()
	before, assigned, stored := s.identity(), s.desired, east.stored()

	parent := parentOf(t, newHub(t), map[string]*hub{"east": east, "west": west})
	m := command(t, east, west)
	m.To = parent.MoveEnd("west", siteName)
	m.From = checktest.Must(mover.Locate(t.Context(), parent, siteName, m.To))
	m.DryRun = true
	if r := checktest.Must(m.Run(t.Context())); r.Moved || r.From != east.url || west.site() != nil || len(west.stored()) > 0 {
		t.Fatalf("after a dry run: %+v, %+v", r, west.site())
	}
	m.DryRun = false
	wantStop(t, m, "waiting for the site")
	checktest.Eventually(t, "a notice", func() bool { return s.notices.Load() > 0 })
	if again := checktest.Must(mover.Locate(t.Context(), parent, siteName, parent.MoveEnd("", siteName))); again.URL() != m.From.URL() {
		t.Errorf("while both regions list the site, it is found at %s", again.URL())
	}
	s.leave(west)
	if phase := east.site().Status.Phase; phase != api.PhaseRevoked {
		t.Errorf("the old hub has the site as %s", phase)
	}
	wantError(t, m.Cancel(t.Context()), "has already left")
	for range 2 { // the command can be repeated after its end
		if r := checktest.Must(m.Run(t.Context())); !r.Moved {
			t.Fatalf("%+v", r)
		}
	}

	if id := s.identity(); !bytes.Equal(id.Key, before.Key) || id.Seal != before.Seal || id.Keys[0].ID == before.Keys[0].ID {
		t.Error("the site has other keys, or still trusts the old hub's signatures")
	}
	if d := s.desired; d.Generation <= assigned.Generation || !d.IssuedAt.After(assigned.IssuedAt) || d.Apps[0].Key() != assigned.Apps[0].Key() {
		t.Errorf("the site would not accept %+v after %+v", d, assigned)
	}
	row := west.site()
	if spec := row.Spec; !maps.Equal(row.Labels, map[string]string{"size": "large"}) || spec.Variables["tills"].JSON != "4" ||
		spec.TimeZone != "Europe/Oslo" || spec.Pin != west.ReleaseOf("c0ffee") || !spec.Suspend || spec.DeclaredIn != "" {
		t.Errorf("the new hub has %v and %+v", row.Labels, spec)
	}
	if got := checktest.Must(west.rows.Object(t.Context(), "backup-tickets", siteName)); string(got) != tickets || !slices.Equal(west.stored(), stored) {
		t.Errorf("the new hub has the tickets %s and the objects %v", got, west.stored())
	}
	pack := checktest.Must(s.backups().Get(t.Context(), repository+"/pack-a-1-00000001", backup.MaxObjectBytes))
	if string(pack) != strings.Repeat("pack-a-1-00000001", 1000) {
		t.Error("the copied pack differs")
	}
	wantError(t, west.end().Backups().Delete(t.Context(), stored[0].Name), "does not expect")
	for _, kind := range []sites.Kind{sites.KindSite, sites.KindToken, "backup-tickets", "departure"} {
		if left := checktest.Must(east.rows.Objects(t.Context(), kind)); len(left) > 0 || east.site() != nil || len(east.stored()) > 0 {
			t.Errorf("the old hub keeps the site, its backups or %s: %s", kind, left)
		}
	}
	if a, b := east.audited(), west.audited(); !strings.HasSuffix(a, "site.move site.move.taken site.move.finish") || !strings.HasPrefix(b, "site.move.copy site.move.expect site.move.accept") {
		t.Errorf("the audit logs have %q and %q", a, b)
	}

	first := s.identity().Epoch
	if r := s.complete(command(t, west, east), east); r.Epoch <= first || west.site() != nil || !slices.Equal(east.stored(), stored) {
		t.Errorf("after the way back: %+v", r)
	}
}

func TestAppsMustStayTheSame(t *testing.T) {
	s, old, next := openSite(t)
	m := command(t, old, next)
	next.apps = nil
	wantStop(t, m, "no approved release")
	next.release("till=2", "news=1")
	wantStop(t, m, "app db would be removed", "app till would be changed")
	m.Allow = []string{"till"}
	if wantStop(t, m, "app db would be removed"); next.site() != nil {
		t.Fatal("a refused move has left a site")
	}

	next.release("db=1", "till=2", "news=1")
	wantStop(t, m, "stopped following")
	old.release("db=2", "till=1") // after the order
	checktest.NoError(t, old.AssignAsNew(t.Context(), siteName))
	s.sync()
	wantError(t, s.attempt(), "app db would be changed")
	if st := checktest.Must(old.end().State(t.Context())); st.Departure.Taken || !strings.Contains(st.Departure.Problem, "app db") {
		t.Fatalf("the old hub says %+v", st.Departure)
	}
	next.release("db=2", "till=2", "news=1")
	s.leave(next)
	if len(s.desired.Apps) != 3 {
		t.Errorf("the site has %+v", s.desired.Apps)
	}
}

func TestSiteKeepsTheOldHubUntilTheNewOneAccepts(t *testing.T) {
	s, old, next := openSite(t)
	m := command(t, old, next)
	wantStop(t, m, "stopped following")
	next.refuse(func(*http.Request) bool { return true })
	wantError(t, s.attempt(), "the new hub has not accepted the site")
	s.sync()
	wantError(t, m.Cancel(t.Context()), "stays with "+old.url)
	next.refuses.Store(nil)
	checktest.NoError(t, errors.Join(s.attempt(), m.Cancel(t.Context())))
	if s.identity().Hub != old.url || next.site() != nil || len(next.stored()) > 0 || len(old.stored()) != 3 {
		t.Fatalf("after the cancellation the site is with %s, and the other hub has %+v", s.identity().Hub, next.site())
	}
	wantError(t, m.Cancel(t.Context()), "has no move")

	// The cancellation crosses the site's attempt, after the new hub has accepted the site.
	wantStop(t, m, "stopped following")
	next.refuse(func(r *http.Request) bool {
		return r.URL.Path == sitemove.Path && old.end().CancelOrder(r.Context()) != nil
	})
	checktest.NoError(t, s.attempt())
	if s.sync(); s.identity().Hub != old.url || old.site().Status.Phase != api.PhaseConnected {
		t.Errorf("the site is with %s", s.identity().Hub)
	}
}

func TestOneHubsAdministratorMovesNothing(t *testing.T) {
	s, old, next := openSite(t)
	from := checktest.Must(old.end().State(t.Context()))
	order := hubapi.NewDeparture{Order: sitemove.Order{Epoch: from.NextEpoch, Hub: next.url, Roots: next.roots}, Backups: from.Backups}
	checktest.NoError(t, old.end().Order(t.Context(), order))
	wantError(t, s.attempt(), "does not expect this site")
	wantError(t, old.end().Finish(t.Context(), order.Order), "is connected to this hub")
	checktest.NoError(t, old.end().CancelOrder(t.Context()))

	checktest.Must(next.end().Expect(t.Context(), hubapi.NewArrival{From: old.url, Epoch: order.Epoch, Site: *from.Site}))
	if checktest.NoError(t, s.attempt()); s.identity().Hub != old.url {
		t.Errorf("the site is with %s", s.identity().Hub)
	}
	order.Hub = "http://plain.example"
	wantError(t, old.end().Order(t.Context(), order), "not the URL of a hub")
}

func TestBackupsAfterTheCopyHoldTheSiteBack(t *testing.T) {
	s, old, next := openSite(t)
	m := command(t, old, next)
	s.stop()
	checktest.Eventually(t, "the site is away", func() bool { return old.site().Status.Phase == api.PhaseAway })
	wantStop(t, m, "moves when it returns")
	s.start()
	s.sync()
	s.backUp("pack-a-2-00000002", "backup-2-20260102T000000Z")
	checktest.NoError(t, s.backups().Delete(t.Context(), repository+"/backup-1-20260101T000000Z"))
	if checktest.NoError(t, s.attempt()); s.identity().Hub != old.url {
		t.Fatal("the site has left without its newest backup")
	}
	stored := old.stored()
	wantStop(t, m, "stopped following")
	if s.leave(next); !slices.Equal(next.stored(), stored) {
		t.Errorf("the new hub has %v, not %v", next.stored(), stored)
	}
	checktest.NoError(t, os.Remove(filepath.Join(next.dir, "backups", siteName, repository, "backup-2-20260102T000000Z")))
	if wantStop(t, m, "the old hub keeps them"); !slices.Equal(old.stored(), stored) {
		t.Errorf("the old hub has %v", old.stored())
	}
}

// Each run of the command gets one request further than the last.
func TestCommandIsInterruptedAtEveryRequest(t *testing.T) {
	s, old, next := openSite(t)
	stored := old.stored()
	var left atomic.Int64
	for _, h := range []*hub{old, next} {
		h.refuse(func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/v1/sites/") && left.Add(-1) < 0 })
	}
	for limit, err := int64(0), errors.New("not begun"); err != nil; limit++ {
		if left.Store(limit); limit > 30 {
			t.Fatal(err)
		}
		_, err = command(t, old, next).Run(t.Context())
		if s.identity().Hub == old.url {
			if checktest.NoError(t, s.attempt()); s.identity().Hub == next.url {
				s.sync()
				limit = 0
			}
		}
	}
	if left.Store(10); old.site() != nil || !slices.Equal(next.stored(), stored) {
		t.Errorf("the old hub has %+v, and the new one %v", old.site(), next.stored())
	}
}

func TestServersFollowAlthoughTheirSettingsNameTheOldHub(t *testing.T) {
	s, old, next := openSite(t)
	snapshot, oldDisk := s.shared.value, checktest.Must(os.ReadFile(s.file))
	m := command(t, old, next)
	wantStop(t, m, "stopped following")
	s.shared.full.Store(true)
	wantError(t, s.attempt(), "changes its identity") // the old hub has given the site up
	s.shared.full.Store(false)
	s.leave(next)
	checktest.Must(m.Run(t.Context()))

	follows := func(what string) {
		t.Helper()
		s.start()
		checktest.NoError(t, s.attempt())
		if s.sync(); s.identity().Hub != next.url || checktest.Must(enrol.ReadIdentity(s.file, old.url)).Hub != next.url {
			t.Errorf("%s: the server is with %s", what, s.identity().Hub)
		}
		s.stop()
	}
	s.stop()
	if err := versioned.Format(1).CheckFile(s.file); !errors.Is(err, versioned.ErrNewer) || versioned.Format(1).Check("", oldDisk) != nil {
		t.Errorf("an older binary must refuse the identity of a moved site, and no other: %v", err)
	}
	old.refuse(func(*http.Request) bool { return true })
	follows("a reboot")
	checktest.NoError(t, os.Remove(s.file))
	follows("a blank node")
	checktest.NoError(t, os.WriteFile(s.file, oldDisk, 0o600))
	follows("a server that was off")
	s.shared.value = snapshot
	follows("a snapshot on the old disk")

	old.refuses.Store(nil)
	s.shared.value = snapshot
	checktest.NoError(t, os.Remove(s.file))
	follows("a snapshot on a blank node")
}

func TestOldHubIsRestoredFromBeforeTheMove(t *testing.T) {
	s, old, next := openSite(t)
	row, key := old.site(), checktest.Must(old.rows.Object(t.Context(), sites.KindSite, siteName))
	m := command(t, old, next)
	s.complete(m, next)

	row.Status.Phase, row.Status.Hub = api.PhaseAway, ""
	checktest.Must(old.rows.Create(t.Context(), row))
	checktest.NoError(t, old.rows.ChangeObject(t.Context(), sites.KindSite, siteName, func([]byte) ([]byte, error) { return key, nil }))
	checktest.NoError(t, old.rows.DeleteObject(t.Context(), sites.KindMoved, siteName))
	wantError(t, m.Cancel(t.Context()), "has moved already")
	wantStop(t, command(t, next, old), "already has a site")
	if r := checktest.Must(m.Run(t.Context())); !r.Moved || old.site() != nil || next.site() == nil || len(next.stored()) != 3 {
		t.Errorf("%+v; the old hub has %+v", r, old.site())
	}
}

func TestRefusals(t *testing.T) {
	s, old, next := openSite(t)
	m, healthy := command(t, old, next), old.site()
	for want, change := range map[string]func(*api.Site){
		"is an adopted cluster":    func(row *api.Site) { row.Status.Adopted = true },
		"atoll is older than 0.6":  func(row *api.Site) { row.Status.Capability = wire.OldestCapability - 1 },
		"different versions":       func(row *api.Site) { row.Status.Nodes = []api.SiteNode{{Name: "n2", Role: "server", Atoll: "older"}} },
		"takes part in a recovery": func(row *api.Site) { row.Status.Recovery = &api.SiteRecovery{Guests: []string{"store-8"}} },
		"is updating its hosts":    func(row *api.Site) { row.Status.HostUpdate = &api.SiteHostUpdate{ID: "1", Since: &metav1.Time{}} },
		"no release here has":      func(row *api.Site) { row.Spec.Pin = "r-000099" },
	} {
		old.edit(change)
		wantStop(t, m, want)
		old.edit(func(row *api.Site) { row.Spec, row.Status = healthy.Spec, healthy.Status })
	}
	wantStop(t, command(t, old, old), "both the old and the new hub")
	wantStop(t, command(t, next, newHub(t)), "no site named")

	leftover := filepath.Join(next.dir, "backups", siteName, "fedcba9876543210")
	checktest.NoError(t, errors.Join(os.MkdirAll(leftover, 0o700), os.WriteFile(filepath.Join(leftover, "ticket"), nil, 0o600)))
	wantStop(t, m, "backups of an earlier site")
	checktest.NoError(t, os.RemoveAll(leftover))

	checktest.Must(next.rows.Create(t.Context(), objects.NewSite(siteName)))
	wantStop(t, m, "already has a site")
	next.edit(func(row *api.Site) {
		row.Spec.DeclaredIn, row.Labels = "sites/7.yaml", map[string]string{"from": "file"}
	})
	wantStop(t, m, "stopped following")
	wantStop(t, command(t, old, newHub(t)), "is already moving to "+next.url)

	service, _ := old.gateway.Identities()
	checktest.Must(service.Revoke(t.Context(), siteName, "stolen", true))
	if checktest.NoError(t, s.attempt()); s.identity().Hub != old.url {
		t.Error("a revoked site has escaped to the new hub")
	}
	checktest.NoError(t, m.Cancel(t.Context()))
	if row := next.site(); row == nil || row.Labels["from"] != "file" || row.Status.EnrolledAt != nil {
		t.Errorf("the declared site is now %+v", row)
	}
}
