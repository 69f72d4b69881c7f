package group

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// applyJob is work for the applier: committed entries, or a snapshot.
type applyJob struct {
	entries   []*raftpb.Entry
	responses []*raftpb.Message
	install   func() error
	done      chan error // of install
}

// A batch for the state machine is at most so large, so that its first answers do not wait for its last.
const (
	maxBatch      = 512
	maxBatchBytes = 2 << 20
)

// applying is what the applier has gathered.
type applying struct {
	commands  []state.Command
	proposals []*proposal // of the commands; nil where nobody waits
	bytes     int
	responses []*raftpb.Message // for Raft, once the commands are applied
	skip      bool              // until a snapshot is installed, which has it all, or the group ends
}

// apply is the applier's goroutine, the only one that changes the state machine.
func (g *Group) apply(done <-chan struct{}) {
	var jobs []applyJob
	var a applying
	for {
		jobs = g.work.take(done, jobs)
		if jobs == nil {
			return
		}
		for i := range jobs {
			if err := g.applyOne(&a, &jobs[i]); err != nil {
				g.fail(err)
			}
		}
		if g.failure() != nil {
			continue
		}
		if err := g.applyBatch(&a); err != nil {
			g.fail(err)
		}
	}
}

// applyOne takes one job in; commands are applied together with those of the next job as far as a batch goes.
func (g *Group) applyOne(a *applying, job *applyJob) error {
	if err := g.failure(); err != nil {
		if job.done != nil {
			job.done <- err
		}
		return nil
	}
	if job.install != nil {
		err := g.applyBatch(a)
		if err == nil {
			err = job.install()
		}
		a.skip = false
		job.done <- err
		return err
	}
	var err error
	for i := range job.entries {
		e := job.entries[i]
		if a.skip {
			break
		}
		if e.GetType() != raftpb.EntryNormal {
			if err = g.applyBatch(a); err != nil {
				return err
			}
			if a.skip, err = g.applyChange(e); err != nil {
				return err
			}
			continue
		}
		if err = a.add(e); err != nil {
			return err
		}
		if len(a.commands) >= maxBatch || a.bytes >= maxBatchBytes {
			if err = g.applyBatch(a); err != nil {
				return err
			}
		}
	}
	a.responses = append(a.responses, job.responses...)
	return nil
}

// add decodes an entry.
func (a *applying) add(e *raftpb.Entry) error {
	c := state.Command{Index: e.GetIndex(), Term: e.GetTerm()}
	if len(e.Data) > 0 {
		c.Request = new(pb.InternalRaftRequest)
		if err := proto.Unmarshal(e.Data, c.Request); err != nil {
			return fmt.Errorf("decode entry %d of the log: %w", e.GetIndex(), err)
		}
	}
	a.commands = append(a.commands, c)
	a.bytes += len(e.Data)
	return nil
}

// applyBatch applies what was gathered and answers those who wait.
func (g *Group) applyBatch(a *applying) error {
	if len(a.commands) > 0 {
		a.proposals = g.pending.take(a.commands, a.proposals[:0])
		results, err := g.sm.Apply(a.commands)
		if err != nil {
			return fmt.Errorf("apply entries %d to %d: %w", a.commands[0].Index, a.commands[len(a.commands)-1].Index, err)
		}
		last := a.commands[len(a.commands)-1].Index
		g.appliedUpTo(last)
		for i, p := range a.proposals {
			if p != nil {
				p.finish(outcome{result: results[i]})
			}
		}
		clear(a.commands)
		clear(a.proposals)
		a.commands, a.bytes = a.commands[:0], 0
	}
	if len(a.responses) > 0 {
		g.in.doneApplying(a.responses)
		clear(a.responses)
		a.responses = a.responses[:0]
	}
	return nil
}

// appliedUpTo lets reads go on that waited for an index.
func (g *Group) appliedUpTo(index uint64) {
	if index > g.applied.Load() {
		g.applied.Store(index)
	}
	g.reads.applied(index)
}
