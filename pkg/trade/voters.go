package trade

import (
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// safeVoters is the fewest voters that keep a quorum after the loss of one.
const safeVoters = 3

func (f Facts) voters() (all, down []string) {
	for _, s := range f.Servers {
		if s.Learner {
			continue
		}
		if all = append(all, s.Name); !s.Working {
			down = append(down, s.Name)
		}
	}
	return all, down
}

// lacksVoters reports whether learners make the site look more redundant than it is.
func (f Facts) lacksVoters() bool {
	voters, _ := f.voters()
	intended := len(f.Servers) < safeVoters && len(f.Servers) == f.ExpectedServers
	return len(voters) < min(safeVoters, len(f.Servers)) && !intended
}

func (f Facts) voterReasons() []reason {
	if f.NoQuorum || !f.lacksVoters() {
		return nil
	}
	voters, _ := f.voters()
	r := status.TradeReason{
		Cause: status.TooFewVoters, Names: voters,
		Text:   onlyVote(voters) + ", so the site would not survive the loss of " + prose.Pick(len(voters), "that server", "either"),
		Remedy: "keep three servers running on this version of atoll: they all vote once they have caught up; see `sudo atoll member list`",
	}
	if len(f.Servers) < safeVoters {
		r.Remedy = "add a third server with the token that `sudo atoll token site` prints; if two are intended, set spec.trade.servers to 2"
	}
	return []reason{{TradeReason: r}}
}

func onlyVote(voters []string) string {
	return "only " + prose.List(voters) + prose.Pick(len(voters), " votes", " vote")
}
