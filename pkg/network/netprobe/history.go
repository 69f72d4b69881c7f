package netprobe

import "github.com/atollhq/atoll/pkg/network/podprobe"

// These count rounds in a row. A failed round and its pause take at least three seconds.
const (
	showAfter = 2
	// failAfter outlasts the node's own repairs, and comes before a site would take a release back.
	failAfter    = 4
	recoverAfter = 3
)

// history turns single rounds into a state that does not flap.
type history struct {
	failures, passes int
	last             podprobe.Fault // of the last round
	fault            podprobe.Fault // on which the site acts
}

func (h history) after(round podprobe.Fault) history {
	h.last = round
	if round.Failing() {
		h.failures, h.passes = h.failures+1, 0
	} else {
		h.failures, h.passes = 0, h.passes+1
	}
	if h.failures >= failAfter || h.passes >= recoverAfter {
		h.fault = round
	}
	return h
}

// shown is the fault that the node's own status reports.
func (h history) shown() podprobe.Fault {
	if h.failures >= showAfter {
		return h.last
	}
	return h.fault
}

// passing is not the opposite of failing: a node that is starting or in doubt is neither.
func (h history) passing() bool { return h.passes >= recoverAfter }
