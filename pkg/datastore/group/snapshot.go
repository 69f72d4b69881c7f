package group

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// OutgoingPrefix begins the names of snapshot files in Config.Dir that are made for other members; of no use after a restart.
const OutgoingPrefix = "outgoing-"

// installPrefix begins those of files that are whole and synced, and being installed.
const installPrefix = "install-"

// maxPinned bounds, in bytes, what snapshots under way keep of the log in memory. A member that is slower needs another snapshot.
const maxPinned = 64 << 20

// A member that could not take a snapshot (a full disk, most likely) gets the next one after a pause, which doubles each time: each is a copy of the whole
// state, made, sent and stored.
const (
	firstPause   = 10 * time.Second
	longestPause = 5 * time.Minute
)

// outgoing is a snapshot on its way to another member.
type outgoing struct {
	from   uint64 // entries after this one will be wanted
	until  uint64 // tick; 0 while it is made or sent. What is pinned for it is let go then
	failed bool   // and Raft, which would ask for another one at once, hears of it at until
	tries  int    // consecutive failures
}

// snapshotMetadata tells Raft what a slow member could be given: the file is made when it is sent, and is not older.
func (g *Group) snapshotMetadata() raftpb.SnapshotMetadata {
	return raftpb.SnapshotMetadata{Index: new(g.appliedIndex), Term: new(g.appliedTerm)}
}

// sendSnapshot makes a copy of the state for a member whose next entries are no longer in memory, and gives it to the transport. The
// loop does not wait for that. The copy may be newer than what Raft asked for.
func (g *Group) sendSnapshot(m raftpb.Message) {
	out := &outgoing{from: m.Snapshot.Metadata.GetIndex()}
	if before := g.sending[m.GetTo()]; before != nil {
		if before.until == 0 || before.failed {
			return // its end is reported to Raft, which then asks again if need be
		}
		out.tries = before.tries
	}
	g.sending[m.GetTo()] = out
	path := filepath.Join(g.cfg.Dir, fmt.Sprintf("%s%x-%d", OutgoingPrefix, m.GetTo(), g.now))
	ctx := g.workCtx
	g.maintenance.Go(func() {
		meta, err := g.makeSnapshot(ctx, path)
		if err != nil {
			_ = os.Remove(path)
			if ctx.Err() == nil {
				g.log.Warn("datastore snapshot for a member not made, it is tried again", "peer", fmt.Sprintf("%x", m.GetTo()), "err", err)
			}
			g.ReportSnapshot(m.GetTo(), false)
			return
		}
		g.in.call(func() { out.from = max(out.from, meta.GetIndex()) })
		m.Snapshot = &raftpb.Snapshot{Metadata: &meta}
		g.cfg.Transport.SendSnapshot(m, path, func() { _ = os.Remove(path) })
	})
}

// makeSnapshot makes one at a time: each is a copy of the whole state.
func (g *Group) makeSnapshot(ctx context.Context, path string) (raftpb.SnapshotMetadata, error) {
	select {
	case g.copying <- struct{}{}:
		defer func() { <-g.copying }()
	case <-ctx.Done():
		return raftpb.SnapshotMetadata{}, ctx.Err()
	}
	g.cfg.FailPoint("group:snapshot:make")
	return g.sm.Snapshot(ctx, path)
}

// ReportSnapshot is told by the transport how the sending of a snapshot ended.
func (g *Group) ReportSnapshot(id uint64, ok bool) {
	g.in.call(func() {
		out := g.sending[id]
		switch {
		case out == nil:
		case ok:
			// The member has to install it and then ask for what follows.
			out.until, out.tries = g.now+g.installTicks(), 0
		default:
			pause := retry.Exact(firstPause, longestPause, out.tries)
			out.tries++
			out.from, out.until, out.failed = math.MaxUint64, g.now+uint64(pause/g.cfg.Tick), true
			return
		}
		g.raw.ReportSnapshot(id, map[bool]raft.SnapshotStatus{true: raft.SnapshotFinish, false: raft.SnapshotFailure}[ok])
	})
}

// installTicks is how long a member may take to install a snapshot.
func (g *Group) installTicks() uint64 { return 30 * uint64(g.cfg.ElectionTicks) }

