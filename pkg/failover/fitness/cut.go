package fitness

import (
	"slices"
	"time"
)

// cutBetween reports whether two servers get no answers from each other, while both exchange answers with all others.
// Each end lacks the other's view, so one of the two views suffices.
func (v views) cutBetween(a, b string, servers []Server) bool {
	lost := func(r Record) time.Duration { return r.Recent.missed() + r.Recent.Excused }
	between, elsewhere, ends := recentWindow, time.Duration(0), 0
	for _, observer := range servers {
		records, fresh := v[observer.Name]
		isEnd := observer.Name == a || observer.Name == b
		if !fresh && !isEnd {
			return false
		}
		for subject, r := range records {
			switch {
			case !isEnd || (subject != a && subject != b):
				elsewhere = max(elsewhere, lost(r))
			case !r.Failing:
				return false
			default:
				between = min(between, lost(r))
				ends++
			}
		}
	}
	return ends > 0 && between >= recentLimit && between >= lateFactor*elsewhere
}

// loserOfCut finds two servers that are cut off from each other, and returns the one that must give up its work.
// Neither is worse than the other, but the pods of one cannot reach a database on the other.
func (v views) loserOfCut(servers []Server, statefulPods func(server string) int) (loser string, trouble Trouble) {
	for i, a := range servers {
		j := slices.IndexFunc(servers[i+1:], func(b Server) bool { return v.cutBetween(a.Name, b.Name, servers) })
		if j < 0 {
			continue
		}
		b := servers[i+1+j]
		switch {
		case a.Aside || b.Aside:
			a, b = firstIf(a.Aside, a, b)
		case a.Leads || b.Leads: // the follower lacks the datastore too
			a, b = firstIf(b.Leads, a, b)
		case a.Spare != b.Spare:
			a, b = firstIf(a.Spare, a, b)
		default:
			a, b = firstIf(statefulPods(a.Name) < statefulPods(b.Name), a, b)
		}
		return a.Name, Trouble{Cause: "it cannot reach " + b.Name, Remedy: "check the switch, and any firewall between the servers"}
	}
	return "", Trouble{}
}

// firstIf returns a and b in that order if keep is set, and otherwise swaps them.
func firstIf(keep bool, a, b Server) (Server, Server) {
	if keep {
		return a, b
	}
	return b, a
}
