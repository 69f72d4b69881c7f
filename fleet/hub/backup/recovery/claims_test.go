package recovery_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func (w *world) reportStorage(site string, storage wire.Storage) {
	_, err := w.rows.Report(w.t.Context(), site, &wire.Report{Storage: &storage})
	w.must(err)
}

func TestARestoreNamesEachEmptyClaim(t *testing.T) {
	w := newWorld(t)
	w.reportStorage("a", wire.Storage{
		Volumes:     []wire.Volume{{Claim: "shop/saved", LastBackup: time.Now()}, {Claim: "shop/new"}, {Claim: "shop/cache", Expendable: true}},
		LocalClaims: []string{"shop/ledger"},
	})
	w.lose("a")
	q := hubapi.NewRecovery{Kind: hubapi.Restore, DryRun: true, EmptyClaims: []string{"shop/new"}}
	w.refuses(q, `: atoll fleet site restore a --key FILE --empty-claim shop/new --empty-claim shop/ledger"`)
	q.Empty = true
	w.refuses(q, "no backup of claim shop/ledger")
	q.EmptyClaims = []string{"ledger"}
	w.refuses(q, "NAMESPACE/NAME")
	q.EmptyClaims = []string{"shop/ledger", "shop/new"}
	w.begin(q)
	q.Repository = "gone"
	w.refuses(q, "no backup of claim shop/saved")
}

func TestAFailoverRefusesALocalClaimBeforeItStopsTheSite(t *testing.T) {
	w := newWorld(t)
	w.reportStorage("a", wire.Storage{Volumes: []wire.Volume{{Claim: "shop/new"}}, LocalClaims: []string{"shop/ledger"}})
	w.refuses(toB, `atoll fleet site failover a --to b --key FILE --empty-claim shop/ledger"`)
	w.expect("- - -")
}

func TestAFailbackNamesClaimsAsAtHome(t *testing.T) {
	w := newWorld(t)
	w.failOver()
	w.enrol("a", "a1")
	w.reportStorage("b", wire.Storage{LocalClaims: []string{"shop--a/ledger", "shop/of-the-host"}})
	w.refuses(failback, `atoll fleet site failback a --key FILE --empty-claim shop/ledger"`)
}

// The hub's last report may lack a claim, as that of an older site does.
func TestTheTargetNamesAnEmptyClaim(t *testing.T) {
	w := newWorld(t)
	w.lose("a")
	w.begin(toB)
	w.giveKey()
	order := w.ask("b", wire.RecoveryReport{})[0]
	if !order.NamesEmpty {
		t.Error("the target does not check the claims")
	}
	unsaved := []string{"shop/ledger"}
	w.ask("b", wire.RecoveryReport{Progress: []wire.OrderProgress{{ID: order.ID, Site: "a", Action: order.Action, Failed: true, Unsaved: unsaved}}})
	r, err := w.request(http.MethodGet, "", nil)
	if w.must(err); !slices.Equal(r.Unsaved, unsaved) {
		t.Errorf("the recovery lacks %q", r.Unsaved)
	}
	q := toB
	q.EmptyClaims = unsaved
	if r = w.begin(q); len(r.Unsaved) > 0 {
		t.Errorf("the recovery still lacks %q", r.Unsaved)
	}
	w.giveKey()
	w.begin(toB) // only follows it
	if order = w.ask("b", wire.RecoveryReport{})[0]; order.Action != wire.ActionRestore || !slices.Equal(order.EmptyClaims, unsaved) {
		t.Errorf("the order is %+v", order)
	}
}
