package etcdapi_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
)

// wire is a watch stream without the client's own ideas of it.
type wire struct {
	t        testing.TB
	stream   pb.Watch_WatchClient
	received chan *pb.WatchResponse
	ended    chan error
}

func (m *member) wire(t testing.TB, ctx context.Context) *wire {
	ctx, cancel := context.WithCancel(ctx)
	t.Cleanup(cancel)
	stream, err := pb.NewWatchClient(m.conn).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	w := &wire{t: t, stream: stream, received: make(chan *pb.WatchResponse), ended: make(chan error, 1)}
	go func() {
		for {
			r, err := stream.Recv()
			if err != nil {
				w.ended <- err
				return
			}
			select {
			case w.received <- r:
			case <-ctx.Done():
				return
			}
		}
	}()
	return w
}

func (w *wire) send(r *pb.WatchRequest) {
	w.t.Helper()
	if err := w.stream.Send(r); err != nil {
		w.t.Fatal(err)
	}
}

// create asks for a watch and returns the answer to that.
func (w *wire) create(r *pb.WatchCreateRequest) *pb.WatchResponse {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
	got := w.next()
	if !got.Created {
		w.t.Fatalf("%v, want a watch", got)
	}
	return got
}

func (w *wire) cancel(id int64) {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

func (w *wire) askProgress() {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}

func (w *wire) next() *pb.WatchResponse {
	w.t.Helper()
	select {
	case r := <-w.received:
		return r
	case err := <-w.ended:
		w.t.Fatalf("stream ended: %v", err)
	case <-time.After(time.Minute):
		w.t.Fatal("no message")
	}
	return nil
}

// silent fails if a message comes although nothing is left to say. It asks for progress to know that.
func (w *wire) silent() {
	w.t.Helper()
	w.askProgress()
	if r := w.next(); r.WatchId != -1 || len(r.Events) > 0 {
		w.t.Fatalf("%v, want progress", r)
	}
}

// summary is an event in short: "put k 7", "delete k 8 (was 7)".
func summary(e *mvccpb.Event) string {
	s := fmt.Sprintf("%s %s %d", strings.ToLower(e.Type.String()), e.Kv.Key, e.Kv.ModRevision)
	if e.PrevKv != nil {
		s += fmt.Sprintf(" (was %d)", e.PrevKv.ModRevision)
	}
	return s
}

func summaries(events []*mvccpb.Event) (out []string) {
	for _, e := range events {
		out = append(out, summary(e))
	}
	return out
}

func (w *wire) want(id, revision int64, events ...string) {
	w.t.Helper()
	r := w.next()
	if got := summaries(r.Events); r.WatchId != id || r.Header.Revision != revision || !slices.Equal(got, events) {
		w.t.Fatalf("watch %d at revision %d: %v\nwant watch %d at %d: %v\n(%v)", r.WatchId, r.Header.Revision, got, id, revision, events, r)
	}
}

func TestWatchFollowsKeysAndRanges(t *testing.T) {
	m := start(t)
	m.put(t, "b", "0")
	for _, row := range []struct {
		name     string
		key, end string
		want     []string
	}{
		{"one key", "b", "", []string{"put b 3", "delete b 6"}},
		{"a range", "b", "c", []string{"put b 3", "put bb 4", "delete b 6", "delete bb 6"}},
		{"from a key on", "bb", "\x00", []string{"put bb 4", "put c 5", "delete bb 6"}},
		{"everything", "", "\x00", []string{"put b 3", "put bb 4", "put c 5", "delete b 6", "delete bb 6"}},
		{"nothing of these", "x", "y", nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			m := start(t)
			m.put(t, "b", "0")
			live, past := m.wire(t, t.Context()), m.wire(t, t.Context())
			request := pb.WatchCreateRequest{Key: []byte(row.key), RangeEnd: []byte(row.end)}
			if r := live.create(&request); r.WatchId != 0 || r.Header.Revision != 2 {
				t.Errorf("created: %v", r)
			}
			m.put(t, "b", "1")
			m.put(t, "bb", "1")
			m.put(t, "c", "1")
			if _, err := m.Delete(t.Context(), "b", clientv3.WithRange("c")); err != nil {
				t.Fatal(err)
			}
			request.StartRevision = 3
			past.create(&request)
			for name, w := range map[string]*wire{"live": live, "past": past} {
				var got []string
				for len(got) < len(row.want) {
					got = append(got, summaries(w.next().Events)...)
				}
				if !slices.Equal(got, row.want) {
					t.Errorf("%s: %v, want %v", name, got, row.want)
				}
				w.silent()
			}
		})
	}
}

