package state

import (
	"cmp"
	"context"
	"database/sql/driver"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// data is the whole state as memory holds it, without the values. Apply alone changes it.
type data struct {
	meta
	memberID uint64
	index    *index
	ring     ring
	leases   map[int64]*lease
	alarms   map[alarm]bool
	members  map[uint64]*pb.Member
	removed  map[uint64]bool
}

type lease struct {
	id, ttl int64 // seconds
	keys    map[string]struct{}
}

type alarm struct {
	kind   pb.AlarmType
	member uint64
}

// changes says which rows of the small tables the file lacks. Their present content is what gets written.
type changes struct {
	leases  map[int64]bool
	alarms  bool
	members bool
}

func newData() *data {
	return &data{
		index: &index{}, leases: map[int64]*lease{}, alarms: map[alarm]bool{},
		members: map[uint64]*pb.Member{}, removed: map[uint64]bool{},
	}
}

// record puts a version into the index and moves the key between leases.
func (d *data) record(it *item, key []byte, v version) *item {
	it, prev := d.index.put(it, key, v)
	if prev.lease != v.lease || v.deleted() {
		if l := d.leases[prev.lease]; l != nil {
			delete(l.keys, it.key)
		}
		if l := d.leases[v.lease]; l != nil && !v.deleted() {
			l.keys[it.key] = struct{}{}
		}
	}
	return it
}

func (d *data) hasAlarm(kind pb.AlarmType) bool {
	for a := range d.alarms {
		if a.kind == kind {
			return true
		}
	}
	return false
}

// full tells whether too few members have room: fewer than a majority of those with a vote, in both halves of a joint change.
func (d *data) full() bool {
	if !d.hasAlarm(pb.AlarmType_NOSPACE) {
		return false
	}
	majority := func(voters []uint64) bool {
		room := 0
		for _, id := range voters {
			if _, lacks := d.alarms[alarm{pb.AlarmType_NOSPACE, id}]; !lacks {
				room++
			}
		}
		return room > len(voters)/2
	}
	return !majority(d.confState.Voters) || len(d.confState.VotersOutgoing) > 0 && !majority(d.confState.VotersOutgoing)
}

// alone tells whether nobody else has, or is to get, this state.
func (d *data) alone() bool {
	cs := &d.confState
	return len(cs.Voters)+len(cs.VotersOutgoing)+len(cs.Learners)+len(cs.LearnersNext) <= 1
}

// listAlarms returns those of a kind (NONE: all) in a fixed order.
func (d *data) listAlarms(kind pb.AlarmType) []*pb.AlarmMember {
	var list []*pb.AlarmMember
	for _, a := range slices.SortedFunc(maps.Keys(d.alarms), func(a, b alarm) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.member, b.member))
	}) {
		if kind == pb.AlarmType_NONE || kind == a.kind {
			list = append(list, &pb.AlarmMember{MemberID: a.member, Alarm: a.kind})
		}
	}
	return list
}

// load reads the file into memory. garbage are the rows that a compaction of before has left in the file, in order.
func load(ctx context.Context, c *conn) (d *data, garbage []int64, err error) {
	d = newData()
	if err := checkFile(ctx, c); err != nil {
		return nil, nil, asDamage(err)
	}
	if d.meta, err = readMeta(ctx, c); err == nil {
		err = d.loadSmall(ctx, c)
	}
	if err == nil {
		err = d.loadLog(ctx, c)
	}
	if err != nil {
		return nil, nil, asDamage(err)
	}
	d.ring.since = lastID(d.revision)
	garbage = d.index.compact(d.compacted)
	return d, garbage, nil
}

