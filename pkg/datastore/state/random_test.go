package state_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// seeds of the random tests; more of them: ATOLL_SEEDS=1000 go test -run TestModel.
func seeds(t *testing.T, usual int) int {
	if text := os.Getenv("ATOLL_SEEDS"); text != "" {
		if _, err := fmt.Sscan(text, &usual); err != nil {
			t.Fatal(err)
		}
	}
	return usual
}

// TestModel applies the same random commands to the model and to three members that flush, sweep, crash and restart each in its
// own way, and compares what they say: reads, events, leases, and the members' hashes with one another.
func TestModel(t *testing.T) {
	for seed := range seeds(t, 6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 2))}
			m := newModel()
			members := []*member{
				newMember(t, state.Config{FlushEvery: time.Hour}),
				newMember(t, state.Config{FlushEvery: time.Millisecond, CacheBytes: 1, RingBytes: 1}),
				newMember(t, state.Config{FlushEvery: time.Hour, CacheBytes: 500, RingBytes: 600}),
			}
			for step := range 400 {
				g.revision = m.revision()
				r := g.request()
				ok := m.apply(r)
				for i, s := range members {
					if _, err := s.do(clone(t, r)); ok != (err == nil) {
						t.Fatalf("step %d, member %d: %v: the model says %v, it says %v", step, i, r, ok, err)
					}
					s.disturb(g)
				}
				s := members[g.IntN(len(members))]
				s.compareReading(m, g)
				s.compareEvents(m, g)
				s.compareLeases(m)
				if step%20 == 0 {
					compareHashes(t, g, members)
				}
			}
			compareHashes(t, g, members)
		})
	}
}

// member is a store that remembers its Raft log, so that it can crash.
type member struct {
	*store
	log []state.Command
}

func newMember(t *testing.T, cfg state.Config) *member { return &member{store: newStore(t, cfg)} }

func (s *member) do(r *pb.InternalRaftRequest) (any, error) {
	s.t.Helper()
	s.log = append(s.log, state.Command{Index: s.index + 1, Term: 1, Request: clone(s.t, r)})
	return s.store.do(r)
}

func (s *member) must(r *pb.InternalRaftRequest) any {
	s.t.Helper()
	answer, err := s.do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer
}

func clone(t testing.TB, r *pb.InternalRaftRequest) *pb.InternalRaftRequest {
	t.Helper()
	data, err := proto.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	out := &pb.InternalRaftRequest{}
	if err := proto.Unmarshal(data, out); err != nil {
		t.Fatal(err)
	}
	return out
}

// disturb does something that nobody may notice.
func (s *member) disturb(g *generator) {
	s.t.Helper()
	var err error
	switch g.IntN(80) {
	case 0, 1:
		err = s.Flush(s.t.Context())
	case 2:
		err = s.Tend()
	case 3:
		_, _, _, err = s.Sync(s.t.Context())
	case 4:
		s.store = s.reopen()
	case 5:
		s.crash(s.dir)
	case 6:
		if g.oneIn(3) {
			err = s.Defragment(s.t.Context())
		}
	case 7:
		s.reinstall()
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// crash goes on from a copy of the files in from, as they are, with the rest of the Raft log.
func (s *member) crash(from string) {
	s.t.Helper()
	cfg := s.cfg
	cfg.Dir = copyFiles(s.t, from)
	s.resume(open(s.t, cfg))
}

func (s *member) resume(next *store) {
	s.t.Helper()
	if next.index > s.index {
		s.t.Fatalf("the file is at %d, the log at %d", next.index, s.index)
	}
	if _, err := next.Apply(s.log); err != nil { // it skips what it has
		s.t.Fatal(err)
	}
	next.index = s.index
	_ = s.Close(context.Background())
	s.store = next
}

// reinstall fills a new member from a snapshot of this one, some of the log missing in it.
func (s *member) reinstall() {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), "snapshot")
	if _, err := s.Snapshot(s.t.Context(), path); err != nil {
		s.t.Fatal(err)
	}
	cfg := s.cfg
	cfg.Dir = s.t.TempDir()
	next := newStore(s.t, cfg)
	if _, err := next.Apply(s.log[:len(s.log)/2]); err != nil {
		s.t.Fatal(err)
	}
	if err := next.Install(s.t.Context(), path); err != nil {
		s.t.Fatal(err)
	}
	next.index, _ = next.Applied()
	s.resume(next)
}