func TestWatchOptions(t *testing.T) {
	m := start(t)
	w := m.wire(t, t.Context())
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 11, PrevKv: true})
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 12, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}})
	m.put(t, "k", "1")
	w.want(11, 2, "put k 2")
	m.put(t, "k", "2")
	w.want(11, 3, "put k 3 (was 2)")
	if _, err := m.Delete(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	got := map[int64][]string{}
	for range 2 {
		r := w.next()
		got[r.WatchId] = summaries(r.Events)
	}
	if !slices.Equal(got[11], []string{"delete k 4 (was 3)"}) || !slices.Equal(got[12], []string{"delete k 4"}) {
		t.Errorf("deletion: %v", got)
	}
	m.put(t, "k", "4")
	w.want(11, 5, "put k 5") // created anew: nothing before
	w.cancel(11)
	if r := w.next(); !r.Canceled || r.WatchId != 11 || r.CompactRevision != 0 {
		t.Errorf("cancelled: %v", r)
	}
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 13, StartRevision: 1, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}})
	w.want(13, 5, "put k 2", "put k 3", "put k 5")
	m.put(t, "k", "5")
	w.want(13, 6, "put k 6")
	w.silent()
}

func TestWatchIDs(t *testing.T) {
	m := start(t)
	w := m.wire(t, t.Context())
	any := func(id int64) *pb.WatchCreateRequest { return &pb.WatchCreateRequest{Key: []byte("k"), WatchId: id} }
	for i, row := range []struct{ ask, get int64 }{{0, 0}, {2, 2}, {0, 1}, {0, 3}, {1000, 1000}} {
		if r := w.create(any(row.ask)); r.WatchId != row.get || r.Canceled {
			t.Errorf("%d: asked for %d: %v, want %d", i, row.ask, r, row.get)
		}
	}
	for name, r := range map[string]*pb.WatchResponse{
		"mvcc: duplicate watch ID provided on the WatchStream":   w.create(any(2)),
		"mvcc: watcher range is empty":                           w.create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}),
		"etcdserver: mvcc: required revision has been compacted": w.create(&pb.WatchCreateRequest{Key: []byte("b"), StartRevision: -1}),
	} {
		if r.WatchId != -1 || !r.Canceled || r.CancelReason != name {
			t.Errorf("%v, want a refusal: %s", r, name)
		}
	}
	w.cancel(77) // unknown: no answer
	w.cancel(2)
	if r := w.next(); !r.Canceled || r.WatchId != 2 {
		t.Errorf("cancelled: %v", r)
	}
	if r := w.create(any(2)); r.WatchId != 2 || r.Canceled {
		t.Errorf("id used again: %v", r)
	}
}

func TestWatchFromTheFuture(t *testing.T) {
	m := start(t)
	w := m.wire(t, t.Context())
	if r := w.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 6}); r.Header.Revision != 1 {
		t.Errorf("created: %v", r)
	}
	for range 4 {
		m.put(t, "k", "x")
	}
	w.askProgress() // it has not begun: there is no progress to tell of
	m.put(t, "other", "x")
	if rev := m.put(t, "k", "x"); rev != 7 {
		t.Fatalf("revision %d", rev)
	}
	first := w.next()
	for len(first.Events) == 0 { // progress as soon as it has begun
		if first.Header.Revision < 5 {
			t.Errorf("progress before the watch has begun: %v", first)
		}
		first = w.next()
	}
	if got := summaries(first.Events); !slices.Equal(got, []string{"put k 7"}) {
		t.Errorf("%v", got)
	}
}

func TestWatchBehindACompaction(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	for i := range 8 { // revisions 2 to 9
		m.put(t, "k", fmt.Sprint(i))
	}
	if _, err := m.Delete(ctx, "k"); err != nil { // 10
		t.Fatal(err)
	}
	m.put(t, "other", "x") // 11
	before := m.wire(t, ctx)
	before.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 10, PrevKv: true})
	before.want(0, 11, "delete k 10 (was 9)")
	if _, err := m.Compact(ctx, 10); err != nil {
		t.Fatal(err)
	}
	w := m.wire(t, ctx)
	if r := w.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 5, StartRevision: 9}); r.Canceled {
		t.Errorf("created: %v", r)
	}
	if r := w.next(); !r.Canceled || r.WatchId != 5 || r.CompactRevision != 10 {
		t.Errorf("%v, want it cancelled", r)
	}
	// The deletion at the very revision is not lost (etcd 19179).
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 10, PrevKv: true})
	w.want(0, 11, "delete k 10") // the value of before is gone, although another watch has just had it

	// As the client sees it.
	r := <-m.Watch(ctx, "k", clientv3.WithRev(3))
	if !errors.Is(r.Err(), rpctypes.ErrCompacted) || r.CompactRevision != 10 {
		t.Errorf("%v, %v", r, r.Err())
	}
}

