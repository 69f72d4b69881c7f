package datastore_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// TestMemberThatDiffersFetchesItsDataAnew makes one member apply something that the others do not have, as a wrong bit in its memory
// could: its file is sound, and wrong.
func TestMemberThatDiffersFetchesItsDataAnew(t *testing.T) {
	t.Parallel() // mostly waits for timers
	t.Run("another leads", func(t *testing.T) { differs(t, 0) })
	t.Run("it leads itself", func(t *testing.T) { differs(t, 1) })
}

// differs has the second of three members differ, and the one that leads compare them.
func differs(t *testing.T, leads int) {
	nodes := cluster(t, 3)
	wrong := nodes[1]
	nodes[0].put("/k7", "v")
	wrong.want("/k7", "v")
	wrong.stop()
	old := t.TempDir()
	if err := os.CopyFS(old, os.DirFS(wrong.dir)); err != nil {
		t.Fatal(err)
	}
	wrong.start()
	wrong.awaitReady()
	if _, err := nodes[0].client.Grant(t.Context(), 1000); err != nil { // has no revision: what takes its place gives this member one more than the others
		t.Fatal(err)
	}
	nodes[0].put("/k8", "v")
	wrong.want("/k8", "v")
	wrong.stop()
	// The state of before goes on in another way than the log.
	st, err := state.Open(t.Context(), state.Config{Dir: old}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	index, term := st.Applied()
	lie := &etcdserverpb.InternalRaftRequest{Header: &etcdserverpb.RequestHeader{ID: 1}, Put: &etcdserverpb.PutRequest{Key: []byte("/k7"), Value: []byte("a lie")}}
	if _, err := st.Apply([]state.Command{{Index: index + 1, Term: term, Request: lie}}); err != nil {
		t.Fatal(err)
	}
	if err := st.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(old, "state.db"), filepath.Join(wrong.dir, "state.db")); err != nil {
		t.Fatal(err)
	}
	nodes[0].stop()
	nodes[2].stop()
	nodes[leads].adjust = func(c *datastore.Config) { c.CompareEvery = 300 * time.Millisecond }
	for _, n := range nodes {
		n.start()
	}
	for leader := leaderOf(t, nodes); leader != nodes[leads]; leader = leaderOf(t, nodes) {
		_, _ = leader.client.MoveLeader(t.Context(), nodes[leads].store.Status().Group.ID)
	}
	wrong.awaitEnd(datastore.ErrUnequal)
	if leads == 1 {
		return
	}
	nodes[0].put("/more", "1")
	wrong.start()
	wrong.awaitReady()
	got, err := wrong.client.Get(context.Background(), "/k7", clientv3.WithSerializable())
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "v" {
		t.Errorf("after the repair: %v, %v", got, err)
	}
	deadline := time.Now().Add(time.Minute)
	for len(nodes[0].store.Status().Alarms) > 0 {
		if time.Now().After(deadline) {
			t.Fatalf("alarms stay: %v", nodes[0].store.Status().Alarms)
		}
		time.Sleep(50 * time.Millisecond)
	}
	// An alarm after the repair is about the new data.
	again := &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_ACTIVATE, Alarm: etcdserverpb.AlarmType_CORRUPT, MemberID: wrong.store.Status().Group.ID}
	if _, err := etcdserverpb.NewMaintenanceClient(nodes[0].client.ActiveConnection()).Alarm(t.Context(), again); err != nil {
		t.Fatal(err)
	}
	wrong.awaitEnd(datastore.ErrUnequal)
}
