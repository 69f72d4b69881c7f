package group_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// survivor returns a stopped member of three, which has entries that it does not know to be committed.
func survivor(t *testing.T) *member {
	t.Helper()
	net, members := startGroup(t, 3, nil)
	await(t, "somebody leads", func() bool { return leaderOf(members) != nil })
	m := leaderOf(members)
	for i := range 20 {
		if err := m.put(fmt.Sprint("key", i), "committed"); err != nil {
			t.Fatal(err)
		}
	}
	// What the leader logs now reaches nobody.
	net.setFate(func(_, _ uint64, m *raftpb.Message) fate { return fate{drop: m.GetType() == raftpb.MsgApp} })
	// On a busy machine the time may be up before it is logged, or another may have come to lead, and has it.
	for before := m.group.Status().Index; m.group.Status().Index == before; {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		_, err := m.group.Propose(ctx, put("last", "logged"))
		cancel()
		if !errors.Is(err, group.ErrTimeout) {
			t.Fatalf("a write that reaches nobody: %v", err)
		}
		for _, o := range members {
			if o.group.Status().Index > m.group.Status().Index {
				m = o
			}
		}
	}
	for _, o := range members {
		if err := o.stop(); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestRecover(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	m := survivor(t)
	before := identity(t, m.dir)
	if err := group.Recover(t.Context(), m.dir, 1_000_000, quiet); err != nil {
		t.Fatal(err)
	}
	checkRecovered(t, m, before)
}

// TestRecoverWithADamagedLog: a bad sector in what the state has long had does not keep the last member from going on alone. It starts with that, too.
func TestRecoverWithADamagedLog(t *testing.T) {
	m := survivor(t)
	before := identity(t, m.dir)
	flip(t, filepath.Join(m.dir, "log"), "key0")
	if err := group.Recover(t.Context(), m.dir, 1_000_000, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	checkRecovered(t, m, before)
}

// flip changes one bit of a text in a log.
func flip(t *testing.T, dir, text string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files of the log: %q, %v", files, err)
	}
	data, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(data, []byte(text))
	if at < 0 {
		t.Fatalf("%q is not in the log", text)
	}
	patch(t, files[0], int64(at), []byte{data[at] ^ 1})
}

func identity(t *testing.T, dir string) state.Identity {
	t.Helper()
	s, err := state.Open(t.Context(), state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(t.Context())
	return s.Identity()
}

// checkRecovered starts a recovered member and looks whether it has everything.
func checkRecovered(t *testing.T, m *member, before state.Identity) {
	t.Helper()
	after := identity(t, m.dir)
	if after.ClusterID == before.ClusterID || after.MemberID == before.MemberID {
		t.Errorf("ids %+v, before %+v", after, before)
	}
	m.id, m.net = after.MemberID, newNetwork()
	m.start()
	defer func() {
		if err := m.stop(); err != nil {
			t.Error(err)
		}
		m.net.close()
	}()
	m.awaitReady()
	for key, want := range map[string]string{"key0": "committed", "key19": "committed", "last": "logged"} {
		if got, err := m.get(key); err != nil || got != want {
			t.Errorf("%s is %q, %v", key, got, err)
		}
	}
	if current, compacted := m.state.Revision(); current < 1_000_000 || compacted != current {
		t.Errorf("revision %d, compacted %d", current, compacted)
	}
	if err := m.put("new", "value"); err != nil {
		t.Error(err)
	}
	if s := m.group.Status(); s.Voters != 1 || s.Leader != after.MemberID {
		t.Errorf("status %+v", s)
	}
	if !m.group.Removed(before.MemberID) {
		t.Error("the old id may be used again")
	}
}

func TestRecoverInterrupted(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	origin := survivor(t)
	before := identity(t, origin.dir)
	for _, label := range []string{"planned", "replayed", "state recovered", "log moved away", "log replaced"} {
		t.Run(label, func(t *testing.T) {
			m := &member{t: t, dir: t.TempDir()}
			if err := os.CopyFS(m.dir, os.DirFS(origin.dir)); err != nil {
				t.Fatal(err)
			}
			interrupt(t, m.dir, label)
			// As it is, it must not take part in its old group: it has applied what may never be committed there.
			s, err := state.Open(t.Context(), state.Config{Dir: m.dir}, quiet)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := group.Open(t.Context(), group.Config{Dir: m.dir, State: s, Transport: newNetwork().end(9, m.dir)}, quiet); err == nil {
				t.Error("a half recovered member opens")
			}
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := group.Recover(t.Context(), m.dir, 1_000_000, quiet); err != nil {
				t.Fatal(err)
			}
			checkRecovered(t, m, before)
		})
	}
}

// interrupt runs a recovery up to a step.
func interrupt(t *testing.T, dir, label string) {
	t.Helper()
	defer func() {
		if r := recover(); r != label {
			t.Fatalf("not interrupted at %q: %v", label, r)
		}
	}()
	err := group.RecoverSteps(t.Context(), dir, 1_000_000, slog.New(slog.DiscardHandler), func(at string) {
		if at == label {
			panic(label)
		}
	})
	t.Fatalf("the recovery ended: %v", err)
}
