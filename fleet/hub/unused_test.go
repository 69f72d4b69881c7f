package hub_test

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

// What nobody needs goes, once it is old; what a site is to run stays.
func TestUnusedBundlesGo(t *testing.T) {
	makeSite(t, "used-a", "used")
	c := fleetClone(t, "ursula")
	c.commit("used", map[string]string{"used/app.yaml": "targets: [{sites: region=used}]\n", "used/m.yaml": keptMap("used", "used")})
	c.release()
	blobs, err := content.Open(filepath.Join(shared.dir, "blobs"))
	if err != nil {
		t.Fatal(err)
	}
	list, err := shared.objects.Resource(api.GroupVersion.WithResource("releases")).List(t.Context(), metav1.ListOptions{})
	if err != nil || len(list.Items) == 0 {
		t.Fatalf("%d releases, %v", len(list.Items), err)
	}
	var newest api.Release
	last := slices.MaxFunc(list.Items, func(a, b unstructured.Unstructured) int { return strings.Compare(a.GetName(), b.GetName()) })
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(last.Object, &newest); err != nil {
		t.Fatal(err)
	}
	orphan, err := blobs.Put([]byte("of a release that nobody remembers"))
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name    string
		at      time.Time
		removes bool
	}{{"at once", time.Now(), false}, {"two days later", time.Now().Add(48 * time.Hour), true}} {
		if n, err := shared.hub.CollectBundles(t.Context(), row.at); err != nil || n > 0 != row.removes {
			t.Errorf("%s: %d removed, %v", row.name, n, err)
		}
	}
	if _, err := blobs.Stat(orphan); !errors.Is(err, content.ErrNotFound) {
		t.Errorf("the orphan: %v", err)
	}
	needed := 0
	for _, app := range newest.Spec.Apps {
		for _, v := range app.Variants {
			needed++
			if _, err := blobs.Stat(wire.Digest(v.Digest)); err != nil {
				t.Errorf("a bundle of %s: %v", newest.Name, err)
			}
		}
	}
	if needed == 0 {
		t.Errorf("%s has no bundles: nothing was shown", newest.Name)
	}
}
