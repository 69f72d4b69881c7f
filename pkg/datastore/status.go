package datastore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// Status is one member's view of the datastore.
type Status struct {
	Serving  bool
	Degraded bool // reads are answered from the local state and may be stale
	Group    group.Status
	State    state.Status
	Alarms   []string // "NOSPACE of 1a2b"
}

// Status returns what this member knows. It asks nobody.
func (s *Store) Status() Status {
	m := s.current()
	if m == nil {
		return Status{}
	}
	status := Status{Serving: true, Degraded: m.degraded(), Group: m.group.Status(), State: m.state.Status()}
	for _, a := range m.state.Alarms() {
		status.Alarms = append(status.Alarms, fmt.Sprintf("%s of %x", a.Alarm, a.MemberID))
	}
	return status
}

// WriteMetrics writes the status in Prometheus' text form.
func (s *Store) WriteMetrics(ctx context.Context, w io.Writer) {
	m := s.current()
	if m == nil {
		return
	}
	status := s.Status()
	g, st := status.Group, status.State
	file, used, err := m.state.Size(ctx)
	if err != nil {
		file, used = 0, 0
	}
	for _, row := range []struct {
		name, kind, help string
		value            float64
	}{
		{"has_leader", "gauge", "1 while this member knows a leader.", truth(g.Leader != 0)},
		{"is_leader", "gauge", "1 while this member leads.", truth(g.Leader == g.ID && g.ID != 0)},
		{"is_learner", "gauge", "1 while this member does not vote.", truth(g.Learner)},
		{"degraded", "gauge", "1 while reads may be stale.", truth(status.Degraded)},
		{"term", "gauge", "Current Raft term.", float64(g.Term)},
		{"voters", "gauge", "Members that vote.", float64(g.Voters)},
		{"voters_reachable", "gauge", "Reachable voters, including this member.", float64(g.Reachable)},
		{"log_index", "gauge", "Last entry in the log.", float64(g.Index)},
		{"committed_index", "gauge", "Last entry that is committed.", float64(g.Committed)},
		{"applied_index", "gauge", "Last entry that is applied.", float64(st.AppliedIndex)},
		{"synced_index", "gauge", "Last entry that is durably in the SQLite file.", float64(st.SyncedIndex)},
		{"pending_writes", "gauge", "Requests of this member that wait to be committed.", float64(g.PendingWrites)},
		{"log_sync_p50_seconds", "gauge", "Median time to sync the log, of the last writes.", g.SyncP50.Seconds()},
		{"log_sync_p99_seconds", "gauge", "99th percentile of the time to sync the log, of the last writes.", g.SyncP99.Seconds()},
		{"log_bytes", "gauge", "Bytes written to the log since it was released last.", float64(g.LogBytes)},
		{"revision", "gauge", "Revision of the data.", float64(st.Revision)},
		{"compacted_revision", "gauge", "Revision up to which history is gone.", float64(st.Compacted)},
		{"keys", "gauge", "Keys.", float64(st.Keys)},
		{"versions", "gauge", "Versions of keys that are not compacted.", float64(st.Versions)},
		{"garbage_rows", "gauge", "Rows that compaction has left to delete.", float64(st.Garbage)},
		{"cached_bytes", "gauge", "Values in memory.", float64(st.CachedBytes)},
		{"unflushed_bytes", "gauge", "Data that is in the log only.", float64(st.UnflushedBytes)},
		{"sqlite_wal_bytes", "gauge", "Size of SQLite's own log.", float64(st.WALBytes)},
		{"file_bytes", "gauge", "Size of the SQLite file.", float64(file)},
		{"used_bytes", "gauge", "Bytes of the SQLite file that are in use.", float64(used)},
		{"alarms", "gauge", "Alarms that are raised.", float64(len(status.Alarms))},
	} {
		fmt.Fprintf(w, "# HELP atoll_datastore_%[1]s %[2]s\n# TYPE atoll_datastore_%[1]s %[3]s\natoll_datastore_%[1]s %[4]g\n", row.name, row.help, row.kind, row.value)
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// ErrNoQuorum is among the errors of Trouble while too few voters reach each other to elect a leader.
var ErrNoQuorum = errors.New("the site has no quorum")

// noLeader says what does not work without one, and what a person can do.
func (m *member) noLeader(s Status) error {
	since := time.Duration(0)
	if t := m.leaderless.Load(); t != nil {
		since = time.Since(*t).Round(time.Second)
	}
	stale := ""
	if s.Degraded {
		stale = ", and what is read may be old"
	}
	g := s.Group
	try := "switch the other servers on and check the cables and the switch between them"
	err := fmt.Errorf("the datastore has had no leader for %s: %d of %d servers reach each other, %d are needed; nothing can be changed%s", since, g.Reachable, g.Voters, g.Needed, stale)
	if g.Voters > 1 && g.Reachable < g.Needed {
		err = fmt.Errorf("%w: %w", ErrNoQuorum, err)
		try += "; if they are lost for good, run `atoll member recover --last-survivor --yes --restart` here"
	}
	return remedy.Wrap(err, "%s", try)
}

// Degraded returns nil, or why reads may be stale and writes are refused, with a remedy. It is quick while all is well.
func (s *Store) Degraded() error {
	m := s.current()
	if m == nil || !m.degraded() {
		return nil
	}
	return m.noLeader(s.Status())
}

// Trouble lists what a person should know of the datastore, worst first, with remedies; nothing while all is well.
func (s *Store) Trouble() []error {
	m := s.current()
	if m == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.repairing == nil {
			return nil
		}
		try := "switch the other servers on: this server fetches its data from them, then starts; check its disk; if no server has data any more, restore a snapshot"
		if errors.Is(s.repairing, unix.ENOSPC) {
			try = "free disk space on the file system of " + s.cfg.Dir + ": this server fetches its data from the others then, and begins" + moveDamaged(s.cfg.Dir)
		}
		return []error{remedy.Instead(s.repairing, "%s", try)}
	}
	var out []error
	status := s.Status()
	g := status.Group
	if g.Leader == 0 {
		out = append(out, m.noLeader(status))
	}
	if g.Degraded != "" && g.Leader != 0 {
		out = append(out, errors.New(g.Degraded))
	}
	if err := slowDisk(g, m.cfg.Dir); err != nil {
		out = append(out, err)
	}
	if err := status.State.Damage; err != nil {
		try := "check this machine's disk; the data is fetched again from another server if the disk has room for a copy"
		if !m.othersHaveIt() {
			try = "restore a snapshot, or delete each such key with an etcd client and have it made again: before that no snapshot is saved and no new server gets data; look at this machine's disk"
		}
		out = append(out, remedy.Instead(err, "%s", try))
	}
	for _, a := range m.state.Alarms() {
		try := "free space on that server's disk"
		if a.Alarm == etcdserverpb.AlarmType_CORRUPT {
			try = "check that server's disk; it fetches its data again automatically"
		} else if a.MemberID == g.ID {
			try += moveDamaged(m.cfg.Dir)
		}
		out = append(out, remedy.Wrap(fmt.Errorf("the datastore has raised the alarm %s of %x", a.Alarm, a.MemberID), "%s", try))
	}
	if err := status.State.FlushErr; err != nil {
		out = append(out, remedy.Wrap(fmt.Errorf("the datastore cannot write its file, and tries again: %w", err), "free space on %s", m.cfg.Dir))
	}
	return out
}
