package failover

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// observer remembers when it last heard of each node, by the monotonic clock. Wall clocks of other machines play no part.
type observer struct {
	settings Settings
	now      time.Time
	steady   bool // see Config.Steady
	nodes    map[string]*seen
}

type seen struct {
	leaseVersion string
	leaseAt      time.Time
	silentOnLAN  time.Time // zero: answers
	contact      time.Duration
	contactKnown bool
	readySince   time.Time // zero: not ready
	outs         []time.Time
	aside        asideHistory
}

func newObserver(s Settings) *observer { return &observer{settings: s, nodes: map[string]*seen{}} }

// begin starts a round. When the last one is long ago, this process was stopped: events have queued up that it has not seen, so it
// begins to count anew.
func (o *observer) begin(now time.Time, nodes []*corev1.Node) {
	asleep := !o.now.IsZero() && now.Sub(o.now) > paused
	o.now = now
	present := map[string]bool{}
	for _, n := range nodes {
		present[n.Name] = true
		s := o.nodes[n.Name]
		if s == nil {
			s = &seen{leaseAt: now}
			o.nodes[n.Name] = s
		}
		if asleep {
			s.leaseAt, s.silentOnLAN, s.readySince = now, time.Time{}, time.Time{}
		}
		s.contactKnown = false
		if readiness(n) != "True" {
			s.readySince = time.Time{}
		} else if s.readySince.IsZero() {
			s.readySince = now
		}
		s.outs = slices.DeleteFunc(s.outs, func(t time.Time) bool { return now.Sub(t) > relapseSpan })
	}
	for name := range o.nodes {
		if !present[name] {
			delete(o.nodes, name)
		}
	}
}

// lease notes the version of a node's Lease: a new one is a sign of life.
func (o *observer) lease(node, version string) {
	if s := o.nodes[node]; s != nil && s.leaseVersion != version {
		s.leaseVersion, s.leaseAt = version, o.now
	}
}

func (o *observer) contact(node string, ago time.Duration) {
	if s := o.nodes[node]; s != nil {
		s.contact, s.contactKnown = ago, true
	}
}

// suspect tells whether a node should be asked on the LAN.
func (o *observer) suspect(n *corev1.Node) bool {
	s := o.nodes[n.Name]
	return s != nil && (!s.silentOnLAN.IsZero() || // until it answers
		o.now.Sub(s.leaseAt) > o.settings.LeaseSilence-o.settings.LANSilence || (s.contactKnown && s.contact >= missedContact) ||
		o.quick(n) && s.contactKnown && s.contact >= quickSuspicion)
}

func (o *observer) quick(n *corev1.Node) bool {
	return o.steady && n.Annotations[PromiseAnnotation] == quickFreezeAfter.String()
}

// silentFor is how long no renewal of a node's Lease was seen.
func (o *observer) silentFor(n *corev1.Node) time.Duration { return o.now.Sub(o.nodes[n.Name].leaseAt) }

// answered notes whether a node answered on the LAN.
func (o *observer) answered(node string, yes bool, now time.Time) {
	s := o.nodes[node]
	switch {
	case s == nil:
	case yes:
		s.silentOnLAN = time.Time{}
	case s.silentOnLAN.IsZero():
		s.silentOnLAN = now
	}
}

func (o *observer) tookOut(node string, now time.Time) {
	if s := o.nodes[node]; s != nil {
		s.outs = append(s.outs, now)
	}
}

// view is what Decide looks at.
func (o *observer) view(nodes []*corev1.Node) []Node {
	var out []Node
	for _, n := range nodes {
		s := o.nodes[n.Name]
		v := Node{Name: n.Name, Ready: readiness(n), Lease: o.now.Sub(s.leaseAt), Contact: s.contact, ContactKnown: s.contactKnown, Relapses: len(s.outs)}
		if !s.silentOnLAN.IsZero() {
			v.LAN = max(o.now.Sub(s.silentOnLAN), 1)
		}
		if !s.readySince.IsZero() {
			v.ReadyFor = o.now.Sub(s.readySince)
		}
		for _, t := range n.Spec.Taints {
			v.Out = v.Out || isOurs(t)
			v.OutOther = v.OutOther || (t.Key == corev1.TaintNodeOutOfService && t.Value != taintValue)
		}
		if promise, err := time.ParseDuration(n.Annotations[PromiseAnnotation]); err == nil && promise > 0 {
			v.Promise, v.Quick = promise, o.quick(n)
		}
		out = append(out, v)
	}
	return out
}

func readiness(n *corev1.Node) string {
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return string(c.Status)
		}
	}
	return "Unknown"
}
