package group

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
)

// When a leader falls silent, writes wait for the next one. Raft lets each follower wait for one to two election times, by chance, so that not all
// stand at once: at worst two seconds, and more when two stand together after all. Here the followers stand one after the other, in the order
// of Prefer: the first as soon as the others may vote for somebody else, which is one election time after they heard the leader last. The
// next ones come a little later each, for a first one that is silent too. Standing early is never wrong: PreVote asks the others first, who refuse
// as long as they hear the leader, and Raft's own clock goes on beside it.
const (
	// standGap is how many ticks one follower stands after the other: time for a vote on a slow disk.
	standGap = 4
	// silentTicks is after how many ticks without a word a leader gets no more proposals, which would be lost with it. They wait for it, or for the
	// next one.
	silentTicks = 3
	// answerTicks is for how many ticks what was sent to a former leader is waited for once its successor has committed something.
	answerTicks = 2
)

// heardLeader is told of every message.
func (g *Group) heardLeader(from uint64) {
	if from == g.lead {
		g.leadAt = g.now
	}
}

// silent tells whether this member follows a leader that it has not heard of for some ticks.
func (g *Group) silent(ticks uint64) bool {
	return g.role == raft.StateFollower && g.lead != raft.None && g.lead != g.self && g.now-g.leadAt >= ticks
}

// stand lets this member stand for election when it is its turn.
func (g *Group) stand() {
	first := uint64(g.cfg.ElectionTicks) + 1 // the others' clocks tick at other moments
	if !g.silent(first) {
		return
	}
	rank, votes := uint64(0), false
	for _, id := range g.sm.ConfState().Voters {
		votes = votes || id == g.self
		if cmp.Or(g.place(id)-g.place(g.self), cmp.Compare(id, g.self)) < 0 && id != g.lead {
			rank++
		}
	}
	if votes && g.now-g.leadAt == first+rank*standGap {
		_ = g.raw.Campaign()
	}
}

// standAtStart spares members that start together, as after a power cut, to wait an election time for a leader that there is not. They take turns until
// one has been let stand, which raises the term; where there is a leader, PreVote refuses them.
func (g *Group) standAtStart() {
	if g.now >= 2*uint64(g.cfg.ElectionTicks) || g.lead != raft.None || g.hard.GetTerm() != g.firstTerm {
		return
	}
	voters := slices.Sorted(slices.Values(g.sm.ConfState().Voters))
	if len(voters) > 1 && voters[(g.now-1)%uint64(len(voters))] == g.self {
		_ = g.raw.Campaign()
	}
}

// settleFormer is told that this member has applied an entry of a term. Whatever of earlier terms is in the log has been applied by then. What is
// not was lost with its leader, or is on its way yet; nobody should wait for that as long as for a slow answer.
func (g *Group) settleFormer(term uint64) {
	if term > g.formerBelow {
		g.formerBelow = term
		g.pending.hurry(term, time.Now().Add(answerTicks*g.cfg.Tick))
	}
}