// pinned is the index up to which entries are not wanted by members that a snapshot is on its way to.
func (g *Group) pinned() uint64 {
	index := uint64(math.MaxUint64)
	if g.mem.bytes > maxPinned {
		return index
	}
	for _, out := range g.sending {
		index = min(index, out.from)
	}
	return index
}

// expireSnapshots lets go of what was kept for members that have followed on, or have not in a long time.
func (g *Group) expireSnapshots() {
	if len(g.sending) == 0 {
		return
	}
	g.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if out := g.sending[id]; out != nil && out.until > 0 && pr.State == tracker.StateReplicate {
			delete(g.sending, id)
		}
	})
	for id, out := range g.sending {
		switch {
		case out.until == 0 || g.role == raft.StateLeader && g.now < out.until:
		case out.failed && g.role == raft.StateLeader:
			out.failed, out.until = false, g.now+g.installTicks() // the pause is remembered until the next one is asked for
			g.raw.ReportSnapshot(id, raft.SnapshotFailure)
		default:
			delete(g.sending, id)
		}
	}
}

// incoming is a snapshot that was received.
type incoming struct {
	content state.Verified
	path    string
	decided chan error // takes one
	release func()     // lets the next one come
}

// drop removes a snapshot that is not wanted.
func (in *incoming) drop(err error) {
	_ = os.Remove(in.path)
	in.decided <- err
	in.release()
}

// ReceiveSnapshot takes in a message with the snapshot file that belongs to it, which is synced, in Config.Dir or on the same file system, and
// from now on the group's. It returns once the group has decided whether it is installed; the installation goes on after that.
func (g *Group) ReceiveSnapshot(ctx context.Context, m raftpb.Message, path string) error {
	select {
	case g.receiving <- struct{}{}:
	case <-ctx.Done():
		_ = os.Remove(path)
		return ctx.Err()
	case <-g.ended:
		_ = os.Remove(path)
		return g.endError()
	}
	in := &incoming{path: path, decided: make(chan error, 1), release: func() { <-g.receiving }}
	if err := g.prepare(ctx, &m, in); err != nil {
		in.drop(err)
		return fmt.Errorf("check the received snapshot: %w", err)
	}
	if !g.in.call(func() { g.offer(m, in) }) {
		in.drop(nil)
		return g.endError()
	}
	select {
	case err := <-in.decided:
		return err
	case <-g.ended:
		return g.endError()
	}
}

// prepare checks a received file, and gives it the name under which a start looks for it.
func (g *Group) prepare(ctx context.Context, m *raftpb.Message, in *incoming) error {
	if m.Snapshot == nil || m.GetType() != raftpb.MsgSnap || m.GetTo() != g.self {
		return errors.New("it does not belong to its message")
	}
	content, err := g.cfg.VerifySnapshot(ctx, in.path)
	if err != nil {
		return err
	}
	meta := content.Metadata
	if want := m.Snapshot.Metadata; meta.GetIndex() != want.GetIndex() || meta.GetTerm() != want.GetTerm() {
		return fmt.Errorf("the file is of entry %d, term %d; announced was %d, term %d", meta.GetIndex(), meta.GetTerm(), want.GetIndex(), want.GetTerm())
	}
	// The conf state is the file's: both come from one transaction of the sender's state.
	m.Snapshot, in.content = &raftpb.Snapshot{Metadata: &meta}, content
	g.cfg.FailPoint("group:snapshot:received")
	final := filepath.Join(g.cfg.Dir, installName(meta.GetIndex(), meta.GetTerm()))
	if err := os.Rename(in.path, final); err != nil {
		return err
	}
	in.path = final
	return atomicfile.SyncDir(g.cfg.Dir)
}

// offer lets Raft decide on a snapshot. It may be older than what this member has.
func (g *Group) offer(m raftpb.Message, in *incoming) {
	g.incoming = in
	g.heard.note(m.GetFrom(), time.Now())
	_ = g.raw.Step(&m)
	for g.raw.HasReady() {
		g.ready(g.raw.Ready())
	}
	if g.incoming != nil {
		g.incoming = nil
		in.drop(nil) // Raft has no use for it; the leader sees why in its answer
	}
}

