package failover

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/retry"
)

// paused is a gap between two rounds after which this process cannot have run, so that what it believes is old.
const paused = 4 * time.Second

// observer remembers what it has seen of each node, by the monotonic clock. Wall clocks of other machines play no part.
type observer struct {
	now    time.Time
	nodes  map[string]*seen
	probes sync.WaitGroup
}

type seen struct {
	leaseVersion string
	leaseAt      time.Time
	probe        *probe // nil unless the node is suspected

	mark, order                         string
	markAt, orderAt, asideAt, healthyAt time.Time // zero: it is not
	away                                bool      // set aside or lost
	spells                              []time.Time
}

// begin starts a round. After a pause, events have queued up that this process has not seen, so it counts anew.
func (o *observer) begin(now time.Time, nodes []*corev1.Node) {
	asleep := now.Sub(o.now) > paused
	before := o.nodes
	o.now, o.nodes = now, map[string]*seen{}
	for _, n := range nodes {
		o.nodes[n.Name] = before[n.Name]
		if before[n.Name] == nil {
			o.nodes[n.Name] = &seen{leaseAt: now}
		}
	}
	for name, s := range before {
		if asleep || o.nodes[name] == nil {
			s.endProbe()
			s.leaseAt, s.healthyAt = now, time.Time{}
		}
	}
}

// leaseAge notes the version of a node's Lease. A new one is a sign of life.
func (o *observer) leaseAge(name, version string) time.Duration {
	s := o.nodes[name]
	if s.leaseVersion != version {
		s.leaseVersion, s.leaseAt = version, o.now
	}
	return o.now.Sub(s.leaseAt)
}

func (o *observer) history(n node) history {
	s := o.nodes[n.name]
	if away := n.aside || n.out; away != s.away {
		s.away, s.healthyAt = away, time.Time{}
		if away { // only now, so that a long spell keeps its count
			s.spells = append(slices.DeleteFunc(s.spells, func(t time.Time) bool { return o.now.Sub(t) > relapseSpan }), o.now)
		}
	}
	if text := n.mark.Encode(); text != s.mark {
		s.mark, s.markAt = text, o.now
	}
	if n.mark.Order.ID != s.order {
		s.order, s.orderAt = n.mark.Order.ID, o.now
	}
	lasted := func(holds bool, since *time.Time) time.Duration {
		switch {
		case !holds:
			*since = time.Time{}
			return 0
		case since.IsZero():
			*since = o.now
		}
		return o.now.Sub(*since)
	}
	return history{
		asideFor: lasted(n.aside, &s.asideAt), healthyFor: lasted(n.healthy(), &s.healthyAt),
		markAge: o.now.Sub(s.markAt), orderAge: o.now.Sub(s.orderAt), spells: len(s.spells),
	}
}

// probe asks for one address on the LAN, beside the rounds, so that an answer counts the moment that it comes.
type probe struct {
	addr netip.Addr
	stop context.CancelFunc

	mu           sync.Mutex
	since, until time.Time // of the questions without an answer
}

// lanSilence returns how long a node's address has not answered. A suspect is asked until it answers and is cleared.
func (o *observer) lanSilence(ctx context.Context, name string, addr netip.Addr, suspect bool, answers answerFunc) time.Duration {
	s := o.nodes[name]
	if s.probe != nil && (s.probe.addr != addr || (!suspect && s.probe.silence() == 0)) {
		s.endProbe()
	}
	if s.probe == nil {
		if !suspect || !addr.IsValid() { // a node that cannot be asked is never silent
			return 0
		}
		ctx, stop := context.WithCancel(ctx)
		p := &probe{addr: addr, stop: stop}
		s.probe = p
		o.probes.Go(func() { p.run(ctx, answers) })
	}
	return s.probe.silence()
}

func (s *seen) endProbe() {
	if s.probe != nil {
		s.probe.stop()
		s.probe = nil
	}
}

func (p *probe) run(ctx context.Context, answers answerFunc) {
	for started := time.Now(); ; {
		asked := time.Now()
		yes := answers(ctx, p.addr)
		p.mu.Lock()
		switch {
		case yes:
			p.since = time.Time{}
		case p.since.IsZero():
			p.since = asked
		}
		p.until = time.Now()
		p.mu.Unlock()
		// The questions are broadcasts, and a node may be dead for days.
		every := time.Second
		if time.Since(started) < quick.promise+patient.margin {
			every = 100 * time.Millisecond
		}
		if !retry.Sleep(ctx, max(0, every-time.Since(asked))) {
			return
		}
	}
}

func (p *probe) silence() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.since.IsZero() {
		return 0
	}
	return max(p.until.Sub(p.since), 1)
}