func TestWatchSeesATransactionAsOne(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	w := m.wire(t, ctx)
	w.create(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("z")})
	lease, err := m.Grant(ctx, 100)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Txn(ctx).Then(clientv3.OpPut("c", "1", clientv3.WithLease(lease.ID)), clientv3.OpPut("b", "1", clientv3.WithLease(lease.ID)), clientv3.OpPut("d", "1")).Commit(); err != nil {
		t.Fatal(err)
	}
	w.want(0, 2, "put c 2", "put b 2", "put d 2")
	if _, err := m.Revoke(ctx, lease.ID); err != nil {
		t.Fatal(err)
	}
	w.want(0, 3, "delete b 3", "delete c 3")
}

func TestWatchFragments(t *testing.T) {
	m := start(t)
	ctx := t.Context()
	const keys, size = 60, 100 << 10
	value := strings.Repeat("x", size)
	for i := range keys {
		m.put(t, fmt.Sprintf("k%02d", i), value)
	}
	whole, parts := m.wire(t, ctx), m.wire(t, ctx)
	request := pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true}
	whole.create(&request)
	request.Fragment = true
	parts.create(&request)
	if _, err := m.Delete(ctx, "k", clientv3.WithPrefix()); err != nil { // one revision of 6 MB, with what was there before
		t.Fatal(err)
	}
	if r := whole.next(); len(r.Events) != keys || r.Fragment {
		t.Errorf("%d events in one message, want %d", len(r.Events), keys)
	}
	seen := 0
	for more := true; more; {
		r := parts.next()
		seen += len(r.Events)
		more = r.Fragment
		if proto.Size(r) > 2<<20 || len(r.Events) == 0 || r.Header.Revision != keys+2 {
			t.Errorf("fragment of %d bytes with %d events at revision %d", proto.Size(r), len(r.Events), r.Header.Revision)
		}
	}
	if seen != keys {
		t.Errorf("%d events in fragments, want %d", seen, keys)
	}
}

func TestProgressOnRequest(t *testing.T) {
	m := start(t)
	w := m.wire(t, t.Context())
	w.askProgress() // no watches: no answer, as in etcd
	w.create(&pb.WatchCreateRequest{Key: []byte("k")})
	w.create(&pb.WatchCreateRequest{Key: []byte("j"), StartRevision: 2}) // what comes next
	w.askProgress()
	w.want(-1, 1)
	// Periodic progress comes after ten minutes, so each answer is to the request. BenchmarkProgress has the latency.
	for i := range 200 {
		key := "other"
		if i%2 == 0 {
			key = "k"
		}
		rev := m.put(t, key, "x")
		w.askProgress()
		r := w.next()
		if key == "k" { // the event comes first
			if len(r.Events) != 1 {
				t.Fatalf("%v, want the event", r)
			}
			r = w.next()
		}
		if r.WatchId != -1 || r.Header.Revision != rev {
			t.Fatalf("%v, want progress at %d", r, rev)
		}
	}
}

func TestProgressByTheClock(t *testing.T) {
	m := start(t, func(d *etcdapi.Deps) { d.ProgressEvery = 50 * time.Millisecond })
	w := m.wire(t, t.Context())
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 1, ProgressNotify: true})
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 2})
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 3, ProgressNotify: true, StartRevision: 1000})
	w.want(1, 1)
	m.put(t, "other", "x")
	for {
		r := w.next()
		if r.WatchId != 1 || len(r.Events) > 0 || r.Header.Revision > 2 {
			t.Fatalf("%v, want progress of watch 1 alone", r)
		}
		if r.Header.Revision == 2 {
			break
		}
	}
}

