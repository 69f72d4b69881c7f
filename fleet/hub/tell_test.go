package hub_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// nudge changes something, after which the hub reads what others have written into its database.
func nudge(t *testing.T, name string) {
	t.Helper()
	patch := []byte(`{"metadata":{"annotations":{"nudge":"` + t.Name() + `"}}}`)
	if _, err := shared.objects.Resource(sitesResource).Patch(t.Context(), name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

// Another hub on the same database says that this one is dead, and later that a site was revoked.
func TestWhatAnotherHubSaysOfASite(t *testing.T) {
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "other-a"}, &made)
	shop := open(t, enrolShop(t, "", made.Text))
	awaitPhase(t, "other-a", "Connected")
	other := openStore(t, filepath.Join(shared.dir, "sites.db"))
	if n, err := other.DisconnectAll(t.Context(), func(hub string) bool { return hub == status(t, "other-a")["hub"] }); err != nil || n == 0 {
		t.Fatalf("%d sites away, %v", n, err)
	}
	// The phase need not be Away any more: the site's first report also makes the hub read the rows and repair them.
	nudge(t, "other-a")
	awaitPhase(t, "other-a", "Connected")

	err := other.Modify(t.Context(), "other-a", func(s *api.Site) (bool, error) {
		s.Status.Phase, s.Status.Hub = api.PhaseRevoked, ""
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	nudge(t, "other-a")
	eventually(t, "the session of a site that another hub revoked", func() string {
		if st := shop.client.Status(); !strings.Contains(st.Error, "revoked") {
			return "still there: " + st.Error
		}
		return ""
	})
	if phase := status(t, "other-a")["phase"]; phase != "Revoked" {
		t.Errorf("the phase is %v", phase)
	}
}

// A site that does not answer when it is told of a release is told again.
func TestASiteIsToldAgain(t *testing.T) {
	c := fleetClone(t, "teller")
	c.commit("told", map[string]string{"apps/told/app.yaml": "targets: [{sites: told=yes}]\n", "apps/told/settings.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: told, namespace: default}\n"})
	c.release()
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "told-a"}, &made)
	var pokes atomic.Int32
	openWith(t, enrolShop(t, "", made.Text), func(mux *http.ServeMux) {
		mux.HandleFunc("POST told-a"+wire.PathPoke, func(http.ResponseWriter, *http.Request) {
			if pokes.Add(1) == 1 {
				panic(http.ErrAbortHandler)
			}
		})
	})
	awaitPhase(t, "told-a", "Connected")
	patch := []byte(`{"metadata":{"labels":{"told":"yes"}}}`)
	if _, err := shared.objects.Resource(sitesResource).Patch(t.Context(), "told-a", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a second word", func() string {
		if pokes.Load() < 2 {
			return "told once"
		}
		return ""
	})
}
