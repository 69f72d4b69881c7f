package group_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// content is what a fake state holds.
type content struct {
	Identity state.Identity
	Index    uint64
	Term     uint64
	Keys     map[string]string
	Conf     raftpb.ConfState
	Members  map[uint64]*pb.Member
	Removed  map[uint64]bool
	Chain    uint64 // hash of everything applied so far
}

func (c *content) clone() *content {
	n := *c
	n.Keys, n.Members, n.Removed = maps.Clone(c.Keys), maps.Clone(c.Members), maps.Clone(c.Removed)
	return &n
}

// store is where a fake state survives: what was synced, and what was flushed since and may be lost.
type store struct {
	mu     sync.Mutex
	synced *content
	later  []*content
}

// crash chooses what is left.
func (s *store) crash(r *rand.Rand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := r.IntN(len(s.later) + 1); i > 0 {
		s.synced = s.later[i-1]
	}
	s.later = nil
}

func (s *store) put(c *content, sync bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.later = append(s.later, c)
	if sync {
		s.synced, s.later = c, nil
	}
}

// history checks that all members apply the same at each index.
type applied struct {
	mu    sync.Mutex
	chain map[uint64]uint64
}

func (a *applied) check(index, chain uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if had, ok := a.chain[index]; ok && had != chain {
		panic(fmt.Sprintf("members differ in what they applied up to %d", index))
	}
	a.chain[index] = chain
}

// fakeState is a state machine of registers in memory.
type fakeState struct {
	store   *store
	applied *applied
	durable func() uint64 // index up to which the log is synced

	mu      sync.Mutex
	rand    *rand.Rand
	c       *content
	outcome map[uint64]string // what compare-and-sets found, by request id
	dead    bool
	full    error // of Sync
	refused int   // calls of Sync that it answered
}

var errDead = errors.New("the state's power is off")

func openFakeState(s *store, a *applied, durable func() uint64, r *rand.Rand) *fakeState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &fakeState{store: s, applied: a, durable: durable, rand: r, c: s.synced.clone(), outcome: map[uint64]string{}}
}

func (f *fakeState) kill() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dead = true
}

// advance notes what was applied. mu is held.
func (f *fakeState) advance(index, term uint64, what []byte) {
	h := fnv.New64a()
	fmt.Fprint(h, f.c.Chain, index, term, what)
	f.c.Index, f.c.Term, f.c.Chain = index, term, h.Sum64()
	f.applied.check(index, f.c.Chain)
}

func (f *fakeState) Apply(batch []state.Command) ([]state.Result, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	results := make([]state.Result, len(batch))
	for i, c := range batch {
		if f.dead {
			return nil, errDead
		}
		results[i].Index = c.Index
		if c.Index <= f.c.Index {
			continue
		}
		if c.Index != f.c.Index+1 {
			panic(fmt.Sprintf("entry %d applied after %d", c.Index, f.c.Index))
		}
		if d := f.durable(); d > 0 && c.Index > d {
			panic(fmt.Sprintf("entry %d applied, synced is up to %d", c.Index, d))
		}
		var what []byte
		if c.Request != nil {
			what, _ = proto.Marshal(c.Request)
			f.execute(c.Request)
		}
		f.advance(c.Index, c.Term, what)
	}
	if f.rand.IntN(20) == 0 {
		f.store.put(f.c.clone(), false)
	}
	return results, nil
}

// execute runs a command: a put, or a compare-and-set, which is a transaction of one comparison and one put.
func (f *fakeState) execute(r *pb.InternalRaftRequest) {
	switch {
	case r.Put != nil:
		f.c.Keys[string(r.Put.Key)] = string(r.Put.Value)
	case r.Txn != nil:
		want, p := r.Txn.Compare[0], r.Txn.Success[0].GetRequestPut()
		found := f.c.Keys[string(want.Key)]
		if found == string(want.GetValue()) {
			f.c.Keys[string(p.Key)] = string(p.Value)
		}
		f.outcome[r.Header.ID] = found
	}
}