// TestStreamsThatWantALeaderEndWithoutOne, but only after a while: making them again costs everybody.
func TestStreamsThatWantALeaderEndWithoutOne(t *testing.T) {
	m := start(t, func(d *etcdapi.Deps) { d.ElectionTime = 20 * time.Millisecond })
	demanding, patient := m.wire(t, clientv3.WithRequireLeader(t.Context())), m.wire(t, t.Context())
	for _, w := range []*wire{demanding, patient} {
		w.create(&pb.WatchCreateRequest{Key: []byte("k")})
	}
	keepAlive, err := pb.NewLeaseClient(m.conn).LeaseKeepAlive(clientv3.WithRequireLeader(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	if err := keepAlive.Send(&pb.LeaseKeepAliveRequest{ID: 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := keepAlive.Recv(); err != nil {
		t.Fatal(err)
	}
	m.group.elect(0)
	select {
	case err := <-demanding.ended:
		if !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
			t.Errorf("ended with %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the watch goes on without a leader")
	}
	if _, err := keepAlive.Recv(); !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
		t.Errorf("keep alive ended with %v", err)
	}
	m.group.elect(memberID)
	m.put(t, "k", "x")
	patient.want(0, 2, "put k 2")
}

// TestSlowClient reads nothing while much is written, and misses nothing of it.
func TestSlowClient(t *testing.T) {
	const writes = 3000
	m := start(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := pb.NewWatchClient(m.conn).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); err != nil {
			t.Fatal(err)
		}
	}
	value := strings.Repeat("x", 10<<10)
	for range writes {
		m.put(t, "k", value)
	}
	if _, watches, due := m.hub.Counts(); watches != 3 || due == 0 {
		t.Errorf("%d of %d watches have something on its way to them", due, watches)
	}
	next := map[int64]int64{0: 2, 1: 2, 2: 2}
	for left := 3 * writes; left > 0; {
		r, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range r.Events {
			if e.Kv.ModRevision != next[r.WatchId] {
				t.Fatalf("watch %d: event at %d, want %d", r.WatchId, e.Kv.ModRevision, next[r.WatchId])
			}
			next[r.WatchId]++
			left--
		}
	}
}

// TestWatchOverASnapshot installs another member's state under watches that are idle, behind, and from before what is compacted there.
func TestWatchOverASnapshot(t *testing.T) {
	ahead, behind := start(t), start(t)
	ctx := t.Context()
	for i := range 10 { // both: 2 to 11
		for _, m := range []*member{ahead, behind} {
			m.put(t, "k", fmt.Sprint(i))
		}
	}
	idle := behind.wire(t, ctx)
	idle.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 1})
	idle.create(&pb.WatchCreateRequest{Key: []byte("other"), WatchId: 2})
	idle.create(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 3, StartRevision: 14})
	for i := range 5 { // 12 to 16
		ahead.put(t, "k", fmt.Sprint(i))
	}
	if _, err := ahead.Compact(ctx, 8); err != nil {
		t.Fatal(err)
	}
	install := func() {
		path := filepath.Join(t.TempDir(), "snapshot.db")
		if _, err := ahead.state.Snapshot(ctx, path); err != nil {
			t.Fatal(err)
		}
		behind.group.applying.Lock()
		defer behind.group.applying.Unlock()
		if err := behind.state.Install(ctx, path); err != nil {
			t.Fatal(err)
		}
		behind.group.index, _ = behind.state.Applied()
	}
	install()
	got := map[int64][]string{}
	for len(got[1]) < 5 || len(got[3]) < 3 {
		r := idle.next()
		got[r.WatchId] = append(got[r.WatchId], summaries(r.Events)...)
	}
	if !slices.Equal(got[1], []string{"put k 12", "put k 13", "put k 14", "put k 15", "put k 16"}) ||
		!slices.Equal(got[3], []string{"put k 14", "put k 15", "put k 16"}) || len(got[2]) > 0 {
		t.Errorf("after the snapshot: %v", got)
	}
	idle.silent()
	behind.put(t, "k", "x")
	for range 2 {
		if r := idle.next(); !slices.Equal(summaries(r.Events), []string{"put k 17"}) {
			t.Errorf("after the snapshot and a write: %v", r)
		}
	}
	// One revision each from now on; then the other is compacted further than this one has seen.
	ahead.put(t, "k", "x")
	for range 5 {
		ahead.put(t, "k", "y") // 18 to 22
	}
	if _, err := ahead.Compact(ctx, 20); err != nil {
		t.Fatal(err)
	}
	install()
	compacted := map[int64]bool{} // also the watch of a key that was never written: nobody can know that any more
	for len(compacted) < 3 {
		r := idle.next()
		if !r.Canceled || r.CompactRevision != 20 || compacted[r.WatchId] {
			t.Fatalf("%v, want watches cancelled as compacted", r)
		}
		compacted[r.WatchId] = true
	}
}

func TestClientThatGoesAwayLeavesNothing(t *testing.T) {
	m := start(t)
	ctx, cancel := context.WithCancel(t.Context())
	w := m.wire(t, ctx)
	for range 10 {
		w.create(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("b")})
		w.create(&pb.WatchCreateRequest{Key: []byte("a")})
	}
	cancel()
	for deadline := time.Now().Add(time.Minute); ; {
		streams, watches, _ := m.hub.Counts()
		if streams == 0 && watches == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d streams and %d watches left", streams, watches)
		}
		m.put(t, "a", "x")
	}
	stream, err := pb.NewWatchClient(m.conn).Watch(ctx)
	if err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Canceled {
		t.Errorf("%v", err)
	}
}
