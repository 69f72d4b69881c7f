package failover

import "time"

// The times of quick failover. DESIGN.md says why they are safe.
const (
	quickFreezeAfter  = 4 * time.Second
	quickContactEvery = time.Second
	quickMargin       = 1500 * time.Millisecond
	quickSuspicion    = time.Second             // of silence in Raft, before the LAN is probed
	quickLANSilence   = 2500 * time.Millisecond // four rounds of three probes
	// steadyAfter outlasts the seconds in which a restarted switch has opened only some of its ports.
	steadyAfter = time.Minute
)

func (f *Fence) quick() bool { return f.cfg.Quick != nil && f.cfg.Quick() }

// Steady reports whether the site wants quick failover, and this node has had a minute of unbroken contact.
func (f *Fence) Steady() bool {
	s := f.snapshot()
	return f.quick() && !s.since.IsZero() && time.Since(s.since) >= steadyAfter && time.Since(s.last) < quickFreezeAfter
}

// silentQuickly needs no Lease, since Raft hears a server ten times a second.
func silentQuickly(n Node) bool {
	return n.Quick && n.ContactKnown && n.Contact >= n.Promise+quickMargin && n.LAN >= quickLANSilence
}

// fencedAfter is the silence after which a node that has promised is taken to have frozen its pods.
func (s Settings) fencedAfter(n Node) time.Duration {
	switch {
	case n.Quick && n.Guarded:
		return n.Promise + quickMargin
	case !n.Quick && n.Promise == quickFreezeAfter:
		return FreezeAfter + s.FenceMargin
	}
	return n.Promise + s.FenceMargin
}
