package state

import (
	"bytes"
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// ref is a version that somebody wants to see, with its value once it is known.
type ref struct {
	key string
	version
	value []byte
	known bool
}

// fill is a part of an answer whose values are read after the index was looked into.
type fill struct {
	refs []ref
	use  func([]*mvccpb.KeyValue)
}

// refer makes a ref; the ring may have the value, and only now: an event can leave it as soon as the lock is given back.
func (d *data) refer(it *item, v version) ref {
	r := ref{key: it.key, version: v}
	r.value, r.known = d.ring.value(v.id)
	return r
}

// step is how many keys a reader looks at before it gives the lock back for a moment.
const step = 4096

// Range reads the local state. Its answer is etcd's for the same state; the header holds the revision only.
// Errors: ErrCompacted, ErrFutureRev, ErrClosed, ErrDamaged, those of ctx.
func (s *State) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	leave, err := s.enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	q, epoch, err := s.lookUp(r)
	if err != nil {
		return nil, err
	}
	defer s.pins.release(epoch)
	f := q.finish()
	if err := s.complete(ctx, []fill{f}); err != nil {
		return nil, err
	}
	return q.resp, nil
}

// lookUp finds what r asks for in the index, giving way to Apply every now and then: what is found belongs to one revision all
// the same. Only a compaction beyond that revision spoils it; then it begins again, the last time without giving way.
// The caller releases the epoch.
func (s *State) lookUp(r *pb.RangeRequest) (q *query, epoch uint64, err error) {
	for try := 0; ; try++ {
		s.mu.RLock()
		if r.Revision > 0 {
			err = checkRevision(s.d, r.Revision)
		}
		if err != nil {
			s.mu.RUnlock()
			return nil, 0, err
		}
		q, epoch = newQuery(s.d, r, s.d.revision), s.epoch
		s.pins.hold(epoch)
		for q.look(s.d, step) && s.d.compacted <= q.at {
			if try < 3 {
				s.mu.RUnlock()
				s.mu.RLock()
			}
		}
		ok := s.d.compacted <= q.at
		s.mu.RUnlock()
		if ok {
			return q, epoch, nil
		}
		s.pins.release(epoch)
	}
}

// query is a range request on its way through the index.
type query struct {
	r                 *pb.RangeRequest
	resp              *pb.RangeResponse
	at                int64 // revision that is read
	span              span
	order             pb.RangeRequest_SortOrder
	filtered, limited bool // limited: nothing is needed beyond the limit, but perhaps how much there is
	byValue, counted  bool
	visited           int64
	refs              []ref
}

// newQuery begins a query of a store whose current revision is given. The caller has checked r.Revision.
func newQuery(d *data, r *pb.RangeRequest, current int64) *query {
	q := &query{r: r, at: current, span: newSpan(r.Key, r.RangeEnd), order: r.SortOrder}
	if r.Revision > 0 {
		q.at = r.Revision
	}
	if r.SortTarget != pb.RangeRequest_KEY && q.order == pb.RangeRequest_NONE {
		q.order = pb.RangeRequest_ASCEND
	}
	q.filtered = r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
	q.limited = r.Limit > 0 && r.SortOrder == pb.RangeRequest_NONE && !q.filtered // without an order etcd limits first and then sorts by the target
	q.byValue = q.order != pb.RangeRequest_NONE && r.SortTarget == pb.RangeRequest_VALUE
	q.resp = &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: current}}
	if r.CountOnly || q.limited {
		q.resp.Count, q.counted = d.count(q.span, q.at)
	}
	if q.counted && !r.CountOnly {
		q.refs = make([]ref, 0, min(q.resp.Count, r.Limit)+1)
	}
	return q
}

// look goes on for n keys of the index, under State.mu. more: there may be others.
func (q *query) look(d *data, n int) (more bool) {
	if q.r.CountOnly && q.counted {
		return false
	}
	last := ""
	d.index.ascend(q.span, func(it *item) bool {
		if v, ok := it.at(q.at); ok && !q.take(d, it, v) {
			return false
		}
		if n--; n == 0 {
			last, more = it.key, true
		}
		return n > 0
	})
	if more {
		q.span.key = last + "\x00"
	}
	return more
}

// take takes in a key; false: no more are needed.
func (q *query) take(d *data, it *item, v version) bool {
	q.visited++
	switch {
	case q.r.CountOnly || q.filtered && !passes(q.r, v):
	case q.limited && int64(len(q.refs)) > q.r.Limit:
		return !q.counted // the rest matters for its number only
	case q.r.KeysOnly && !q.byValue:
		q.refs = append(q.refs, ref{key: it.key, version: v, known: true})
	default:
		q.refs = append(q.refs, d.refer(it, v))
	}
	return true
}

