package catalog_test

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/record"
)

var must = checktest.NoError

// site is a real datastore with the catalogs of two servers.
type site struct {
	client   *clientv3.Client
	a, b     *catalog.Catalog
	noQuorum atomic.Bool
}

func newSite(t *testing.T) *site {
	t.Helper()
	dir, s := t.TempDir(), &site{}
	store := datastore.New(datastore.Config{Name: "n1", Dir: filepath.Join(dir, "db"), Socket: filepath.Join(dir, "s")}, slog.New(slog.DiscardHandler))
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	started := make(chan error, 2)
	workers.Go(func() { started <- store.Run(t.Context(), func() { started <- nil }) })
	must(t, <-started)
	var err error
	s.client, err = clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + filepath.Join(dir, "s")}, Logger: zap.NewNop()})
	must(t, err)
	t.Cleanup(func() { _ = s.client.Close() })
	confirm := func(ctx context.Context) error {
		if s.noQuorum.Load() {
			return errors.New("no leader")
		}
		return store.Confirm(ctx)
	}
	s.a, s.b = catalog.New(s.client, confirm, func() {}), catalog.New(s.client, confirm, func() {})
	workers.Go(func() { s.a.Run(t.Context()) })
	workers.Go(func() { s.b.Run(t.Context()) })
	r, err := record.New("v.1", 1<<20, "n1", []string{"n1", "n2"}, false)
	must(t, err)
	_, err = s.a.Create(t.Context(), catalog.Entry{ID: "v", Record: r})
	must(t, err)
	return s
}

func TestNoUpdateIsLost(t *testing.T) {
	s := newSite(t)
	var workers sync.WaitGroup
	for _, c := range []*catalog.Catalog{s.a, s.b, s.a, s.b} {
		workers.Go(func() {
			for range 5 {
				stored, err := c.Update(t.Context(), "v", func(e *catalog.Entry) error {
					e.Record = e.Record.Raise(0)
					return nil
				})
				if cached, _ := c.Cached().Find("v"); err != nil || cached.Record.Epoch < stored.Record.Epoch {
					t.Errorf("the cache has epoch %d after an update to %d (%v)", cached.Record.Epoch, stored.Record.Epoch, err)
				}
			}
		})
	}
	workers.Wait()
	e, err := s.b.Read(t.Context(), "v")
	if err != nil || e.Record.Epoch != 20 {
		t.Fatalf("20 updates have led to epoch %d (%v)", e.Record.Epoch, err)
	}
	e.Record.ID = "v.2"
	if stored, err := s.b.Create(t.Context(), e); err != nil || stored.Record.ID != "v.1" {
		t.Errorf("a second creation gives %+v, %v", stored, err)
	}
}

// The engine's linearizable read is an update that changes nothing. It must neither wear the disk nor succeed alone.
func TestAReadWritesNothingAndNeedsQuorum(t *testing.T) {
	s := newSite(t)
	_, err := s.a.Read(t.Context(), "v")
	must(t, err)
	got, err := s.client.Get(t.Context(), "/atoll/volumes/entries/v")
	if must(t, err); got.Kvs[0].Version != 1 {
		t.Errorf("the key was written %d times", got.Kvs[0].Version)
	}
	s.noQuorum.Store(true)
	if _, err := s.a.Read(t.Context(), "v"); !errors.Is(err, catalog.ErrUnavailable) {
		t.Errorf("a read without quorum gives %v", err)
	}
	if _, ok := s.a.Cached().Find("v"); !ok {
		t.Error("the cache has lost the volume")
	}
}

func TestATombstoneLastsUntilEveryNodeHasSeenIt(t *testing.T) {
	s := newSite(t)
	if err := s.a.Delete(t.Context(), "v", nil, func(catalog.Entry) error { return api.ErrInUse }); !errors.Is(err, api.ErrInUse) {
		t.Fatalf("a refused deletion gives %v", err)
	}
	for range 2 {
		must(t, s.a.Delete(t.Context(), "v", []string{"n1", "n3"}, func(catalog.Entry) error { return nil }))
	}
	if _, err := s.b.Read(t.Context(), "v"); !errors.Is(err, api.ErrNotFound) {
		t.Errorf("a deleted volume gives %v", err)
	}
	must(t, s.a.Acknowledge(t.Context(), "v.1", "n1"))
	if view := s.a.Cached(); len(view.Entries) != 0 || len(view.Tombstones) != 1 || !slices.Equal(view.Tombstones[0].Nodes, []string{"n2", "n3"}) {
		t.Errorf("the catalog is %+v", view)
	}
	must(t, s.a.Acknowledge(t.Context(), "v.1", "n2", "n3"))
	if view := s.a.Cached(); len(view.Tombstones) != 0 {
		t.Errorf("the catalog is %+v", view)
	}
}

func TestUnreadableEntriesAreReportedAndKept(t *testing.T) {
	s := newSite(t)
	escape := `{"id":"escape","record":{"id":"escape./../x","size":4096,"owner":"n1","nodes":["n1"]}}`
	for id, value := range map[string]string{"newer": `{"format":3}`, "torn": `{"id":`, "empty": "", "escape": escape} {
		_, err := s.client.Put(t.Context(), "/atoll/volumes/entries/"+id, value)
		must(t, err)
		err = s.a.Delete(t.Context(), id, nil, func(catalog.Entry) error { return nil })
		if err == nil || !strings.Contains(err.Error(), id) || errors.Is(err, versioned.ErrNewer) != (id == "newer") {
			t.Errorf("deleting %s gives %v", id, err)
		}
	}
	if view := s.a.Cached(); len(view.Unreadable) != 4 || len(view.Entries) != 1 {
		t.Errorf("the catalog is %+v", view)
	}
}
