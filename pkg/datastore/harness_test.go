package datastore_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// node is a member under test, which can be stopped and started again.
type node struct {
	t       *testing.T
	name    string
	dir     string
	peer    string // host:port
	words   string // the initial cluster
	join    bool
	adjust  func(*datastore.Config)
	log     *slog.Logger // nil: shown when the test fails
	store   *datastore.Store
	client  *clientv3.Client
	cancel  context.CancelFunc
	ended   chan error
	stopped bool
}

// unstarted returns the first members of a group.
func unstarted(t *testing.T, count int) []*node {
	t.Helper()
	var nodes []*node
	var words []string
	for i := range count {
		n := &node{t: t, name: fmt.Sprintf("n%d", i+1), dir: t.TempDir(), peer: porttest.Reserve(t).String()}
		words = append(words, n.name+"="+n.peer)
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.words = strings.Join(words, ",")
	}
	return nodes
}

// cluster starts members that begin together.
func cluster(t *testing.T, count int) []*node {
	t.Helper()
	nodes := unstarted(t, count)
	var wg sync.WaitGroup
	for _, n := range nodes {
		n.start()
		wg.Go(n.awaitReady)
	}
	wg.Wait()
	return nodes
}

func (n *node) start() {
	n.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	id, members, err := datastore.ParseCluster(n.words, "test", false)
	if err != nil {
		n.t.Fatal(err)
	}
	peers, err := datastore.ListenPeers(ctx, n.peer, transport.TLSInfo{})
	if err != nil {
		n.t.Fatal(err)
	}
	cfg := datastore.Config{
		Name: n.name, Dir: n.dir, Socket: filepath.Join(n.dir, "s"), PeerURL: "http://" + n.peer, Peers: peers,
		Bootstrap: datastore.Bootstrap{ClusterID: id, Members: members, Join: n.join},
		Heartbeat: 20 * time.Millisecond, Election: 300 * time.Millisecond, CompareEvery: time.Hour,
	}
	if n.adjust != nil {
		n.adjust(&cfg)
	}
	log := n.log
	if log == nil {
		log = testLog(n.t, n.name)
	}
	n.store, n.cancel, n.ended, n.stopped = datastore.New(cfg, log), cancel, make(chan error, 1), false
	store, ended := n.store, n.ended
	go func() {
		defer close(ended)
		defer func() {
			if err, ok := recover().(error); ok { // of a fail point
				ended <- err
			}
		}()
		ended <- store.Run(ctx, func() {})
	}()
	n.client, err = clientv3.New(clientv3.Config{Endpoints: []string{n.store.Servers()}, DialTimeout: 5 * time.Second})
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(n.stop)
}

// testLog shows what members log when a test fails.
func testLog(t *testing.T, name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelInfo})).With("member", name)
}

func (n *node) awaitReady() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		if _, err := n.client.Get(ctx, "health"); err == nil {
			return
		} else if ctx.Err() != nil {
			n.t.Errorf("%s is not ready within a minute: %v", n.name, err)
			return
		}
		select {
		case err := <-n.ended:
			n.t.Errorf("%s ended: %v", n.name, err)
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (n *node) stop() {
	if n.stopped {
		return
	}
	n.stopped = true
	_ = n.client.Close()
	n.cancel()
	if err := <-n.ended; err != nil {
		n.t.Errorf("%s ended with: %v", n.name, err)
	}
}

func (n *node) put(key, value string) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := n.client.Put(ctx, key, value); err != nil {
		n.t.Fatalf("put %s through %s: %v", key, n.name, err)
	}
}

func (n *node) want(key, value string) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	got, err := n.client.Get(ctx, key)
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value {
		n.t.Fatalf("%s through %s: %v, %v; want %q", key, n.name, got, err, value)
	}
}

func leaderOf(t *testing.T, nodes []*node) *node {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for time.Now().Before(deadline) {
		for _, n := range nodes {
			if s := n.store.Status(); !n.stopped && s.Serving && s.Group.Role == "leader" {
				return n
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("no leader within a minute")
	return nil
}