// finish sorts and cuts; if that goes by value it has to wait until the values are read.
func (q *query) finish() fill {
	if !q.counted {
		q.resp.Count = q.visited
	}
	if !q.byValue {
		sortRefs(q.refs, q.r.SortTarget, q.order)
		q.refs, q.resp.More = cut(q.refs, q.r.Limit)
	}
	return fill{refs: q.refs, use: func(kvs []*mvccpb.KeyValue) {
		if q.byValue {
			slices.SortStableFunc(kvs, func(a, b *mvccpb.KeyValue) int { return turn(q.order) * bytes.Compare(a.Value, b.Value) })
			kvs, q.resp.More = cut(kvs, q.r.Limit)
		}
		if q.r.KeysOnly {
			for _, kv := range kvs {
				kv.Value = nil
			}
		}
		q.resp.Kvs = kvs
	}}
}

// count returns how many keys of the span exist at a revision, if that is known without a look at each: now, and a little earlier
// by taking back what the latest events did.
func (d *data) count(p span, at int64) (n int64, ok bool) {
	bound := lastID(at)
	if bound < d.ring.since {
		return 0, false
	}
	n = int64(d.index.keys.count(p))
	for _, e := range d.ring.after(bound) {
		switch {
		case !p.holds(view(e.kv.Key)):
		case e.Type == mvccpb.DELETE:
			n++
		case e.kv.Version == 1:
			n--
		}
	}
	return n, true
}

func cut[T any](list []T, limit int64) (_ []T, more bool) {
	if limit > 0 && int64(len(list)) > limit {
		return list[:limit], true
	}
	return list, false
}

func turn(order pb.RangeRequest_SortOrder) int {
	if order == pb.RangeRequest_DESCEND {
		return -1
	}
	return 1
}

func passes(r *pb.RangeRequest, v version) bool {
	switch {
	case r.MaxModRevision != 0 && v.revision() > r.MaxModRevision, r.MinModRevision != 0 && v.revision() < r.MinModRevision:
		return false
	case r.MaxCreateRevision != 0 && v.create > r.MaxCreateRevision, r.MinCreateRevision != 0 && v.create < r.MinCreateRevision:
		return false
	}
	return true
}

// sortRefs sorts by anything but the value. They come in the order of their keys.
func sortRefs(refs []ref, target pb.RangeRequest_SortTarget, order pb.RangeRequest_SortOrder) {
	var by func(a, b ref) int
	switch target {
	case pb.RangeRequest_KEY:
		if order != pb.RangeRequest_DESCEND {
			return
		}
		by = func(a, b ref) int { return strings.Compare(a.key, b.key) }
	case pb.RangeRequest_VERSION:
		by = func(a, b ref) int { return cmp.Compare(a.number, b.number) }
	case pb.RangeRequest_CREATE:
		by = func(a, b ref) int { return cmp.Compare(a.create, b.create) }
	case pb.RangeRequest_MOD:
		by = func(a, b ref) int { return cmp.Compare(a.revision(), b.revision()) }
	default:
		return
	}
	slices.SortStableFunc(refs, func(a, b ref) int { return turn(order) * by(a, b) })
}

// complete reads the values that fills lack and hands everything out.
func (s *State) complete(ctx context.Context, fills []fill) error {
	for _, f := range fills {
		if err := s.fetch(ctx, f.refs); err != nil {
			return err
		}
		f.use(keyValues(f.refs))
	}
	return nil
}

// keyValues makes the messages in three allocations, however many they are.
func keyValues(refs []ref) []*mvccpb.KeyValue {
	bytes := 0
	for i := range refs {
		bytes += len(refs[i].key)
	}
	keys, kvs, list := make([]byte, 0, bytes), make([]mvccpb.KeyValue, len(refs)), make([]*mvccpb.KeyValue, len(refs))
	for i := range refs {
		r := &refs[i]
		from := len(keys)
		keys = append(keys, r.key...)
		kvs[i] = mvccpb.KeyValue{
			Key: keys[from:len(keys):len(keys)], CreateRevision: r.create, ModRevision: r.revision(), Version: r.number, Value: r.value, Lease: r.lease,
		}
		list[i] = &kvs[i]
	}
	return list
}