// copyFiles copies what a crash would leave of a state.
func copyFiles(t testing.TB, from string) string {
	t.Helper()
	to := t.TempDir()
	entries, err := os.ReadDir(from)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), "-shm") { // memory, not disk
			continue
		}
		data, err := os.ReadFile(filepath.Join(from, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(to, e.Name()), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return to
}

func (s *member) compareReading(m *model, g *generator) {
	s.t.Helper()
	r := &pb.RangeRequest{}
	r.Key, r.RangeEnd = g.span()
	at := m.revision()
	if g.oneIn(2) {
		r.Revision = g.around()
		if r.Revision > 0 {
			at = r.Revision
		}
	}
	resp, err := s.Range(s.t.Context(), r)
	switch {
	case at > m.revision():
		if !errors.Is(err, state.ErrFutureRev) {
			s.t.Fatalf("%v: %v", r, err)
		}
		return
	case at < m.compacted:
		if !errors.Is(err, state.ErrCompacted) {
			s.t.Fatalf("%v: %v", r, err)
		}
		return
	case err != nil:
		s.t.Fatal(err)
	}
	want := m.list(m.states[at], r.Key, r.RangeEnd)
	if !slices.EqualFunc(resp.Kvs, want, func(a *mvccpb.KeyValue, b mvccpb.KeyValue) bool { return same(a, &b) }) {
		s.t.Fatalf("%v at %d:\n got %v\nwant %v", r, at, resp.Kvs, want)
	}
}

func same(a, b *mvccpb.KeyValue) bool {
	if a == nil || b == nil {
		return a == b
	}
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.CreateRevision == b.CreateRevision &&
		a.ModRevision == b.ModRevision && a.Version == b.Version && a.Lease == b.Lease
}

// compareEvents reads from somewhere to the end, in steps of some size.
func (s *member) compareEvents(m *model, g *generator) {
	s.t.Helper()
	key, end := g.span()
	after := max(0, g.around()-1)
	if after+1 < m.compacted {
		if _, _, err := s.Events(s.t.Context(), after, key, end, 0); !errors.Is(err, state.ErrCompacted) {
			s.t.Fatalf("events after %d, compacted %d: %v", after, m.compacted, err)
		}
		return
	}
	want := m.events(after, key, end)
	var got []*state.Event
	for after < m.revision() {
		events, through, err := s.Events(s.t.Context(), after, key, end, 1+g.IntN(2000))
		if err != nil || through <= after || through > m.revision() {
			s.t.Fatal(after, through, err)
		}
		for _, e := range events {
			if e.KV.ModRevision <= after || e.KV.ModRevision > through {
				s.t.Fatalf("event %v in (%d, %d]", e.KV, after, through)
			}
		}
		got, after = append(got, events...), through
	}
	slices.SortStableFunc(got, func(a, b *state.Event) int {
		if a.KV.ModRevision != b.KV.ModRevision {
			return 0
		}
		return bytes.Compare(a.KV.Key, b.KV.Key)
	})
	if len(got) != len(want) {
		s.t.Fatalf("%d events, want %d", len(got), len(want))
	}
	for i, e := range got {
		previous, err := s.Previous(s.t.Context(), e)
		if err != nil {
			s.t.Fatal(err)
		}
		w := want[i]
		gone := w.before != nil && previous == nil && e.KV.ModRevision-1 < m.compacted
		if (e.Type == mvccpb.DELETE) != w.deleted || !same(e.KV, &w.kv) || !gone && !same(previous, w.before) {
			s.t.Fatalf("event %d is %v %v, before %v; want %+v", i, e.Type, e.KV, previous, w)
		}
	}
}

func (s *member) compareLeases(m *model) {
	s.t.Helper()
	if got := s.Leases(); len(got) != len(m.leases) {
		s.t.Fatalf("leases %v, want %v", got, m.leases)
	}
	for id := range m.leases {
		keys, ok := s.LeaseKeys(id)
		var want [][]byte
		for _, kv := range m.list(m.now(), []byte{0}, []byte{0}) {
			if kv.Lease == id {
				want = append(want, kv.Key)
			}
		}
		if !ok || !slices.EqualFunc(keys, want, bytes.Equal) {
			s.t.Fatalf("lease %d has %q, want %q", id, keys, want)
		}
	}
}

func compareHashes(t *testing.T, g *generator, members []*member) {
	t.Helper()
	revision := int64(0)
	if g.oneIn(2) {
		revision = max(1, g.around()-1)
	}
	want, compacted, current, wantErr := members[0].HashKV(t.Context(), revision)
	for i, s := range members[1:] {
		hash, c, now, err := s.HashKV(t.Context(), revision)
		if hash != want || c != compacted || now != current || text(err) != text(wantErr) {
			t.Fatalf("member %d at revision %d: %x %d %d %v, the first one: %x %d %d %v", i+1, revision, hash, c, now, err, want, compacted, current, wantErr)
		}
	}
}

// TestManyKeys asks for counts and pages of more keys than a block holds, now and at earlier revisions.
func TestManyKeys(t *testing.T) {
	for _, cfg := range []state.Config{{}, {CacheBytes: 1, RingBytes: 20000, FlushEvery: time.Millisecond}} {
		s, m := newStore(t, cfg), newModel()
		g := &generator{Rand: rand.New(rand.NewPCG(3, 3)), keys: 2000}
		both := func(r *pb.InternalRaftRequest) {
			t.Helper()
			m.apply(clone(t, r))
			s.must(r)
		}
		for step := range 4000 {
			switch {
			case step%1000 == 999:
				key := g.key()
				end := slices.Concat(key[:3], []byte("z"))
				both(del(string(key), string(end)))
			case step%1500 == 1400:
				both(compact(m.revision() - 300))
			case g.oneIn(5):
				both(del(string(g.key()), ""))
			default:
				both(put(string(g.key()), fmt.Sprint(step)))
			}
			if step%20 > 0 {
				continue
			}
			r := &pb.RangeRequest{Limit: 1 + g.Int64N(50), CountOnly: g.oneIn(3)}
			r.Key, r.RangeEnd = g.span()
			at := m.revision()
			if g.oneIn(2) {
				r.Revision = max(m.compacted, at-g.Int64N(400), 1)
				at = r.Revision
			}
			resp, err := s.Range(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			want := m.list(m.states[at], r.Key, r.RangeEnd)
			if resp.Count != int64(len(want)) || resp.More != (!r.CountOnly && resp.Count > r.Limit) {
				t.Fatalf("step %d: %v at %d: count %d, more %v; want %d", step, r, at, resp.Count, resp.More, len(want))
			}
			for i, kv := range resp.Kvs {
				if !same(kv, &want[i]) {
					t.Fatalf("step %d: %v is %v, want %v", step, r, kv, want[i])
				}
			}
			m.forget(m.revision() - 800)
		}
	}
}
