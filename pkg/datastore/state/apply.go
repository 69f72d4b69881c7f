package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	minLeaseTTL = 2             // seconds; etcd's with its default election timeout. Fixed, as every member must grant the same
	maxLeaseTTL = 9_000_000_000 // seconds; etcd's
)

// grant is what OnLease is told.
type grant struct {
	id  int64
	ttl time.Duration
}

// batch collects what one Apply has to tell.
type batch struct {
	events []*Event
	grants []grant
}

// Apply carries out committed commands in order and returns one result for each. Commands at or below the applied index were
// carried out before: their result is empty. Apply never waits for the disk, unless the file falls too far behind (a full disk).
// err: the state can not go on (ErrDamaged, ErrClosed, a failed write).
func (s *State) Apply(commands []Command) ([]Result, error) {
	if err := s.waitRoom(); err != nil {
		return nil, err
	}
	leave, err := s.enter()
	if err != nil {
		return nil, err
	}
	results := make([]Result, len(commands))
	var b batch
	s.mu.Lock()
	for i, c := range commands {
		results[i].Index = c.Index
		if c.Index <= s.d.applied {
			continue
		}
		s.execute(c, &results[i], &b)
		if s.failure() != nil {
			break
		}
		s.d.applied, s.d.term = c.Index, c.Term
	}
	revision := s.d.revision
	s.d.ring.evict(int64(s.cfg.RingBytes), s.keepValue)
	unflushed := s.d.ring.unflushed
	s.mu.Unlock()
	leave() // the hooks may read
	if err := s.failure(); err != nil {
		return nil, err
	}
	s.tell(&b, revision)
	if n := s.commands.Add(int64(len(commands))); n >= s.limits.commands || unflushed >= s.limits.flush {
		s.flushSoon()
	}
	return results, nil
}

// tell calls the hooks, outside of all locks that readers want.
func (s *State) tell(b *batch, revision int64) {
	s.progress.wake()
	if s.cfg.OnLease != nil {
		for _, g := range b.grants {
			s.cfg.OnLease(g.id, g.ttl)
		}
	}
	if s.cfg.OnApply != nil {
		s.cfg.OnApply(b.events, revision)
	}
}

// waitRoom holds back the applying goroutine while the file lacks too much.
func (s *State) waitRoom() error {
	for {
		select {
		case <-s.closing:
			return ErrClosed
		default:
		}
		moved := s.room.next()
		if err := s.failure(); err != nil {
			return err
		}
		s.mu.RLock()
		unflushed := s.d.ring.unflushed
		s.mu.RUnlock()
		if unflushed < s.limits.hold {
			return nil
		}
		s.flushSoon()
		select {
		case <-moved:
		case <-s.ending:
			return ErrClosed
		case <-s.closing:
		}
	}
}

// keepValue moves the value of an event that leaves the ring to the cache, if it is still its key's.
func (s *State) keepValue(e *Event) {
	if e.item.last.id == e.id && !e.item.last.deleted() {
		s.values.add(e.id, e.kv.Value)
	}
}

// ApplyMembers carries out a committed configuration change, as Apply does a command. cs is Raft's configuration after it.
func (s *State) ApplyMembers(index, term uint64, change Change, cs raftpb.ConfState) error {
	if err := s.waitRoom(); err != nil {
		return err
	}
	s.mu.Lock()
	if index <= s.d.applied {
		s.mu.Unlock()
		return nil
	}
	for _, m := range change.Set {
		if s.d.removed[m.ID] {
			s.log.Warn("a removed member is not taken back", "member", fmt.Sprintf("%x", m.ID))
			continue
		}
		s.d.members[m.ID] = copyMember(m)
	}
	for _, id := range change.Remove {
		delete(s.d.members, id)
		s.d.removed[id] = true
		for a := range s.d.alarms { // nobody would take them back
			if a.member == id {
				delete(s.d.alarms, a)
				s.dirty.alarms = true
			}
		}
	}
	s.d.confState = copyConf(cs)
	s.d.applied, s.d.term = index, term
	s.dirty.members = true
	revision := s.d.revision
	s.mu.Unlock()
	s.commands.Add(1)
	s.tell(&batch{}, revision)
	return nil
}

// execute carries out one command under State.mu.
func (s *State) execute(c Command, res *Result, b *batch) {
	res.Revision = s.d.revision
	if c.Request == nil {
		return
	}
	w := &writer{s: s, d: s.d, local: c.Local, batch: b, index: c.Index}
	var msg any
	msg, res.Err = w.dispatch(c.Request)
	if w.count > 0 {
		s.d.revision++
	}
	res.Revision = s.d.revision
	if c.Local && res.Err == nil {
		res.answer = s.newAnswer(msg, w.fills)
	}
}

