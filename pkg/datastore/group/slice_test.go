package group_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

const clusterID = 0xC1

// member is a real member: state machine in SQLite, etcd's WAL, a network in memory.
type member struct {
	t     testing.TB
	id    uint64
	dir   string
	net   *network
	tweak func(*group.Config)

	state  *state.State
	group  *group.Group
	cancel context.CancelFunc
	ended  chan error
	ready  chan struct{}
}

func testLog(t testing.TB, id uint64) *slog.Logger {
	level := slog.LevelError
	switch os.Getenv("GROUP_TEST_LOG") {
	case "info":
		level = slog.LevelInfo
	case "debug":
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})).With("member", id)
}

// initMember makes the state of a member; voters nil: a joiner.
func initMember(t testing.TB, net *network, id uint64, voters ...uint64) *member {
	t.Helper()
	m := &member{t: t, id: id, dir: t.TempDir(), net: net}
	var members []*pb.Member
	for _, v := range voters {
		members = append(members, &pb.Member{ID: v, Name: fmt.Sprint("n", v), PeerURLs: []string{fmt.Sprintf("http://127.0.0.1:%d", v)}})
	}
	err := state.Init(t.Context(), m.dir, state.Identity{ClusterID: clusterID, MemberID: id}, members, raftpb.ConfState{Voters: voters})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// start opens and runs the member.
func (m *member) start() {
	m.t.Helper()
	if err := m.tryStart(); err != nil {
		m.t.Fatalf("start member %d: %v", m.id, err)
	}
}

func (m *member) tryStart() error {
	log := testLog(m.t, m.id)
	s, err := state.Open(context.Background(), state.Config{Dir: m.dir}, log)
	if err != nil {
		return err
	}
	cfg := group.Config{Dir: m.dir, State: s, Transport: m.net.end(m.id, m.dir), Tick: 20 * time.Millisecond}
	if m.tweak != nil {
		m.tweak(&cfg)
	}
	g, err := group.Open(context.Background(), cfg, log)
	if err != nil {
		return errors.Join(err, s.Close(context.Background()))
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.state, m.group, m.cancel = s, g, cancel
	m.ended, m.ready = make(chan error, 1), make(chan struct{})
	ready := sync.OnceFunc(func() { close(m.ready) })
	go func() { m.ended <- g.Run(ctx, ready) }()
	m.net.end(m.id, m.dir).up(g)
	return nil
}

// stop ends the member as a service would, and returns what Run said.
func (m *member) stop() error {
	m.t.Helper()
	m.cancel()
	select {
	case err := <-m.ended:
		m.net.end(m.id, m.dir).up(nil)
		if err := m.state.Close(context.Background()); err != nil {
			m.t.Errorf("close state of member %d: %v", m.id, err)
		}
		m.group = nil
		return err
	case <-time.After(time.Minute):
		m.t.Fatalf("member %d does not stop", m.id)
		return nil
	}
}

func put(key, value string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}
}

func (m *member) put(key, value string) error {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	r, err := m.group.Propose(ctx, put(key, value))
	if err == nil {
		err = r.Err
	}
	return err
}

func (m *member) get(key string) (string, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	if err := m.group.ReadIndex(ctx); err != nil {
		return "", err
	}
	resp, err := m.state.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err != nil || len(resp.Kvs) == 0 {
		return "", err
	}
	return string(resp.Kvs[0].Value), nil
}

// startGroup makes and starts a group of n.
func startGroup(t testing.TB, n int, tweak func(*group.Config)) (*network, []*member) {
	t.Helper()
	net := newNetwork()
	var ids []uint64
	for i := range n {
		ids = append(ids, uint64(i+1))
	}
	var members []*member
	for _, id := range ids {
		m := initMember(t, net, id, ids...)
		m.tweak = tweak
		m.start()
		members = append(members, m)
	}
	t.Cleanup(func() {
		for _, m := range members {
			if m.group != nil {
				if err := m.stop(); err != nil {
					t.Errorf("member %d: %v", m.id, err)
				}
			}
		}
		net.close()
	})
	for _, m := range members {
		m.awaitReady()
	}
	return net, members
}

func (m *member) awaitReady() {
	m.t.Helper()
	select {
	case <-m.ready:
	case err := <-m.ended:
		m.t.Fatalf("member %d ended: %v", m.id, err)
	case <-time.After(time.Minute):
		m.t.Fatalf("member %d is not ready: %+v", m.id, m.group.Status())
	}
}

// await polls for what nobody announces.
func await(t testing.TB, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain until %s", what)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func leaderOf(members []*member) *member {
	for _, m := range members {
		if m.group != nil {
			if leads, _ := m.group.Leading(); leads {
				return m
			}
		}
	}
	return nil
}

func TestGroupWritesAndReads(t *testing.T) {
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " members"), func(t *testing.T) {
			_, members := startGroup(t, n, nil)
			for i, m := range members {
				if err := m.put(fmt.Sprint("key", i), "one"); err != nil {
					t.Fatal(err)
				}
			}
			for _, m := range members {
				for i := range members {
					if got, err := m.get(fmt.Sprint("key", i)); err != nil || got != "one" {
						t.Fatalf("member %d reads %q, %v", m.id, got, err)
					}
				}
			}
			// Stop and start them all: nothing is forgotten.
			for _, m := range members {
				if err := m.stop(); err != nil {
					t.Fatal(err)
				}
			}
			for _, m := range members {
				m.start()
			}
			for _, m := range members {
				if got, err := m.get("key0"); err != nil || got != "one" {
					t.Fatalf("after a restart member %d reads %q, %v", m.id, got, err)
				}
			}
			if s := members[0].group.Status(); s.Voters != n || s.Leader == 0 {
				t.Errorf("status %+v", s)
			}
		})
	}
}

func TestLogFiles(t *testing.T) {
	_, members := startGroup(t, 1, nil)
	if _, err := os.Stat(filepath.Join(members[0].dir, "log", "0000000000000000-0000000000000000.wal")); err != nil {
		t.Error(err)
	}
}
