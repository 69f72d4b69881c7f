package failover

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

// Settings are the times after which something is done.
type Settings struct {
	LeaseSilence   time.Duration // no renewal of the node's Lease was seen; the kubelet renews every 10 s
	LANSilence     time.Duration // the machine has not answered on the LAN
	ContactSilence time.Duration // the datastore group has not heard of it
	Blind          time.Duration // when all nodes are silent for so long, the fault is ours

	FenceMargin   time.Duration // beyond the node's promise, before it counts as fenced
	OutLANSilence time.Duration // before it is taken out of service
	OffSilence    time.Duration // in every way, before an agent counts as switched off, and no longer among those that fall silent together
	LongSilence   time.Duration // no renewal of the Lease was seen; longer than atoll takes to start again, as it does on a new address

	BackAfter time.Duration // Ready without a break, before a node comes back into service; doubled for each relapse within an hour
	BackMost  time.Duration
}

// DefaultSettings let pods run elsewhere within 30 s: 14 s until a node is silent, 3 s until upstream has tainted it, 2 s of
// toleration, 1 s for deletion and scheduling, the rest for starting.
func DefaultSettings() Settings {
	return Settings{
		LeaseSilence: 14 * time.Second, LANSilence: 4 * time.Second, ContactSilence: 8 * time.Second, Blind: 12 * time.Second,
		FenceMargin: 6 * time.Second, OutLANSilence: 8 * time.Second, OffSilence: 3 * time.Minute, LongSilence: 3 * time.Minute,
		BackAfter: 10 * time.Second, BackMost: 5 * time.Minute,
	}
}

// Site is what a decision depends on besides the nodes.
type Site struct {
	Leading bool
	Quorum  bool
}

// Node is what has been observed of a node. Durations are measured by this server's own clock.
type Node struct {
	Name     string
	Ready    string        // "True", "False", "Unknown", as in its condition
	ReadyFor time.Duration // Ready has been True for so long, as seen from here
	Out      bool          // out of service, by us
	OutOther bool          // out of service, by somebody else
	Promise  time.Duration // after which it freezes pods that may run elsewhere; 0: it has promised nothing

	Lease        time.Duration // since its Lease was seen renewed
	LAN          time.Duration // since it began not to answer on the LAN; 0: it answers, or was not asked
	Contact      time.Duration // since the datastore group heard of it
	ContactKnown bool
	Relapses     int // times it was taken out of service in the last hour

	// Removed is set for a server that is no longer a member of the datastore, as after `atoll member recover`. The
	// site has already given such a server up, so it needs no promise and does not count towards the limit.
	Removed bool

	Quick   bool // it has made the short promise, and this server's own contact is steady
	Guarded bool // see the function of that name

	health *health // nil unless the node is a server whose fitness is watched
}

// Kind of an action.
type Kind string

// The actions.
const (
	MarkUnknown Kind = "mark as silent"
	TakeOut     Kind = "take out of service"
	Sweep       Kind = "remove the pods of"
	BringBack   Kind = "bring back"

	// These are for a server that answers, but works worse than its peers.
	setAside Kind = "set aside"
	vacate   Kind = "release the volumes of"
	evacuate Kind = "move the pods of"
	restore  Kind = "return to work"
)

// Action is one thing to do.
type Action struct {
	Kind Kind
	Node string
	Why  string
}

// Decision is what to do now.
type Decision struct {
	Actions []Action
	Gone    []string // nodes out of service by us. Known on every server
	Away    []string // nodes that are silent for long and in service: their StatefulSet pods run nowhere else. Known on every server
	Held    string   // why nothing is done about nodes that look dead; empty when nothing is held back
	// Unrouted are silent nodes that keep their pods because too many are silent. Those pods still leave their Services.
	Unrouted []string
}

// missedContact is when a server of the group that is well would have been heard again, several times.
const missedContact = 2 * time.Second

