package state

import (
	"context"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	fileName    = "state.db"
	installName = "state.install" // a whole, synced snapshot that is to become state.db
	lockName    = "state.lock"

	schemaVersion = 1
	applicationID = 0x61746f6c // "atol"
)

// schema is all that a file of ours may hold: a snapshot with anything else in it is refused.
var schema = [][2]string{
	{"log", "CREATE TABLE log(id INTEGER PRIMARY KEY, key BLOB NOT NULL, create_rev INTEGER NOT NULL, version INTEGER NOT NULL, lease INTEGER NOT NULL, flags INTEGER NOT NULL, sum INTEGER NOT NULL, value BLOB)"},
	{"lease", "CREATE TABLE lease(id INTEGER PRIMARY KEY, ttl INTEGER NOT NULL, sum INTEGER NOT NULL)"},
	{"alarm", "CREATE TABLE alarm(member INTEGER NOT NULL, kind INTEGER NOT NULL, sum INTEGER NOT NULL, PRIMARY KEY(member, kind)) WITHOUT ROWID"},
	{"member", "CREATE TABLE member(id INTEGER PRIMARY KEY, pb BLOB NOT NULL, sum INTEGER NOT NULL)"},
	{"removed_member", "CREATE TABLE removed_member(id INTEGER PRIMARY KEY, sum INTEGER NOT NULL)"},
	{"meta", "CREATE TABLE meta(one INTEGER PRIMARY KEY CHECK(one = 1), applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL, revision INTEGER NOT NULL, compact_revision INTEGER NOT NULL, conf_state BLOB NOT NULL, cluster_id INTEGER NOT NULL, cluster_version TEXT NOT NULL, log_sum INTEGER NOT NULL, small_sum INTEGER NOT NULL, sum INTEGER NOT NULL)"},
	{"local", "CREATE TABLE local(one INTEGER PRIMARY KEY CHECK(one = 1), member_id INTEGER NOT NULL, sum INTEGER NOT NULL)"},
	{"history", "CREATE VIEW history AS SELECT id >> 20 AS revision, id & 1048575 AS position, CAST(key AS TEXT) AS key, create_rev, version, lease, flags & 1 AS deleted, length(value) AS bytes, value FROM log"},
}

const flagDeleted = 1

// writerPragmas and readerPragmas are per connection, so every connection gets them.
var (
	writerPragmas = []string{
		"busy_timeout(5000)", "journal_mode(wal)", "synchronous(normal)", "wal_autocheckpoint(0)",
		"journal_size_limit(4194304)", "cache_size(-4096)", "trusted_schema(0)", "cell_size_check(1)",
	}
	readerPragmas = []string{"busy_timeout(5000)", "query_only(1)", "cache_size(-1024)", "trusted_schema(0)", "cell_size_check(1)"}
)

// meta is the row that says how far the file is.
type meta struct {
	applied, term       uint64
	revision, compacted int64
	confState           raftpb.ConfState
	clusterID           uint64
	clusterVersion      string

	// The sums of all rows of the log, and of the small tables but local, added up. They find a page that is an old copy of
	// itself, or is missing from its table. They describe the file: in memory only State.flushed has them.
	logSum, smallSum int64
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// rowSum guards a row of the log: the upper half of it what the index keeps, the lower half the value, so that loading the index
// finds a flipped bit without reading values.
func rowSum(key string, v version, value []byte) int64 {
	return int64(headSum(key, v))<<32 | int64(crc32.Checksum(value, castagnoli))
}

func headSum(key string, v version) uint32 {
	var head [32]byte
	binary.LittleEndian.PutUint64(head[0:], uint64(v.id))
	binary.LittleEndian.PutUint64(head[8:], uint64(v.create))
	binary.LittleEndian.PutUint64(head[16:], uint64(v.number))
	binary.LittleEndian.PutUint64(head[24:], uint64(v.lease))
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, bytesOf(key))
}

