package trade

import (
	"slices"

	"github.com/atollhq/atoll/pkg/status"
)

// Sickness is what ails a server that is not simply down. The zero value means that nothing does.
type Sickness struct {
	Cause, Remedy string
	// Aside is set if the server has given up the lead and its share of traffic, and Moved if also its pods.
	Aside, Moved bool
	// Held says why its pods stay although they should move.
	Held string
	// Silent is set once Kubernetes has stopped hearing from the server, which then also counts as down.
	Silent bool
	// Recovering is set while the server is sound again, and waits for its return.
	Recovering bool
}

// Describe returns the text and the remedy for a server.
func (s Sickness) Describe(server string) (text, remedy string) {
	text, remedy = server+" is set aside: "+s.Cause, "on "+server+": "+s.Remedy
	switch {
	case !s.Aside:
		text = server + " is unwell: " + s.Cause
	case s.Recovering:
		text = server + " passes its checks for now, and stays set aside for a while; the cause was: " + s.Cause
		remedy = "wait; if this recurs, " + remedy
	case s.Moved:
		text += "; its pods move to other nodes"
	case s.Held != "":
		text += "; its pods stay, because " + s.Held
	default:
		text += "; its pods stay while they work"
	}
	return text, remedy
}

func (f Facts) sicknessReasons() (out []reason) {
	for _, s := range f.Servers {
		if s.Sickness.Cause == "" {
			continue
		}
		r := status.TradeReason{Cause: status.ServerUnfit, Names: []string{s.Name}}
		r.Text, r.Remedy = s.Sickness.Describe(s.Name)
		// The usual remedies end in a restart or a replacement, which would now cost the site its quorum.
		lost := slices.IndexFunc(f.Servers, func(other Server) bool { return other.Name != s.Name && !other.Working && !other.Learner })
		if lost >= 0 && s.Working {
			r.Remedy = "first bring " + f.Servers[lost].Name + " back, and keep " + s.Name + " running until then; after that, " + r.Remedy
		}
		out = append(out, reason{TradeReason: r})
	}
	return out
}
