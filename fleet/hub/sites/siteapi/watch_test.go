package siteapi_test

import (
	"path/filepath"
	"testing"
	"time"

	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
)

// The feed may lag behind the database when a client lists. The events that follow must still be relative to the list.
// Writes through a second store on the same file create the lag, because SQLite does not notify other stores.
func TestWatchContinuesTheListWhenTheFeedLags(t *testing.T) {
	relabel := func(t *testing.T, store *sites.Store) error {
		return store.Modify(t.Context(), "a", func(site *api.Site) (bool, error) { site.Labels["k"] = "2"; return true, nil })
	}
	remove := func(t *testing.T, store *sites.Store) error {
		_, err := store.Delete(t.Context(), "a", "")
		return err
	}
	byLabel := metainternal.ListOptions{LabelSelector: labels.SelectorFromSet(labels.Set{"k": "1"})}
	byName := metainternal.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", "a")}
	for _, row := range []struct {
		name    string
		options metainternal.ListOptions
		change  func(*testing.T, *sites.Store) error
		want    watch.EventType
	}{
		{"a change is not a second ADDED", metainternal.ListOptions{}, relabel, watch.Modified},
		{"a deletion is not lost", metainternal.ListOptions{}, remove, watch.Deleted},
		{"leaving the selector is not lost", byLabel, relabel, watch.Deleted},
		{"a change of a site watched by name", byName, relabel, watch.Modified},
		{"a deletion of a site watched by name", byName, remove, watch.Deleted},
	} {
		t.Run(row.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "sites.db")
			lagging, _ := storageAt(t, file)
			other, otherStore := storageAt(t, file)
			create(t, other, "a", map[string]string{"k": "1"})

			w, err := lagging.Watch(t.Context(), &row.options)
			checktest.NoError(t, err)
			defer w.Stop()
			expect := func(want watch.EventType) {
				t.Helper()
				select {
				case e := <-w.ResultChan():
					if site, ok := e.Object.(*api.Site); !ok || site.Name != "a" || e.Type != want {
						t.Fatalf("got %s %+v, want %s of a", e.Type, e.Object, want)
					}
				case <-time.After(time.Minute):
					t.Fatalf("no event, want %s of a", want)
				}
			}
			expect(watch.Added)
			checktest.NoError(t, row.change(t, otherStore))
			create(t, lagging, "b", nil) // wakes the feed
			expect(row.want)
		})
	}
}