// smallSum guards a row of the other tables.
func smallSum(data []byte, numbers ...int64) int64 {
	var sum uint32
	for _, n := range numbers {
		sum = crc32.Update(sum, castagnoli, binary.LittleEndian.AppendUint64(nil, uint64(n)))
	}
	return int64(crc32.Update(sum, castagnoli, data))
}

func (m *meta) sum(confState []byte) int64 {
	return smallSum(slices.Concat(confState, []byte(m.clusterVersion)), int64(m.applied), int64(m.term), m.revision, m.compacted, int64(m.clusterID), m.logSum, m.smallSum)
}

func (m *meta) write(c *conn) error {
	conf, err := proto.Marshal(new(copyConf(m.confState)))
	if err != nil {
		return fmt.Errorf("encode the configuration of the group: %w", err)
	}
	return c.exec(context.Background(), "INSERT OR REPLACE INTO meta VALUES(1, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", int64(m.applied), int64(m.term), m.revision,
		m.compacted, notNil(conf), int64(m.clusterID), m.clusterVersion, m.logSum, m.smallSum, m.sum(conf))
}

func readMeta(ctx context.Context, c *conn) (m meta, err error) {
	found := false
	err = c.query(ctx, "SELECT applied_index, applied_term, revision, compact_revision, conf_state, cluster_id, cluster_version, log_sum, small_sum, sum FROM meta", func(row []driver.Value) error {
		found = true
		m = meta{
			applied: uint64(integer(row[0])), term: uint64(integer(row[1])), revision: integer(row[2]), compacted: integer(row[3]),
			clusterID: uint64(integer(row[5])), clusterVersion: text(row[6]), logSum: integer(row[7]), smallSum: integer(row[8]),
		}
		if m.sum(blob(row[4])) != integer(row[9]) || m.revision < 1 || m.compacted < -1 || m.compacted > m.revision {
			return damaged("the row that says how far it is does not match its sum")
		}
		if err := proto.Unmarshal(blob(row[4]), &m.confState); err != nil {
			return damaged("the configuration of the group can not be read: %v", err)
		}
		return nil
	})
	if err == nil && !found {
		err = damaged("it does not say how far it is")
	}
	return m, err
}

func writeMember(c *conn, m *pb.Member) error {
	data, err := proto.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode member %x: %w", m.ID, err)
	}
	return c.exec(context.Background(), "INSERT OR REPLACE INTO member VALUES(?, ?, ?)", int64(m.ID), notNil(data), memberSum(m.ID, data))
}

// The sums of the small tables' rows differ by table, so that none passes for another.
func leaseSum(id, ttl int64) int64           { return smallSum(nil, 1, id, ttl) }
func alarmSum(kind, member int64) int64      { return smallSum(nil, 2, kind, member) }
func memberSum(id uint64, data []byte) int64 { return smallSum(data, 3, int64(id)) }
func removedSum(id uint64) int64             { return smallSum(nil, 4, int64(id)) }
func localSum(memberID uint64) int64         { return smallSum(nil, 5, int64(memberID)) }

// Init makes the file of a new group's member, or with no members that of one who joins and gets its state from others.
func Init(ctx context.Context, dir string, id Identity, members []*pb.Member, cs raftpb.ConfState) error {
	unlock, err := lockFolder(dir)
	if err != nil {
		return err
	}
	defer unlock()
	if Exists(dir) {
		return fmt.Errorf("make a state in %s: %w", dir, os.ErrExist)
	}
	path := filepath.Join(dir, fileName)
	d := newData()
	for _, m := range members {
		d.members[m.ID] = m
	}
	d.meta = meta{revision: 1, compacted: -1, confState: cs, clusterID: id.ClusterID, smallSum: d.sum()}
	d.memberID = id.MemberID
	if err := makeFile(ctx, path+newSuffix, d, nil); err != nil {
		return err
	}
	if err := os.Rename(path+newSuffix, path); err != nil {
		return fmt.Errorf("make the state: %w", err)
	}
	return atomicfile.SyncDir(dir)
}

// newSuffix is added to the name of a file that is not whole yet.
const newSuffix = ".new"

