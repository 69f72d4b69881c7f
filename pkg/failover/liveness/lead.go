package liveness

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// candidate is a server that might lead.
type candidate struct {
	name                string
	unfit, sound, spare bool
}

// successor returns the server that should take the lead from an unfit leader, or "". All followers choose the same one,
// because a second request would cancel the first handover.
func successor(leader string, servers []candidate) string {
	if !slices.ContainsFunc(servers, func(c candidate) bool { return c.name == leader && c.unfit }) {
		return ""
	}
	chosen := candidate{}
	for _, c := range servers {
		if c.sound && !c.unfit && (chosen.name == "" || (chosen.spare && !c.spare)) {
			chosen = c
		}
	}
	return chosen.name
}

// moveLead asks for the lead, and with it the virtual IP, while this server is the successor. The follower asks, since
// the leader may be too sick to notice. A request can be lost, so it is repeated.
func (f *Fitness) moveLead(ctx context.Context) {
	asking := false
	for range loop.Every(ctx, time.Second) {
		members, standings, leaderID := *f.members.Load(), f.Standings(), f.cfg.Store.LeaderID()
		leader := ""
		var servers []candidate
		var avoided uint64
		for _, name := range slices.Sorted(maps.Keys(members)) {
			if members[name].id == leaderID {
				leader = name
			}
			if f.aside(name) {
				avoided = members[name].id
			}
			node, err := f.cfg.Nodes.Get(name)
			if err == nil {
				s := standings[name]
				servers = append(servers, candidate{name, s.Unfit || unfit.Aside(node), s.Sound, unfit.Spare(node)})
			}
		}
		f.cfg.Store.AvoidLeader(avoided)
		was := asking
		asking = successor(leader, servers) == f.cfg.Node
		if asking {
			f.cfg.Store.RequestLeadership()
		}
		if asking && !was {
			f.cfg.Log.Warn("asking for the leadership", "reason", "the leader is unfit", "leader", leader)
		}
	}
}
