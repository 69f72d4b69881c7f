package recovery_test

import (
	"crypto/ed25519"
	"errors"
	"net/http"
	"testing"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/release/residency"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

func tillIn(selector string) *repo.Fleet {
	return &repo.Fleet{Apps: []*repo.App{{Name: "till", Require: checktest.Must(labels.Parse(selector))}}}
}

// regionalWorld has a and b in the EU, and c outside.
func regionalWorld(t *testing.T) *world {
	w := newWorld(t)
	for name, region := range map[string]string{"a": "eu", "b": "eu", "c": "us"} {
		w.must(w.rows.Modify(t.Context(), name, func(s *api.Site) (bool, error) {
			s.Labels = map[string]string{"region": region, "shop": name}
			return true, nil
		}))
	}
	w.must(residency.Record(t.Context(), w.rows, tillIn("region=eu")))
	return w
}

func TestRequireBindsRecoveries(t *testing.T) {
	w := regionalWorld(t)
	w.lose("a")
	const outside = "app till of a requires region=eu, and would run on c with region=us"
	toC := hubapi.NewRecovery{Kind: hubapi.Failover, To: "c"}
	w.refuses(toC, outside)
	w.refuses(hubapi.NewRecovery{Kind: hubapi.Failover, To: "c", Skip: []string{"till"}, DryRun: true}, outside)
	w.must(residency.Record(t.Context(), w.rows, &repo.Fleet{}))
	w.refuses(toC, outside) // the site still has the app that the repository has dropped
	w.must(residency.Record(t.Context(), w.rows, tillIn("region=us")))
	w.refuses(restore, "requires region=us, and would run on a with region=eu")
	w.expect("- - -")
	w.must(residency.Record(t.Context(), w.rows, &repo.Fleet{Apps: []*repo.App{{Name: "till"}}}))
	w.begin(toC)
}

func TestRequireBindsTheHostOfAFailover(t *testing.T) {
	w := regionalWorld(t)
	w.failOver()
	ofGuest := func(what string, err error) {
		t.Helper()
		if breach, ok := errors.AsType[*residency.Breach](err); !ok || breach.Owner != "a" || breach.Host != "b" {
			t.Errorf("%s: %v", what, err)
		}
	}
	guestApps := func() int {
		var envelope wire.Envelope
		w.must(w.serve(w.as("b"), http.MethodGet, wire.PathGuest+"a", nil, &envelope))
		keys := []wire.PublicKey{wire.NamePublicKey(w.key.Public().(ed25519.PublicKey))}
		return len(checktest.Must(wire.OpenDesired(envelope, keys, "a")).Apps)
	}
	w.must(residency.CheckGuests(t.Context(), w.rows, tillIn("region=eu")))
	ofGuest("a narrower selector", residency.CheckGuests(t.Context(), w.rows, tillIn("shop=a")))
	moved := tillIn("region=eu")
	moved.Sites = []*repo.Site{{Name: "b", Labels: map[string]string{"region": "us"}}}
	ofGuest("declared labels", residency.CheckGuests(t.Context(), w.rows, moved))
	if guestApps() != 1 {
		t.Error("a host inside the region does not get the app")
	}
	w.must(residency.Record(t.Context(), w.rows, tillIn("shop=a")))
	if guestApps() != 0 {
		t.Error("a host outside the region gets the app")
	}
}
