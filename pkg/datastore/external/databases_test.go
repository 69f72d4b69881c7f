package external_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/pkg/datastore/external/mysqltest"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
)

func TestPostgres(t *testing.T) { onDatabase(t, postgrestest.Start(t, "kubernetes")) }

func TestMariaDB(t *testing.T) { onDatabase(t, mysqltest.Start(t, "kubernetes")) }

// onDatabase creates a key, sees it, and finds it again after a restart.
func onDatabase(t *testing.T, endpoint string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client, stop := openOn(t, t.TempDir(), endpoint)
	events := client.Watch(ctx, "/registry/", clientv3.WithPrefix(), clientv3.WithPrevKV())
	create(t, client, "/registry/a", "1")
	again, err := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("/registry/a"), "=", 0)).Then(clientv3.OpPut("/registry/a", "2")).Else(clientv3.OpGet("/registry/a")).Commit()
	if err != nil || again.Succeeded {
		t.Errorf("a second creation: %v, %v", again, err)
	}
	select {
	case response := <-events:
		if response.Err() != nil || len(response.Events) == 0 || string(response.Events[0].Kv.Key) != "/registry/a" {
			t.Errorf("watch: %v", response)
		}
	case <-ctx.Done():
		t.Error("the watch saw nothing")
	}
	putsAndDeletes(ctx, t, client)
	behindTheFront(t, client)
	stop()
	client, _ = openOn(t, t.TempDir(), endpoint)
	got, err := client.Get(ctx, "/registry/a")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "1" {
		t.Errorf("after a restart: %v, %v", got, err)
	}
}

// putsAndDeletes does what people do with etcdctl.
func putsAndDeletes(ctx context.Context, t *testing.T, client *clientv3.Client) {
	t.Helper()
	for _, kv := range [][2]string{{"/x", "1"}, {"/y", "1"}, {"/x", "2"}} {
		if _, err := client.Put(ctx, kv[0], kv[1]); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := client.Put(ctx, "/x", "3", clientv3.WithPrevKV()); err != nil || got.PrevKv == nil || string(got.PrevKv.Value) != "2" {
		t.Errorf("a put after that of another key: %v, %v", got, err)
	}
	if got, err := client.Delete(ctx, "/x", clientv3.WithPrevKV()); err != nil || got.Deleted != 1 || string(got.PrevKvs[0].Value) != "3" {
		t.Errorf("a deletion: %v, %v", got, err)
	}
	for _, key := range []string{"/x", "/never"} {
		if got, err := client.Delete(ctx, key); err != nil || got.Deleted != 0 {
			t.Errorf("a deletion of %s, which is not there: %v, %v", key, got, err)
		}
	}
	if _, err := client.Delete(ctx, "/", clientv3.WithPrefix()); err == nil {
		t.Error("a deletion of many is confirmed")
	}
	revisions := make([]int64, 8)
	var writers sync.WaitGroup
	for i := range revisions {
		writers.Go(func() {
			got, err := client.Put(ctx, "/x", "again")
			if err != nil {
				t.Errorf("one of several puts at once: %v", err)
				return
			}
			revisions[i] = got.Header.Revision
		})
	}
	writers.Wait()
	if slices.Sort(revisions); len(slices.Compact(slices.Clone(revisions))) != len(revisions) {
		t.Errorf("puts at once have the revisions %v", revisions)
	}
}