func (d *data) loadSmall(ctx context.Context, c *conn) error {
	steps := []struct {
		query string
		row   func([]driver.Value) error
	}{
		{"SELECT member_id, sum FROM local", func(row []driver.Value) error {
			d.memberID = uint64(integer(row[0]))
			return checkSum("local", 1, localSum(d.memberID), row[1])
		}},
		{"SELECT id, ttl, sum FROM lease", func(row []driver.Value) error {
			l := &lease{id: integer(row[0]), ttl: integer(row[1]), keys: map[string]struct{}{}}
			d.leases[l.id] = l
			return checkSum("lease", l.id, leaseSum(l.id, l.ttl), row[2])
		}},
		{"SELECT kind, member, sum FROM alarm", func(row []driver.Value) error {
			d.alarms[alarm{pb.AlarmType(integer(row[0])), uint64(integer(row[1]))}] = true
			return checkSum("alarm", integer(row[1]), alarmSum(integer(row[0]), integer(row[1])), row[2])
		}},
		{"SELECT id, pb, sum FROM member", func(row []driver.Value) error {
			m := &pb.Member{}
			if err := proto.Unmarshal(blob(row[1]), m); err != nil {
				return damaged("member %x: %v", integer(row[0]), err)
			}
			d.members[m.ID] = m
			return checkSum("member", integer(row[0]), memberSum(m.ID, blob(row[1])), row[2])
		}},
		{"SELECT id, sum FROM removed_member", func(row []driver.Value) error {
			d.removed[uint64(integer(row[0]))] = true
			return checkSum("removed_member", integer(row[0]), removedSum(uint64(integer(row[0]))), row[1])
		}},
	}
	for _, step := range steps {
		if err := c.query(ctx, step.query, step.row); err != nil {
			return err
		}
	}
	if d.sum() != d.smallSum {
		return damaged("rows of leases, alarms or members are missing or old")
	}
	return nil
}

// sum adds up the sums of all rows of the small tables.
func (d *data) sum() int64 {
	var sum int64
	for _, l := range d.leases {
		sum += leaseSum(l.id, l.ttl)
	}
	for a := range d.alarms {
		sum += alarmSum(int64(a.kind), int64(a.member))
	}
	for _, m := range d.members {
		data, _ := proto.Marshal(m) // fails for no message of this kind
		sum += memberSum(m.ID, data)
	}
	for id := range d.removed {
		sum += removedSum(id)
	}
	return sum
}

func checkSum(table string, id, want int64, got driver.Value) error {
	if want != integer(got) {
		return damaged("row %d of table %s does not match its sum", id, table)
	}
	return nil
}

// loaded is a row of the log without its value.
type loaded struct {
	key []byte
	v   version
}

// loadLog reads all rows in one goroutine and builds the index in another: they cost about the same.
func (d *data) loadLog(ctx context.Context, c *conn) error {
	const chunk = 1000
	chunks, failed := make(chan []loaded, 4), make(chan error, 1)
	go func() {
		defer close(chunks)
		rows := make([]loaded, 0, chunk)
		var last, sum int64
		err := c.query(ctx, "SELECT id, key, create_rev, version, lease, flags, sum FROM log ORDER BY id", func(row []driver.Value) error {
			r := loaded{key: blob(row[1]), v: version{id: integer(row[0]), create: integer(row[2]), number: integer(row[3]), lease: integer(row[4])}}
			if err := d.checkRow(r, integer(row[5]), integer(row[6]), last); err != nil {
				return err
			}
			last, sum = r.v.id, sum+integer(row[6])
			if rows = append(rows, r); len(rows) == chunk {
				chunks <- rows
				rows = make([]loaded, 0, chunk)
			}
			return nil
		})
		if err == nil && sum != d.logSum {
			err = errRowsMissing()
		}
		failed <- err
		chunks <- rows
	}()
	for rows := range chunks {
		for _, r := range rows {
			d.record(nil, r.key, r.v)
		}
	}
	return <-failed
}

func errRowsMissing() error { return damaged("rows of the log are missing or old") }

func (d *data) checkRow(r loaded, flags, sum, last int64) error {
	switch {
	case len(r.key) == 0 || r.v.id <= last || r.v.revision() > d.revision || r.v.revision() < 2:
		return damaged("row %d of the log can not be at this place", r.v.id)
	case headSum(view(r.key), r.v) != uint32(sum>>32):
		return damaged("row %d of the log does not match its sum", r.v.id)
	case r.v.number < 0 || r.v.deleted() != (flags&flagDeleted != 0):
		return damaged("row %d of the log contradicts itself", r.v.id)
	}
	return nil
}
