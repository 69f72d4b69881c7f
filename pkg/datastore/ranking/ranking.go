// Package ranking says which voter of the datastore should lead, and when the lead moves there.
//
// Rank orders the voters by their flaws. A Hysteresis turns a series of rankings into requests for the lead. Neither
// does I/O or reads a clock. The section "Leadership" of ../DESIGN.md says why the lead comes to rest.
package ranking

import (
	"cmp"
	"slices"
	"time"
)

// Server is what is known of one voter. The zero value has no flaw.
type Server struct {
	ID   uint64
	Name string
	Statement

	Sick       bool // unfit, or set aside
	Overloaded bool // unfit for want of CPU, while it leads or just afterwards
	NoPods     bool // its pod network fails
	Lacks      int  // networks whose virtual IPs it could not hold
	Tainted    bool // by its owner, to keep work off it

	// These keep a server from taking the lead, but are no reason to take the lead from it.
	Doubtful bool // it does not answer, or not as well as its peers
	Cordoned bool // it may be about to reboot or retire, so it steps in only for an urgent reason

	held flaws // by a Hysteresis
}

// Statement is what only a server itself knows. It crosses releases: add fields, and never change what one means.
type Statement struct {
	Away    bool `json:"away,omitempty"`    // it starts or stops
	Stalled bool `json:"stalled,omitempty"` // its API is not ready
	// Sync is the 99th percentile of the log's flushes, and RoundTrip the time to reach a majority. Zero is unknown.
	Sync      time.Duration `json:"sync,omitempty"`
	RoundTrip time.Duration `json:"roundTrip,omitempty"`
	// Relieved is the leader's predecessor, if that was Overloaded. It may have lost the lead before it knew.
	Relieved uint64 `json:"relieved,omitempty"`
}

// Flaw is a reason for another server to lead. A lower one is graver, and outweighs all that follow.
type Flaw int

// The flaws. A stalled API comes late, because the tills need none.
const (
	Sick Flaw = iota
	Overloaded
	NoPods
	SlowLink
	LacksNetwork
	Stalled
	Tainted
	SlowDisk
	None
)

var rules = [None]struct {
	text     string
	patience time.Duration // for which the leader must be outranked
	urgent   bool          // a cordoned server steps in
	ofLoad   bool          // the work of leading can cause it
}{
	Sick:       {text: "the leader is unfit", urgent: true}, // package fitness has waited already
	Overloaded: {text: "the leader's CPU is starved", urgent: true, ofLoad: true},
	// Servers learn of a fault that they share some seconds apart, and a cable takes as long to be replugged.
	NoPods:       {text: "the leader's pod network fails", patience: 4 * time.Second},
	SlowLink:     {text: "the leader's link is slow", patience: 4 * time.Second, urgent: true},
	LacksNetwork: {text: "the leader lacks a network", patience: 4 * time.Second},
	// A move breaks long-lived connections, and after a power cut the APIs become ready within seconds of each other.
	Stalled:  {text: "the leader's API is not ready", patience: 8 * time.Second, urgent: true, ofLoad: true},
	Tainted:  {text: "the leader is tainted", patience: 4 * time.Second},
	SlowDisk: {text: "the leader's disk is slow", patience: 5 * time.Minute, ofLoad: true},
}

func (f Flaw) String() string {
	if f == None {
		return "none"
	}
	return rules[f].text
}

const (
	// FineRoundTrip is far beyond a working LAN. More makes each request of the site wait noticeably.
	FineRoundTrip = 100 * time.Millisecond
	// fineSync is good enough to lead, however quick the others are.
	fineSync = 50 * time.Millisecond
	// muchSlower is how many times as long as another server's a slow disk or link takes.
	muchSlower = 5
)

// flaws has the degree of each flaw.
type flaws [None]int

// Place is a server in a ranking.
type Place struct {
	Server
	flaws flaws
}

func (s Server) available() bool { return !s.Doubtful && !s.Away && !s.Sick }

// Rank returns the servers, the best leader first. Equals are in the order of their IDs, so that all voters agree.
func Rank(servers []Server) []Place {
	places := make([]Place, len(servers))
	for i, s := range servers {
		f := flaws{
			Sick: count(s.Sick), Overloaded: count(s.Overloaded), LacksNetwork: s.Lacks, Tainted: count(s.Tainted),
			NoPods:  count(s.NoPods && !s.Overloaded), // a starved CPU fails the probe too
			Stalled: count(s.Stalled || s.Away),
			SlowLink: count(slices.ContainsFunc(servers, func(o Server) bool {
				return o.available() && slower(s.RoundTrip, o.RoundTrip, FineRoundTrip)
			})),
		}
		for flaw, degree := range s.held {
			f[flaw] = max(f[flaw], degree)
		}
		places[i] = Place{s, f}
	}
	// A disk is compared only with those of servers that could lead as well.
	for i, p := range places {
		if slices.ContainsFunc(places, func(o Place) bool {
			return o.available() && slices.Equal(o.flaws[:SlowDisk], p.flaws[:SlowDisk]) && slower(p.Sync, o.Sync, fineSync)
		}) {
			places[i].flaws[SlowDisk] = 1
		}
	}
	slices.SortFunc(places, func(a, b Place) int {
		return cmp.Or(
			count(!a.available())-count(!b.available()), slices.Compare(a.flaws[:Stalled], b.flaws[:Stalled]),
			count(a.Cordoned)-count(b.Cordoned), slices.Compare(a.flaws[:], b.flaws[:]), cmp.Compare(a.ID, b.ID))
	})
	return places
}

func slower(own, other, fine time.Duration) bool {
	return other > 0 && own > fine && own > muchSlower*other
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// outranks returns the flaw for which p should take the lead from leader, or None.
func (p Place) outranks(leader Place) Flaw {
	for flaw := range None {
		switch own, its := p.flaws[flaw], leader.flaws[flaw]; {
		case own == its:
		case own > its, !p.available(), p.Cordoned && !rules[flaw].urgent, flaw == SlowDisk && p.Sync == 0:
			return None
		default:
			return flaw
		}
	}
	return None
}