// found is what a compare-and-set of this member found.
func (f *fakeState) found(id uint64) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.outcome[id]
}

func (f *fakeState) get(key string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.c.Keys[key]
}

func (f *fakeState) ApplyMembers(index, term uint64, change state.Change, cs raftpb.ConfState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dead {
		return errDead
	}
	if index <= f.c.Index {
		return nil
	}
	if index != f.c.Index+1 {
		panic(fmt.Sprintf("members of entry %d applied after %d", index, f.c.Index))
	}
	if len(cs.Voters) < len(cs.VotersOutgoing) {
		panic(fmt.Sprintf("a joint change leaves fewer voters: %v", cs)) // nobody here asks for that: each that leaves has a successor
	}
	for _, m := range change.Set {
		f.c.Members[m.ID] = m
	}
	for _, id := range change.Remove {
		delete(f.c.Members, id)
		f.c.Removed[id] = true
	}
	f.c.Conf = cs
	f.advance(index, term, fmt.Append(nil, change.Remove, cs.String(), len(change.Set)))
	return nil
}

func (f *fakeState) InstallVerified(_ context.Context, path string, _ state.Verified) error {
	c, err := readContent(path)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dead {
		return errDead
	}
	if c.Index < f.c.Index {
		return errors.New("the snapshot is older")
	}
	c.Identity = f.c.Identity
	f.c = c
	f.store.put(c.clone(), true)
	f.applied.check(c.Index, c.Chain)
	return os.Remove(path)
}

func readContent(path string) (*content, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	c := new(content)
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(c); err != nil {
		return nil, err
	}
	for _, m := range []*map[string]string{&c.Keys} {
		if *m == nil {
			*m = map[string]string{}
		}
	}
	if c.Removed == nil {
		c.Removed = map[uint64]bool{}
	}
	if c.Members == nil {
		c.Members = map[uint64]*pb.Member{}
	}
	return c, nil
}

func verifyContent(_ context.Context, path string) (raftpb.SnapshotMetadata, error) {
	c, err := readContent(path)
	if err != nil {
		return raftpb.SnapshotMetadata{}, err
	}
	return raftpb.SnapshotMetadata{Index: new(c.Index), Term: new(c.Term), ConfState: new(c.Conf)}, nil
}

func (*fakeState) StopWaiting() {}

func (f *fakeState) Snapshot(_ context.Context, path string) (raftpb.SnapshotMetadata, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dead {
		return raftpb.SnapshotMetadata{}, errDead
	}
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(f.c); err != nil {
		return raftpb.SnapshotMetadata{}, err
	}
	return raftpb.SnapshotMetadata{Index: new(f.c.Index), Term: new(f.c.Term), ConfState: new(f.c.Conf)}, os.WriteFile(path, b.Bytes(), 0o600)
}

func (f *fakeState) Sync(context.Context) (index, term uint64, cs raftpb.ConfState, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dead {
		return 0, 0, cs, errDead
	}
	if f.full != nil {
		f.refused++
		return 0, 0, cs, f.full
	}
	f.store.put(f.c.clone(), true)
	return f.c.Index, f.c.Term, f.c.Conf, nil
}

// failSync has Sync fail, or with nil go well again, and returns how often it had failed.
func (f *fakeState) failSync(err error) (refused int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.full, refused, f.refused = err, f.refused, 0
	return refused
}

func (f *fakeState) Applied() (index, term uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.c.Index, f.c.Term
}

func (f *fakeState) ConfState() raftpb.ConfState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.c.Conf
}

func (f *fakeState) Identity() state.Identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.c.Identity
}

func (f *fakeState) Members() []*pb.Member {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.SortedFunc(maps.Values(f.c.Members), func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
}

func (f *fakeState) Removed(id uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.c.Removed[id]
}

func (f *fakeState) copy() *content {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.c.clone()
}

func (f *fakeState) chain() (index, chain uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.c.Index, f.c.Chain
}

func (n *node) verified(ctx context.Context, path string) (state.Verified, error) {
	meta, err := n.verify(ctx, path)
	return state.Verified{Metadata: meta}, err
}
