package group

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// RequestLeadership asks the leader to hand over to this member, and does not wait. The request may be lost, and a
// leader of the first release ignores it.
func (g *Group) RequestLeadership() {
	g.onLoop(func() {
		if g.role == raft.StateFollower {
			g.raw.TransferLeader(g.self)
		}
	})
}

// grantLeadership hands over only to a voter that follows the log, because writes wait for the length of a handover.
func (g *Group) grantLeadership(to uint64) {
	if g.role != raft.StateLeader {
		return
	}
	follows := false
	g.raw.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id == to {
			follows = typ == raft.ProgressTypePeer && pr.State == tracker.StateReplicate && (pr.Match >= g.raw.BasicStatus().GetCommit() || g.keepsUp(id))
		}
	})
	if follows && g.reachable(to) {
		g.raw.TransferLeader(to)
	}
}