// Decide says what to do. It does nothing without leadership and a majority, nothing when its own view may be stale, and nothing
// against more than a minority of the nodes at once. Those that are out of service already do not count, nor those that are switched off: a server
// that is away for a day, or tills at night, must not keep the pods of the next one that dies.
func (s Settings) Decide(site Site, nodes []Node) (d Decision) {
	nodes = slices.SortedFunc(slices.Values(nodes), func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	heard := slices.ContainsFunc(nodes, func(n Node) bool { return n.Lease < s.Blind })
	for _, n := range nodes {
		if heard && n.Lease >= s.LongSilence && n.Ready != "True" && !n.Out && !n.OutOther {
			d.Away = append(d.Away, n.Name)
		}
		if n.Out {
			d.Gone = append(d.Gone, n.Name)
		}
	}
	if !site.Leading {
		return d
	}
	var silent, gone []string
	inService := 0
	for _, n := range nodes {
		if n.Removed {
			continue
		}
		if s.silent(n) {
			silent = append(silent, n.Name)
		}
		if n.Out {
			continue
		}
		if s.off(n) {
			continue
		}
		inService++
		if s.silent(n) || s.missing(n) {
			gone = append(gone, n.Name)
		}
	}
	switch most := max(0, inService-1) / 2; {
	case !site.Quorum:
		d.Held = held(silent, "the datastore has no majority")
		return d
	case !heard:
		d.Held = held(silent, "no node at all is heard here, so the fault may be this server's")
		return d
	case len(gone) > most:
		d.Held = held(silent, fmt.Sprintf("that would be %d of %d nodes, and more than %d are never given up at once", len(gone), inService, most))
		for _, n := range nodes {
			if n.Ready != "Unknown" && slices.Contains(silent, n.Name) {
				d.Unrouted = append(d.Unrouted, n.Name)
			}
		}
		silent = nil
	}
	for _, n := range nodes {
		if a, ok := s.about(n, slices.Contains(silent, n.Name) || n.Removed && s.silent(n)); ok {
			d.Actions = append(d.Actions, a)
		}
	}
	// Each write changes the Node's version, so a round has at most one action for a node.
	for _, a := range s.aboutUnfit(nodes) {
		if !slices.ContainsFunc(d.Actions, func(other Action) bool { return other.Node == a.Node }) {
			d.Actions = append(d.Actions, a)
		}
	}
	return d
}

func held(silent []string, why string) string {
	if len(silent) == 0 {
		return ""
	}
	return fmt.Sprintf("nothing is done about silent nodes (%s): %s", strings.Join(silent, ", "), why)
}

// about decides on one node; lost is whether it is silent and may be given up.
func (s Settings) about(n Node, lost bool) (Action, bool) {
	switch {
	// Before the Node is marked: a marked one may be deleted at any moment, and its pods would then stay for a minute.
	case lost && n.Removed && !n.Out && !n.OutOther:
		return Action{TakeOut, n.Name, "it is silent, and no longer a member of the datastore"}, true
	case lost && n.Ready != "Unknown" && (!n.Quick || n.Out || n.OutOther || !s.fenced(n)): // a quick TakeOut also marks
		return Action{MarkUnknown, n.Name, fmt.Sprintf("its lease was not renewed for %s, and the machine does not answer on the LAN for %s", round(n.Lease), round(n.LAN))}, true
	case lost && !n.Out && !n.OutOther && s.fenced(n):
		return Action{TakeOut, n.Name, fmt.Sprintf("silent for %s; it freezes what may run elsewhere after %s", round(n.Contact), n.Promise)}, true
	case lost && n.Out:
		return Action{Sweep, n.Name, "out of service"}, true
	case n.Out && s.back(n):
		return Action{BringBack, n.Name, fmt.Sprintf("ready for %s", round(n.ReadyFor))}, true
	}
	return Action{}, false
}

// silent means that nobody hears of the node in any way.
func (s Settings) silent(n Node) bool {
	// A node that has frozen its pods must lose them, even if it renews its Lease through a third server.
	return s.fenced(n) || silentQuickly(n) || n.Lease >= s.LeaseSilence && n.LAN >= s.LANSilence && (!n.ContactKnown || n.Contact >= s.ContactSilence)
}

// off means that an agent has been silent for so long that its silence has nothing to do with one that begins now. Servers are taken out of service
// before; agents never are.
func (s Settings) off(n Node) bool {
	return !n.ContactKnown && s.silent(n) && min(n.Lease, n.LAN) >= s.OffSilence
}

// missing means that a node may be about to be silent: those that die together renewed their leases at different times.
func (s Settings) missing(n Node) bool {
	return n.LAN > 0 && (!n.ContactKnown || n.Contact >= missedContact)
}

// fenced means that what may run elsewhere does not run on the node, whether the machine is dead or only cut off.
func (s Settings) fenced(n Node) bool {
	return n.Promise > 0 && n.ContactKnown && n.Contact >= s.fencedAfter(n) && (silentQuickly(n) || n.LAN >= s.OutLANSilence)
}

// nextDecision is a tick, or the end of a silent node's fence if the next round would overrun it.
func (s Settings) nextDecision(nodes []Node) time.Duration {
	const slack = 20 * time.Millisecond // a round that ends just too early costs another
	var due []time.Duration
	for _, n := range nodes {
		if left := s.fencedAfter(n) - n.Contact; left > 0 && left < tick*3/2 && n.Promise > 0 && n.ContactKnown {
			due = append(due, left+slack)
		}
	}
	if len(due) == 0 {
		return tick
	}
	return slices.Min(due)
}

func (s Settings) back(n Node) bool {
	after := retry.Exact(s.BackAfter, max(s.BackAfter, s.BackMost), n.Relapses-1) // the first time is no relapse
	return n.Ready == "True" && n.ReadyFor >= after && n.Lease < s.Blind && n.LAN == 0
}

func round(d time.Duration) time.Duration { return d.Round(time.Second) }