// chosen takes the file of the snapshot that Raft wants installed.
func (g *Group) chosen(index uint64) *incoming {
	in := g.incoming
	if in == nil || in.content.Metadata.GetIndex() != index {
		panic(fmt.Sprintf("snapshot %d without a file", index))
	}
	g.incoming = nil
	in.decided <- nil
	return in
}

func installName(index, term uint64) string {
	return fmt.Sprintf("%s%016x-%016x", installPrefix, index, term)
}

// install replaces the state by a received snapshot: the writer's part. The file is whole and synced under its final name. Then the log says
// so; from then on a start completes the rest. Then the state is swapped, and only then Raft hears of it.
func (g *Group) install(hard *raftpb.HardState, job *saveJob) error {
	defer job.file.release()
	takeHardState(hard, job.append)
	meta := job.append.Snapshot.Metadata
	g.cfg.FailPoint("group:install:before-mark")
	begin := g.syncs.begin()
	err := g.wal.Mark(*hard, walpb.Snapshot{Index: new(meta.GetIndex()), Term: new(meta.GetTerm()), ConfState: meta.ConfState})
	g.syncs.end(begin, g.diskBusy())
	if err != nil {
		return err
	}
	g.cfg.FailPoint("group:install:after-mark")
	// The applier may wait for the writer, to apply a change of the members that the snapshot has in it.
	g.supersede <- struct{}{}
	defer func() {
		select {
		case <-g.supersede:
		default:
		}
	}()
	done := make(chan error, 1)
	g.work.put(applyJob{done: done, install: func() error { return g.swap(job.file, meta) }})
	select {
	case err = <-done:
	case <-g.failing:
		err = g.failure()
	}
	if err != nil {
		return err
	}
	if len(job.append.Entries) > 0 {
		if err := g.wal.Save(*hard, entryValues(job.append.Entries)); err != nil {
			return err
		}
	}
	if err := g.wal.Release(meta.GetIndex()); err != nil {
		g.log.Warn("old datastore log not removed", "err", err)
	}
	g.answer([]*saveJob{job})
	return nil
}

// swap is the applier's part of install.
func (g *Group) swap(in *incoming, meta *raftpb.SnapshotMetadata) error {
	g.cfg.FailPoint("group:install:before-swap")
	if err := g.sm.InstallVerified(context.Background(), in.path, in.content); err != nil {
		return fmt.Errorf("install the received snapshot: %w", err)
	}
	g.cfg.FailPoint("group:install:after-swap")
	g.appliedUpTo(meta.GetIndex())
	g.membersChanged()
	g.leaveIfRemoved()
	g.log.Info("datastore state replaced by a snapshot of the leader", "index", meta.GetIndex())
	return nil
}

// finishInstall completes at start what install began: a snapshot file under its final name, of which the log says that it takes the place of
// the state. Other files are left over from before that, and are removed.
func (g *Group) finishInstall(ctx context.Context, c *Contents, applied, term uint64) (uint64, uint64, error) {
	entries, err := os.ReadDir(g.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, 0, fmt.Errorf("look for snapshots: %w", err)
	}
	for _, e := range entries {
		var index, its uint64
		if _, err := fmt.Sscanf(e.Name(), installPrefix+"%016x-%016x", &index, &its); err != nil || e.Name() != installName(index, its) {
			continue
		}
		if index <= applied || !marked(c, index, its) {
			continue
		}
		g.log.Info("completing the installation of a datastore snapshot", "index", index)
		path := filepath.Join(g.cfg.Dir, e.Name())
		content, err := g.cfg.VerifySnapshot(ctx, path)
		if err == nil {
			err = g.sm.InstallVerified(ctx, path, content)
		}
		if err != nil {
			return 0, 0, fmt.Errorf("complete the installation of a snapshot: %w", err)
		}
		applied, term = g.sm.Applied()
	}
	return applied, term, removeAll(g.cfg.Dir, installPrefix)
}

func marked(c *Contents, index, term uint64) bool {
	for _, s := range c.Snapshots {
		if s.GetIndex() == index && s.GetTerm() == term {
			return true
		}
	}
	return false
}

// removeAll removes the files in a folder whose names begin with prefix.
func removeAll(dir, prefix string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old snapshots: %w", err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			if err := os.Remove(filepath.Join(dir, e.Name())); err != nil {
				return fmt.Errorf("remove old snapshots: %w", err)
			}
		}
	}
	return nil
}