// makeFile makes a file of ours at path that holds d, but for the rows of the log, which fill writes; nil for none.
func makeFile(ctx context.Context, path string, d *data, fill func(c *conn) error) error {
	if err := removeDatabase(path); err != nil {
		return err
	}
	if err := makePrivate(path); err != nil {
		return err
	}
	c, err := dial(path, nil, "auto_vacuum(2)", "synchronous(full)")
	if err != nil {
		return err
	}
	err = c.transaction(func() error {
		for _, object := range schema {
			if err := c.exec(ctx, object[1]); err != nil {
				return err
			}
		}
		if fill != nil {
			if err := fill(c); err != nil {
				return err
			}
		}
		return errors.Join(d.writeSmall(c), d.meta.write(c), setLocal(c, d.memberID), c.exec(ctx, fmt.Sprintf("PRAGMA user_version=%d", schemaVersion)),
			c.exec(ctx, fmt.Sprintf("PRAGMA application_id=%d", applicationID)))
	})
	if err := errors.Join(err, c.close()); err != nil {
		return fmt.Errorf("make %s: %w", path, err)
	}
	return nil
}

func setLocal(c *conn, memberID uint64) error {
	return c.exec(context.Background(), "INSERT OR REPLACE INTO local VALUES(1, ?, ?)", int64(memberID), localSum(memberID))
}

func writeRemoved(c *conn, id uint64) error {
	return c.exec(context.Background(), "INSERT OR IGNORE INTO removed_member VALUES(?, ?)", int64(id), removedSum(id))
}

// Exists tells that dir holds a state, or one half installed, which Open finishes.
func Exists(dir string) bool {
	for _, name := range []string{fileName, installName} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return true
		}
	}
	return false
}

// checkFile looks whether the file is one of ours, of a version that we know. Nothing else may be in it: a view or trigger of
// somebody else would run with our rights.
func checkFile(ctx context.Context, c *conn) error {
	id, err := c.number(ctx, "PRAGMA application_id")
	if err != nil {
		return err
	}
	v, err := c.number(ctx, "PRAGMA user_version")
	if err != nil {
		return err
	}
	if id == applicationID && v > schemaVersion {
		return remedy.Wrap(fmt.Errorf("%w: its schema is %d, this version knows %d", ErrNewer, v, schemaVersion), "start the version that wrote it, or a newer one")
	}
	if id != applicationID || v != schemaVersion {
		return damaged("it is not a state (application %x, schema %d)", id, v)
	}
	found := 0
	err = c.query(ctx, "SELECT name, sql FROM sqlite_schema", func(row []driver.Value) error {
		for _, object := range schema {
			if object[0] == text(row[0]) && object[1] == text(row[1]) {
				found++
				return nil
			}
		}
		return damaged("it holds %.40q, which is not ours", text(row[0]))
	})
	if err == nil && found != len(schema) {
		err = damaged("it holds %d of %d tables", found, len(schema))
	}
	return err
}

// damaged makes an error that people see.
func damaged(format string, args ...any) error {
	return remedy.Wrap(fmt.Errorf("%w: %w", ErrDamaged, fmt.Errorf(format, args...)),
		"let this member be filled again by the others (remove it, add it with an empty directory), or restore a snapshot; a failing disk is the usual cause")
}

// asDamage makes what SQLite finds wrong with the content of a file our ErrDamaged.
func asDamage(err error) error {
	if err != nil && isDamage(err) && !errors.Is(err, ErrDamaged) {
		return damaged("%w", err)
	}
	return err
}

// readOnly opens a file that nobody writes: no locks, no files beside it.
func readOnly(path string) (*conn, error) {
	return dial(path, url.Values{"mode": {"ro"}, "immutable": {"1"}}, readerPragmas...)
}

// removeDatabase removes a database with what SQLite puts beside it.
func removeDatabase(path string) error {
	for _, suffix := range []string{"-wal", "-shm", "-journal", ""} {
		if err := os.Remove(path + suffix); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove an old file: %w", err)
		}
	}
	return nil
}

func notNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