// fetch gives every ref its value, from the cache or from the file. Whoever calls it keeps the rows from being swept.
func (s *State) fetch(ctx context.Context, refs []ref) error {
	missing := s.values.fill(refs)
	if missing == 0 {
		return nil
	}
	wanted := make([]*ref, 0, missing)
	for i := range refs {
		if !refs[i].known {
			wanted = append(wanted, &refs[i])
		}
	}
	slices.SortFunc(wanted, func(a, b *ref) int { return cmp.Compare(a.id, b.id) })
	err := s.db.read(ctx, func(c *conn) error {
		for rest := wanted; len(rest) > 0; {
			n, err := readSome(c, rest)
			if err != nil {
				return err
			}
			rest = rest[n:]
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
		return nil
	})
	if err != nil {
		return s.blame(fmt.Errorf("read %d values: %w", len(wanted), err))
	}
	for _, r := range wanted {
		s.values.add(r.id, r.value)
	}
	return nil
}

// readSome reads the values of the first of some refs, which are in the order of their IDs, and returns of how many. Rows that
// lie close together are read with all that is between them, which is four times as quick for each; others in batches.
func readSome(c *conn, wanted []*ref) (n int, err error) {
	const scan, batch = 256, 32
	if n = min(len(wanted), scan); n >= batch && wanted[n-1].revision()-wanted[0].revision() <= 2*int64(n) {
		return n, take(c, wanted[:n], "SELECT id, sum, value FROM log WHERE id >= ? AND id <= ?", wanted[0].id, wanted[n-1].id)
	}
	if len(wanted) < batch/4 {
		return 1, take(c, wanted[:1], "SELECT id, sum, value FROM log WHERE id = ?", wanted[0].id)
	}
	n = min(len(wanted), batch)
	var ids [batch]driver.Value
	for i := range ids {
		ids[i] = wanted[min(i, n-1)].id
	}
	return n, take(c, wanted[:n], "SELECT id, sum, value FROM log WHERE id IN (?"+strings.Repeat(", ?", batch-1)+")", ids[:]...)
}

// take gives values to those refs that the rows of a query belong to, several of which may be of one version. The sum of a row proves that it
// is what the index says.
func take(c *conn, wanted []*ref, query string, args ...driver.Value) error {
	err := c.query(context.Background(), query, func(row []driver.Value) error {
		id, value := integer(row[0]), blob(row[2])
		i, _ := slices.BinarySearchFunc(wanted, id, func(r *ref, id int64) int { return cmp.Compare(r.id, id) })
		for ; i < len(wanted) && wanted[i].id == id; i++ {
			r := wanted[i]
			r.value, r.known = value, true
			if integer(row[1]) != rowSum(r.key, r.version, value) {
				return damaged("the row of %q at revision %d does not match its sum", r.key, r.revision())
			}
		}
		return nil
	}, args...)
	for _, r := range wanted {
		if err == nil && !r.known {
			err = damaged("the row of %q at revision %d is missing", r.key, r.revision())
		}
	}
	return err
}

// answer is what Response needs. It keeps rows from being swept until it is built, or dropped by everybody.
type answer struct {
	s       *State
	gen     uint64
	msg     any
	fills   []fill
	release func()
}

func (s *State) newAnswer(msg any, fills []fill) *answer {
	a := &answer{s: s, gen: s.gen, msg: msg, fills: fills}
	missing := 0
	for _, f := range fills {
		missing += s.values.fill(f.refs)
	}
	if missing > 0 {
		epoch := s.epoch
		s.pins.hold(epoch)
		lost := runtime.AddCleanup(a, s.pins.release, epoch)
		a.release = func() {
			lost.Stop()
			s.pins.release(epoch)
		}
	}
	return a
}

func (a *answer) build(ctx context.Context) (any, error) {
	leave, err := a.s.enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	if a.release != nil {
		defer func() {
			a.release()
			a.release = nil
		}()
		a.s.mu.RLock()
		gen := a.s.gen
		a.s.mu.RUnlock()
		if gen != a.gen {
			return nil, ErrReset
		}
	}
	if err := a.s.complete(ctx, a.fills); err != nil {
		return nil, err
	}
	a.fills = nil
	return a.msg, nil
}

// errWrites refuses what has to go through Raft.
var errWrites = errors.New("a transaction that may write was not proposed to the group")

// Txn answers a transaction without writes from the local state, at one revision.
func (s *State) Txn(ctx context.Context, t *pb.TxnRequest) (*pb.TxnResponse, error) {
	if !onlyReads(t) {
		return nil, errWrites
	}
	leave, err := s.enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	known := map[int64][]byte{} // values for compares
	for {
		var missing []ref
		s.mu.RLock()
		epoch := s.epoch
		s.pins.hold(epoch)
		w := &writer{s: s, d: s.d, local: true}
		p := choose(s.d, t, func(key string, v version) []byte {
			value, ok := known[v.id]
			if !ok {
				if value, ok = s.d.ring.value(v.id); !ok {
					missing = append(missing, ref{key: key, version: v})
				}
			}
			return value
		})
		var resp *pb.TxnResponse
		if err = w.check(p); err == nil && len(missing) == 0 {
			resp = w.run(p)
			resp.Header.Revision = s.d.revision
		}
		s.mu.RUnlock()
		switch {
		case len(missing) > 0:
			err = s.fetch(ctx, missing)
			for _, r := range missing {
				known[r.id] = r.value
			}
		case err == nil:
			err = s.complete(ctx, w.fills)
		}
		s.pins.release(epoch)
		if err != nil || resp != nil {
			return resp, err
		}
	}
}

// onlyReads is etcd's rule: ranges and nothing else, not even a nested transaction.
func onlyReads(t *pb.TxnRequest) bool {
	return !slices.ContainsFunc(slices.Concat(t.Success, t.Failure), func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil })
}
