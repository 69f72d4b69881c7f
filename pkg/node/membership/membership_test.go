package membership_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/node/membership"
)

// A server that has run and finds no data must ask to join: the others may rely on what it had acknowledged.
func TestBootstrap(t *testing.T) {
	a, b, c := forming.Member{Box: "a", Name: "n1"}, forming.Member{Box: "b", Name: "n2"}, forming.Member{Box: "c", Name: "n3"}
	self, other := formation.Place{Box: "a"}, formation.Place{Box: "b"}
	for _, row := range []struct {
		name    string
		m       formation.Membership
		seen    []formation.Place
		join    bool
		members int
	}{
		{"first start of three", formation.Membership{Members: []forming.Member{a, b, c}}, []formation.Place{self, other}, false, 3},
		{"first start alone", formation.Membership{Members: []forming.Member{a}}, nil, false, 1},
		{"a joiner", formation.Membership{Joined: true, Members: []forming.Member{b}}, nil, true, 1},
		{"one of three that has run", formation.Membership{Lived: true, Members: []forming.Member{a, b, c}}, []formation.Place{self, other}, true, 3},
		{"began alone, and others have joined", formation.Membership{Lived: true, Members: []forming.Member{a}}, []formation.Place{other}, true, 2},
		{"has always been alone", formation.Membership{Lived: true, Members: []forming.Member{a}}, []formation.Place{self}, false, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := membership.Bootstrap(row.m, row.seen); got.Join != row.join || len(got.Members) != row.members {
				t.Errorf("joins: %v, want %v; members: %v, want %d", got.Join, row.join, got.Members, row.members)
			}
		})
	}
}

func TestMustRejoin(t *testing.T) {
	for _, row := range []struct {
		name    string
		err     error
		attempt int
		want    bool
	}{
		{"removed", fmt.Errorf("run: %w", group.ErrRemoved), 1, true},
		{"its data is lost, and the group knows it", fmt.Errorf("begin: %w", datastore.ErrUsedID), 1, true},
		{"its log is lost, and the rest can be rescued", fmt.Errorf("%w: %w", datastore.ErrDamaged, datastore.ErrUsedID), 1, false},
		{"it has only just been added", datastore.ErrNotMember, 1, false},
		{"it is not a member", datastore.ErrNotMember, 10, true},
		{"another failure", errors.New("disk"), 10, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := membership.MustRejoin(row.err, row.attempt); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

// Any entry that a follower holds may have been acknowledged. Only the leader knows which were.
func TestViewCommitted(t *testing.T) {
	for leader, want := range map[uint64]uint64{1: 7, 2: 9} {
		if v := membership.View(group.Status{ID: 1, Leader: leader, Term: 3, Index: 9, Committed: 7}); v.Committed != (forming.Entry{Term: 3, Index: want}) {
			t.Errorf("led by %d: %+v", leader, v.Committed)
		}
	}
}
