package group

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// saveJob is something to write to the log: what Raft wants to be stored, a mark, or the commit index by itself.
type saveJob struct {
	append *raftpb.Message // MsgStorageAppend
	file   *incoming       // of the snapshot in it
	mark   *walpb.Snapshot
	commit uint64
	done   chan error // of a mark or commit; takes one
}

// ofRaft tells whether the job is what Raft wants to be stored, but for snapshots.
func (j *saveJob) ofRaft() bool { return j.mark == nil && j.commit == 0 && j.append.Snapshot == nil }

// write is the writer's goroutine, the only one that touches the log. What queues up during one sync is written with the next. hard is
// what was last to be stored; the commit index is stored with whatever is written next.
func (g *Group) write(hard raftpb.HardState, done <-chan struct{}) {
	var jobs, run []*saveJob
	for {
		jobs = g.writes.take(done, jobs)
		if jobs == nil {
			break
		}
		if err := g.failure(); err != nil {
			continue // nothing that was not written may be acknowledged
		}
		run = run[:0]
		for i, job := range jobs {
			if job.ofRaft() {
				run = append(run, job)
				if i < len(jobs)-1 {
					continue
				}
			}
			if err := g.save(&hard, run); err != nil {
				g.fail(err)
				break
			}
			run = run[:0]
			var err error
			switch {
			case job.mark != nil:
				job.done <- g.mark(hard, *job.mark)
				err = g.failure() // of the mark alone: a release that fails harms nothing
			case job.commit > 0:
				if hard.Commit = new(max(hard.GetCommit(), job.commit)); hard.GetCommit() > 0 {
					err = g.wal.Save(hard, nil)
				}
				job.done <- err
			case job.append.Snapshot != nil:
				err = g.install(&hard, job)
			}
			if err != nil {
				g.fail(err)
				break
			}
		}
	}
	if g.failure() == nil {
		// The commit index would otherwise be that of the last write.
		if err := g.wal.Save(hard, nil); err != nil {
			g.fail(err)
		}
	}
}

// save stores a run of jobs with one sync, then lets their answers go.
func (g *Group) save(hard *raftpb.HardState, run []*saveJob) error {
	if len(run) == 0 {
		return nil
	}
	before := *hard
	var entries []*raftpb.Entry
	for i, job := range run {
		takeHardState(hard, job.append)
		if i == 0 {
			entries = job.append.Entries
		} else if len(job.append.Entries) > 0 {
			entries = append(slices.Clip(entries), job.append.Entries...)
		}
	}
	// The commit index alone is not worth a write: Raft learns it again, and it is stored with the next entries.
	if raft.MustSync(hard, &before, len(entries)) {
		begin := g.syncs.begin()
		g.cfg.FailPoint("group:log:save:before")
		err := g.wal.Save(*hard, entryValues(entries))
		g.syncs.end(begin, g.diskBusy())
		if err != nil {
			return err
		}
		g.cfg.FailPoint("group:log:save:after")
	}
	g.answer(run)
	return nil
}

// answer sends what other members wait for, and hands the jobs back to the loop.
func (g *Group) answer(run []*saveJob) {
	var out []raftpb.Message
	for _, job := range run {
		for _, m := range job.append.Responses {
			if m.GetTo() != g.self {
				out = append(out, *m)
			}
		}
	}
	if len(out) > 0 {
		g.cfg.Transport.Send(out)
	}
	g.in.done(run)
}

func takeHardState(hard *raftpb.HardState, m *raftpb.Message) {
	if m.GetTerm() != 0 || m.GetVote() != 0 || m.GetCommit() != 0 {
		*hard = raftpb.HardState{Term: new(m.GetTerm()), Vote: new(m.GetVote()), Commit: new(m.GetCommit())}
	}
}

// mark records that a restart may begin at a snapshot, and releases the log before it.
func (g *Group) mark(hard raftpb.HardState, snap walpb.Snapshot) error {
	g.cfg.FailPoint("group:release:before-mark")
	if err := g.wal.Mark(hard, snap); err != nil {
		g.fail(err)
		return err
	}
	g.cfg.FailPoint("group:release:after-mark")
	err := g.wal.Release(snap.GetIndex())
	g.cfg.FailPoint("group:release:after")
	return err
}

// syncTimes measures writes of the log.
type syncTimes struct {
	mu    sync.Mutex
	last  [1024]time.Duration
	count int
	since time.Time // of the write under way
}

func (s *syncTimes) begin() time.Time {
	now := time.Now()
	s.mu.Lock()
	s.since = now
	s.mu.Unlock()
	return now
}

// end leaves out an excused write, which would speak against the disk long after its cause is gone.
func (s *syncTimes) end(begin time.Time, excused bool) {
	took := time.Since(begin)
	s.mu.Lock()
	if !excused {
		s.last[s.count%len(s.last)] = took
		s.count++
	}
	s.since = time.Time{}
	s.mu.Unlock()
}

// stuck is how long the present write has been under way.
func (s *syncTimes) stuck() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since.IsZero() {
		return 0
	}
	return time.Since(s.since)
}

func (s *syncTimes) percentiles() (p50, p99 time.Duration, of int) {
	s.mu.Lock()
	all := slices.Clone(s.last[:min(s.count, len(s.last))])
	s.mu.Unlock()
	if len(all) == 0 {
		return 0, 0, 0
	}
	slices.Sort(all)
	return all[len(all)/2], all[len(all)*99/100], len(all)
}
