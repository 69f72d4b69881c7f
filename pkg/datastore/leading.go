package datastore

import (
	"context"
	"time"

	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/group"
)

// reign is a term of the group in which this member was seen to lead.
type reign struct {
	term  uint64
	since time.Time
}

// Leading tells whether this member leads its group, as far as it knows, and the group's term. It is quick and takes no part in the group's work.
func (s *Store) Leading() (term uint64, leading bool) {
	m := s.current()
	if m == nil {
		return 0, false
	}
	id, term := m.group.Leader()
	_, self := m.group.Identity()
	if id == 0 || id != self {
		return term, false
	}
	s.reignOf(term)
	return term, true
}

// reignOf returns when this member was seen first to lead in a term.
func (s *Store) reignOf(term uint64) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reign.term != term || s.reign.since.IsZero() {
		s.reign = reign{term, time.Now()}
	}
	return s.reign.since
}

// Confirm returns nil if, after the call was made, a majority of the group has heard of this member, or this member leads a majority.
// Unlike reads of clients it never makes do with the local state.
func (s *Store) Confirm(ctx context.Context) error {
	m := s.current()
	if m == nil {
		return group.ErrStopped
	}
	return m.group.ReadIndex(ctx)
}

// Contact is Confirm without the wait for this member's disk, so it says nothing about the local state.
func (s *Store) Contact(ctx context.Context) error {
	m := s.current()
	if m == nil {
		return group.ErrStopped
	}
	return m.group.Contact(ctx)
}

// LeaderID returns the member that leads, or 0 if none is known. It is as quick as Leading.
func (s *Store) LeaderID() uint64 {
	m := s.current()
	if m == nil {
		return 0
	}
	id, _ := m.group.Leader()
	return id
}

// TransferLeader hands leadership to the best-ranked member that follows the log. Only the leader can.
func (s *Store) TransferLeader(ctx context.Context) error {
	m := s.current()
	if m == nil {
		return group.ErrStopped
	}
	return m.group.TransferLeader(ctx, 0)
}

// RequestLeadership asks the leader to hand over to this member, and does not wait for the result.
func (s *Store) RequestLeadership() {
	if m := s.current(); m != nil {
		m.group.RequestLeadership()
	}
}

// Heard tells how long ago this member, which must lead, has heard of another one. A leader counts from the beginning of its reign: before that
// the other one spoke to somebody else.
func (s *Store) Heard(memberID uint64) (ago time.Duration, known bool) {
	term, leading := s.Leading()
	m := s.current()
	if !leading || m == nil {
		return 0, false
	}
	reigned := time.Since(s.reignOf(term))
	for _, p := range m.group.Status().Peers {
		if p.ID != memberID {
			continue
		}
		if now, still := s.Leading(); !still || now != term {
			return 0, false
		}
		if p.Heard < 0 || p.Heard > reigned {
			return reigned, true
		}
		return p.Heard, true
	}
	return 0, false
}

// Removed tells whether a member was put out of the group. Its id never comes back.
func (s *Store) Removed(memberID uint64) bool {
	m := s.current()
	return m != nil && m.group.Removed(memberID)
}

// InsteadOf makes a client's MemberPromote that is called with the context also a learner of another member. Both are one change of the group, so it never
// has fewer voters than before or after.
func InsteadOf(ctx context.Context, memberID uint64) context.Context {
	return etcdapi.InsteadOf(ctx, memberID)
}