// dispatch mirrors etcd's appliers: the alarms first, then the request. But for two: etcd refuses every change on all members while one of
// them is corrupt, because nobody knows which is right, or has no space. Here the first names the member which differs from a majority, and
// it alone stops, until it has fetched its data anew; and one full disk is like one dead box: what a majority can store, they store. The
// others are right, and a shop goes on.
func (w *writer) dispatch(r *pb.InternalRaftRequest) (any, error) {
	switch {
	case r.ClusterVersionSet != nil:
		w.d.clusterVersion = r.ClusterVersionSet.Ver
		return nil, nil
	case r.ClusterMemberAttrSet != nil:
		w.describeMember(r)
		return nil, nil
	case r.Alarm != nil:
		return w.alarm(r.Alarm)
	case w.d.full() && (r.Put != nil || r.LeaseGrant != nil || r.Txn != nil && hasPut(r.Txn)):
		return nil, ErrNoSpace
	case r.Put != nil:
		return w.putRequest(r.Put)
	case r.DeleteRange != nil:
		return w.deleteRequest(r.DeleteRange)
	case r.Txn != nil:
		return w.txnRequest(r.Txn)
	case r.Compaction != nil:
		return w.compact(r.Compaction)
	case r.LeaseGrant != nil:
		return w.grant(r.LeaseGrant)
	case r.LeaseRevoke != nil:
		return w.revoke(r.LeaseRevoke)
	}
	// The others carry it out. To go on without it would be to differ from them.
	w.s.fail(remedy.Wrap(fmt.Errorf("entry %d of the log was written by a newer version: %w", w.index, ErrUnsupported), "install on this machine the version that the others have"))
	return nil, ErrUnsupported
}

// hasPut tells that some branch of a transaction may store something.
func hasPut(t *pb.TxnRequest) bool {
	return slices.ContainsFunc(slices.Concat(t.Success, t.Failure), func(op *pb.RequestOp) bool {
		nested := op.GetRequestTxn()
		return op.GetRequestPut() != nil || nested != nil && hasPut(nested)
	})
}

func (w *writer) describeMember(r *pb.InternalRaftRequest) {
	m, attributes := w.d.members[r.ClusterMemberAttrSet.Member_ID], r.ClusterMemberAttrSet.MemberAttributes
	if m == nil || attributes == nil {
		return
	}
	m = copyMember(m)
	m.Name, m.ClientURLs = attributes.Name, slices.Clone(attributes.ClientUrls)
	w.d.members[m.ID] = m
	w.s.dirty.members = true
}

func (w *writer) alarm(r *pb.AlarmRequest) (any, error) {
	resp := &pb.AlarmResponse{Header: w.header(w.d.revision)}
	a := alarm{kind: r.Alarm, member: r.MemberID}
	switch r.Action {
	case pb.AlarmRequest_GET:
		resp.Alarms = w.d.listAlarms(r.Alarm)
		return resp, nil
	case pb.AlarmRequest_ACTIVATE:
		if r.Alarm == pb.AlarmType_NONE || w.d.removed[r.MemberID] {
			return resp, nil
		}
		w.d.alarms[a] = true
	case pb.AlarmRequest_DEACTIVATE:
		if !w.d.alarms[a] {
			return resp, nil
		}
		delete(w.d.alarms, a)
	default:
		return resp, nil
	}
	w.s.dirty.alarms = true
	resp.Alarms = []*pb.AlarmMember{{MemberID: a.member, Alarm: a.kind}}
	return resp, nil
}

func (w *writer) compact(r *pb.CompactionRequest) (any, error) {
	switch {
	case r.Revision <= w.d.compacted:
		return nil, ErrCompacted
	case r.Revision > w.d.revision:
		return nil, ErrFutureRev
	}
	w.d.compacted = r.Revision
	w.s.epoch++
	if ids := w.d.index.compact(r.Revision); len(ids) > 0 {
		w.s.garbage = append(w.s.garbage, garbage{ids: ids, epoch: w.s.epoch, applied: w.index})
	}
	return &pb.CompactionResponse{Header: w.header(w.d.revision)}, nil
}

func (w *writer) grant(r *pb.LeaseGrantRequest) (any, error) {
	switch {
	case r.ID == 0:
		return nil, ErrLeaseNotFound
	case r.TTL > maxLeaseTTL:
		return nil, ErrLeaseTTL
	case w.d.leases[r.ID] != nil:
		return nil, ErrLeaseExist
	}
	l := &lease{id: r.ID, ttl: max(r.TTL, minLeaseTTL), keys: map[string]struct{}{}}
	w.d.leases[l.id] = l
	w.s.dirty.leases[l.id] = true
	w.batch.grants = append(w.batch.grants, grant{l.id, time.Duration(l.ttl) * time.Second})
	return &pb.LeaseGrantResponse{Header: w.header(w.d.revision), ID: l.id, TTL: l.ttl}, nil
}

// revoke deletes the keys of a lease in their order, in one revision, and then the lease.
func (w *writer) revoke(r *pb.LeaseRevokeRequest) (any, error) {
	l := w.d.leases[r.ID]
	if l == nil {
		return nil, ErrLeaseNotFound
	}
	if len(l.keys) > maxPositions {
		return nil, ErrTooLarge
	}
	items := make([]*item, 0, len(l.keys))
	for key := range l.keys {
		items = append(items, w.d.index.get(bytesOf(key)))
	}
	slices.SortFunc(items, func(a, b *item) int { return strings.Compare(a.key, b.key) })
	for _, it := range items {
		w.delete(it)
	}
	delete(w.d.leases, l.id)
	w.s.dirty.leases[l.id] = true
	w.batch.grants = append(w.batch.grants, grant{l.id, 0})
	return &pb.LeaseRevokeResponse{Header: w.header(w.revision())}, nil
}
