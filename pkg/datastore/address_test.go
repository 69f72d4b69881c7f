package datastore_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/network/porttest"
)

// isAt tells whether the group knows that a member is at its address.
func (n *node) isAt(who *node) bool {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Second)
	defer cancel()
	list, err := n.client.MemberList(ctx)
	return err == nil && slices.ContainsFunc(list.Members, func(m *etcdserverpb.Member) bool {
		return m.Name == who.name && slices.Equal(m.PeerURLs, []string{"http://" + who.peer})
	})
}

// A member of three that is started at another address tells the others, although none of them reaches it before.
func TestAMemberMoves(t *testing.T) {
	nodes := cluster(t, 3)
	nodes[0].put("/a", "1")
	n := nodes[2]
	n.stop()
	n.peer = porttest.Reserve(t).String()
	n.start()
	n.awaitReady()
	n.put("/b", "2")
	if !nodes[0].isAt(n) {
		t.Errorf("it is not known at %s", n.peer)
	}
}

// listener passes on what is logged.
type listener chan string

func (l listener) Write(line []byte) (int, error) {
	select {
	case l <- string(line):
	default:
	}
	return len(line), nil
}

// Two members that have changed addresses cannot tell the group, where each address is the other's. They say what to do, and that helps.
func TestTwoMembersChangePlaces(t *testing.T) {
	nodes := cluster(t, 3)
	a, b := nodes[1], nodes[2]
	placeA, placeB := a.peer, b.peer
	a.stop()
	b.stop()
	a.peer, b.peer = placeB, placeA
	said := make(listener, 1000)
	a.log = slog.New(slog.NewTextHandler(said, nil))
	a.start()
	b.start()
	for late := time.After(30 * time.Second); ; {
		select {
		case line := <-said:
			if !strings.Contains(line, "n3 change places, start both where they were, and move one of them to a free address first") {
				continue
			}
		case <-late:
			t.Fatal("it does not say what to do")
		}
		break
	}
	a.stop()
	b.stop()
	a.log, a.peer, b.peer = nil, placeA, placeB
	a.start()
	b.start()
	for _, move := range []struct {
		who *node
		to  string
	}{{b, porttest.Reserve(t).String()}, {a, placeB}, {b, placeA}} {
		move.who.awaitReady()
		move.who.stop()
		move.who.peer = move.to
		move.who.start()
		for began := time.Now(); !nodes[0].isAt(move.who); time.Sleep(20 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatalf("%s is not known at its new address", move.who.name)
			}
		}
	}
}
