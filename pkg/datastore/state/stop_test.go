package state_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// fullLogs are logs that cannot be written from some moment on.
type fullLogs struct {
	group.LogStore
	full atomic.Bool
}

func (s *fullLogs) Create(metadata []byte, hs raftpb.HardState, snap walpb.Snapshot) (group.Log, error) {
	l, err := s.LogStore.Create(metadata, hs, snap)
	return &fullLog{Log: l, full: &s.full}, err
}

type fullLog struct {
	group.Log
	full *atomic.Bool
}

func (l *fullLog) Save(hs raftpb.HardState, entries []raftpb.Entry) error {
	if l.full.Load() {
		return syscall.ENOSPC
	}
	return l.Log.Save(hs, entries)
}

// TestMemberEndsOnAFullDisk: commands wait for the file to catch up, which it does not. A member that is stopped, or whose log fails as well, ends all the same.
func TestMemberEndsOnAFullDisk(t *testing.T) {
	for _, logFails := range []bool{false, true} {
		t.Run(fmt.Sprint("the log fails: ", logFails), func(t *testing.T) {
			dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
			members := []*pb.Member{{ID: 1, Name: "n1"}}
			if err := state.Init(t.Context(), dir, state.Identity{ClusterID: 7, MemberID: 1}, members, raftpb.ConfState{Voters: []uint64{1}}); err != nil {
				t.Fatal(err)
			}
			s, err := state.Open(t.Context(), state.Config{Dir: dir}, log)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close(context.Background())
			s.Tighten(10<<10, 100<<10, 4<<20, 32<<20)
			logs := &fullLogs{LogStore: group.NewWAL(filepath.Join(dir, "log"), log)}
			g, err := group.Open(t.Context(), group.Config{Dir: dir, State: s, Logs: logs, Transport: nobody{}, Tick: 10 * time.Millisecond}, log)
			if err != nil {
				t.Fatal(err)
			}
			if err := s.LimitFile(10); err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			ended := make(chan error, 1)
			go func() { ended <- g.Run(ctx, func() {}) }()
			write := func(within time.Duration) error {
				ctx, cancel := context.WithTimeout(ctx, within)
				defer cancel()
				_, err := g.Propose(ctx, put("k", strings.Repeat("x", 10000)))
				return err
			}
			// A write also times out on a slow disk, so only the failed flush shows that the disk is full.
			for began := time.Now(); write(time.Second) == nil || s.Status().FlushErr == nil; {
				if time.Since(began) > time.Minute {
					t.Fatalf("writes do not wait for a failed flush: %+v", s.Status())
				}
			}
			if revision, _ := s.Revision(); revision <= 1 {
				t.Fatalf("nothing was written: %+v", s.Status())
			}
			if logFails {
				logs.full.Store(true)
				_ = write(100 * time.Millisecond)
			} else {
				stop()
			}
			select {
			case err := <-ended:
				if logFails != errors.Is(err, syscall.ENOSPC) || !logFails && err != nil {
					t.Errorf("it ended with: %v", err)
				}
			case <-time.After(time.Minute):
				t.Fatal("it does not end")
			}
		})
	}
}

// nobody is the transport of a group of one.
type nobody struct{}

func (nobody) Send([]raftpb.Message)                       {}
func (nobody) SendSnapshot(raftpb.Message, string, func()) {}
func (nobody) Members([]*pb.Member)                        {}
