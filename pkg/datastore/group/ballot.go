package group

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A vote counts only once it is on the voter's disk. Raft gives an election up after one to two election times, so a
// majority that needs a slower disk would never finish one. Raft's clock therefore stands still while a vote is being
// stored. A member knows that of its own vote. A candidate infers it from silence, since a member without a leader that
// is not storing answers or stands itself. An election that is refused, or whose messages are lost, is repeated as
// quickly as ever.

// longestBallot is for how many election times a candidate waits for voters that may also be dead.
const longestBallot = 120

// ballot is this member's part in the present election.
type ballot struct {
	term, vote uint64   // last handed to the writer
	unstored   *saveJob // that has them, until it is on the disk
	answered   bool     // another member has spoken since
	waited     int      // ticks
}

func (b *ballot) storing(job *saveJob) {
	if m := job.append; m.GetTerm() != 0 && (m.GetTerm() != b.term || m.GetVote() != b.vote) {
		*b = ballot{term: m.GetTerm(), vote: m.GetVote(), unstored: job}
	}
}

func (b *ballot) stored(job *saveJob) {
	if job == b.unstored {
		b.unstored = nil
	}
}

// heard ignores what was sent before its sender can have known of the election.
func (b *ballot) heard(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		b.answered = true
	case raftpb.MsgVoteResp:
		b.answered = b.answered || (m.GetReject() && m.GetTerm() == b.term)
	}
}

// takePreVotes removes the answers to other members' pre-votes from what waits for the disk. They promise nothing. Behind
// a slow write they would leave together with this member's own pre-vote, and the two members would split the vote.
func (g *Group) takePreVotes(m *raftpb.Message) (answers []raftpb.Message) {
	m.Responses = slices.DeleteFunc(m.Responses, func(r *raftpb.Message) bool {
		early := r.GetType() == raftpb.MsgPreVoteResp && r.GetTo() != g.self
		if early {
			answers = append(answers, raftpb.Message{})
			proto.Merge(&answers[len(answers)-1], r)
		}
		return early
	})
	return answers
}

// awaitsVotes reports whether Raft's clock should skip this tick.
func (g *Group) awaitsVotes() bool {
	b := &g.ballot
	switch {
	case g.lead != raft.None:
		return false
	case b.unstored != nil:
		return true
	case g.role != raft.StateCandidate || b.answered:
		return false
	}
	b.waited++
	return b.waited <= longestBallot*g.cfg.ElectionTicks
}
