package group

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

const (
	// quickerFactor is how many times a follower must have stored an entry in the time for which the leader is stuck.
	quickerFactor = 4
	// busyElections is for how many election times a write may be stuck on a disk that is busy for a known cause.
	busyElections = 8
)

// Prefer gives the order in which voters are chosen as a leader's successor, and stand for election. Any can still be
// elected, since it may be the only one with the whole log.
func (g *Group) Prefer(order []uint64) {
	g.in.call(func() {
		if !g.silent(silentTicks) { // the followers must agree on their turns in the election that may be coming
			g.order = order
		}
	})
}

// place puts members that have no rank last.
func (g *Group) place(id uint64) int {
	if i := slices.Index(g.order, id); i >= 0 {
		return i
	}
	return len(g.order)
}

// pace is how quickly a follower stores entries, measured with one entry at a time.
type pace struct {
	index, since uint64 // the entry that it lacks, or 0, and the tick at which it first did
	took         uint64 // ticks, for the entry before
	seen         uint64 // the end of the log at the last tick
}

func (g *Group) timeFollowers() {
	if g.role != raft.StateLeader {
		return
	}
	g.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		p := g.paces[id]
		switch {
		case p.index > 0 && pr.Match >= p.index:
			p = pace{took: g.now - p.since}
		case p.index == 0 && pr.Match < g.lastIndex:
			p.index, p.since = g.lastIndex, g.now
		case p.index == 0 && g.lastIndex > p.seen: // it has stored new entries within one tick
			p.took = 0
		}
		p.seen = g.lastIndex
		g.paces[id] = p
	})
}

// storesIn returns how long a follower takes for an entry.
func (g *Group) storesIn(id uint64) time.Duration {
	p := g.paces[id]
	if p.index > 0 {
		p.took = max(p.took, g.now-p.since)
	}
	return time.Duration(p.took) * g.cfg.Tick
}

// keepsUp reports whether a follower would catch up before Raft gives a handover up.
func (g *Group) keepsUp(id uint64) bool { return g.storesIn(id) < g.election()/2 }

// successor returns the best-ranked voter, other than some, that keeps up, or else the one with the most of the log. It
// returns None if no voter follows.
func (g *Group) successor(but ...uint64) uint64 {
	best, place, match := raft.None, 0, uint64(0)
	g.raw.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id == g.self || slices.Contains(but, id) || typ != raft.ProgressTypePeer || !g.reachable(id) || pr.State != tracker.StateReplicate {
			return
		}
		its := len(g.order) + 1
		if g.keepsUp(id) {
			its = g.place(id)
		}
		if best == raft.None || cmp.Or(its-place, cmp.Compare(match, pr.Match)) <= 0 {
			best, place, match = id, its, pr.Match
		}
	})
	return best
}

// handOver begins to hand leadership to the successor. It returns false if this member does not lead or there is none.
func (g *Group) handOver() bool {
	if g.role != raft.StateLeader {
		return false
	}
	to := g.successor()
	if to == raft.None {
		return false
	}
	g.raw.TransferLeader(to)
	return true
}

func (g *Group) diskBusy() bool { return g.cfg.DiskBusy != nil && g.cfg.DiskBusy() }

// watchDisk hands leadership over when a write has been stuck for an election: the others could go on without this disk,
// but a leader that applies nothing refuses new proposals in the end. A successor that is slow too would hand it back.
func (g *Group) watchDisk() {
	stuck := g.syncs.stuck()
	if g.role != raft.StateLeader || g.now < g.handoverAt+uint64(g.cfg.ElectionTicks) || stuck < g.election() {
		return
	}
	to := g.successor()
	if to == raft.None || stuck < quickerFactor*g.storesIn(to) || (stuck < busyElections*g.election() && g.diskBusy()) {
		return
	}
	g.handoverAt = g.now
	g.raw.TransferLeader(to)
	g.log.Warn("datastore log not written for long, leadership is handed over", "stuck", stuck.Round(time.Millisecond))
}
