package vip

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"
)

// term is what the goroutine of Run knows. It is the only one that puts and drops the address.
type term struct {
	*Holder
	addr      netip.Addr // the address, as far as this goroutine has taken notice
	number    uint64
	leading   bool
	since     time.Duration // zero: not leading
	confirmAt time.Duration // of the last confirmed question
	askedAt   time.Duration
	asking    int
	holding   bool
	renewed   time.Duration
	notBefore time.Duration
	announce  []time.Duration // when to announce; the last is repeated
	sick      time.Duration   // since when what the address fronts does not work; zero: it does
	defended  time.Duration

	answers   chan answer
	strangers chan net.HardwareAddr
	unwatch   context.CancelFunc
	wg        sync.WaitGroup
}

// answer to a question to the majority.
type answer struct {
	term uint64
	sent time.Duration
	err  error
}

// round looks at everything once and does what is due.
func (t *term) round(ctx context.Context) {
	if addr := t.Status().Address; addr != t.addr {
		if t.holding {
			t.drop()
		}
		t.addr = addr
	}
	now := t.cfg.Clock()
	number, leading := t.cfg.Leadership.Term()
	if number > t.number {
		t.handOver(now)
	}
	if number != t.number || leading != t.leading {
		t.number, t.leading, t.confirmAt, t.since = number, leading, 0, 0
		t.sick = 0 // nobody asks how a server is that does not lead, so what was known of it is old
		if leading {
			t.since = now
		}
	}
	t.ask(ctx, now)
	v := view{now: now, leading: t.leading, since: t.since, confirmed: t.confirmAt, healthy: t.health(now), holding: t.holding, renewed: t.renewed, notBefore: t.notBefore}
	switch t.cfg.Timing.decide(v) {
	case drop:
		t.drop()
	case renew:
		t.put(v)
	case take:
		t.take(ctx)
	case rest:
	}
	t.speak(now)
}

// ask sends the next question to the majority when it is time.
func (t *term) ask(ctx context.Context, now time.Duration) {
	if !t.leading || t.asking >= mostAsking || (t.askedAt > 0 && now < t.askedAt+t.cfg.Timing.Confirm) {
		return
	}
	t.askedAt, t.asking = now, t.asking+1
	number := t.number
	t.wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, t.cfg.Timing.Hold)
		defer cancel()
		a := answer{term: number, sent: t.cfg.Clock()}
		// Looked at on both sides of the question, so that it was asked in this very term: terms only grow.
		if n, leading := t.cfg.Leadership.Term(); n != number || !leading {
			a.err = context.Canceled
		} else if a.err = t.cfg.Leadership.Confirm(ctx); a.err == nil {
			if n, leading := t.cfg.Leadership.Term(); n != number || !leading {
				a.err = context.Canceled
			}
		}
		t.answers <- a // has room for all that are under way
	})
}

func (t *term) confirmed(a answer) {
	t.asking--
	if a.err == nil && t.leading && a.term == t.number && a.sent > t.confirmAt {
		t.confirmAt = a.sent
	}
}

// health asks whether the address would lead to something that works.
func (t *term) health(now time.Duration) bool {
	if t.cfg.Healthy == nil || t.cfg.Healthy() {
		t.sick = 0
		return true
	}
	if t.sick == 0 {
		t.sick = now
	}
	return now < t.sick+unhealthyFor && t.holding // a hiccup does not move the address, but nobody takes it while sick
}

// take probes and, when nobody answers, puts the address on the interface. Meanwhile nothing else is done here, so it is short.
func (t *term) take(ctx context.Context) {
	if !t.addr.IsValid() {
		return
	}
	stranger, err := t.cfg.LAN.Probe(ctx, t.addr, quick())
	now := t.cfg.Clock()
	if ctx.Err() != nil {
		return
	}
	if stranger != nil && t.predecessorMayAnswer(now) {
		if t.notBefore = now + reclaimPoll; now < t.since+handoverWithin {
			t.notBefore = now + tick/2
		}
		return
	}
	if err != nil || stranger != nil {
		t.failed(err)
		t.met(stranger)
		t.notBefore = now + failureWait
		if stranger != nil {
			t.notBefore = now + strangerWait
		}
		return
	}
	// Answers have come in during the probe; the freshest says whether there is still time.
	for len(t.answers) > 0 {
		t.confirmed(<-t.answers)
	}
	if number, leading := t.cfg.Leadership.Term(); number != t.number || !leading {
		return
	}
	v := view{now: now, leading: t.leading, since: t.since, confirmed: t.confirmAt, healthy: true}
	if t.cfg.Timing.decide(v) != take || !t.put(v) {
		return
	}
	t.log.Info("this server holds the site's address", "address", t.addr, "term", t.number)
	t.asLeader.Store(true)
	t.holds(true)
	t.announce = []time.Duration{now, now + 200*time.Millisecond, now + time.Second, now + 2*time.Second, now + 4*time.Second}
	t.speak(now)
	watching, stop := context.WithCancel(ctx)
	t.unwatch = stop
	addr := t.addr
	t.wg.Go(func() { t.watch(watching, addr) })
}

// put puts the address on, or renews it, and looks at the clock once more: the process may have been stopped just before.
func (t *term) put(v view) bool {
	t.holding = true // from here on it may be there
	err := t.cfg.LAN.Put(t.addr, t.cfg.Timing.Lifetime)
	if late := t.cfg.Clock() >= v.confirmed+t.cfg.Timing.Hold; err != nil || late {
		t.failed(err)
		t.notBefore = t.cfg.Clock() + failureWait
		t.drop()
		return false
	}
	t.renewed = v.confirmed
	return true
}

func (t *term) drop() {
	if err := t.cfg.LAN.Drop(t.addr); err != nil {
		t.failed(err)
	}
	t.holding, t.renewed, t.announce = false, 0, nil
	if t.unwatch != nil {
		t.unwatch()
		t.unwatch = nil
		t.asLeader.Store(false)
		t.holds(false)
		t.log.Info("this server no longer holds the site's address", "address", t.addr)
	}
}

// speak announces the address when it is due. Losing an announcement costs a client some seconds, so errors wait for the next.
func (t *term) speak(now time.Duration) {
	const again = 10 * time.Second
	if !t.holding || len(t.announce) == 0 || now < t.announce[0] {
		return
	}
	_ = t.cfg.LAN.Announce(t.addr)
	if t.announce = t.announce[1:]; len(t.announce) == 0 {
		t.announce = []time.Duration{now + again}
	}
}

// watch reports strangers while the address is held.
func (t *term) watch(ctx context.Context, addr netip.Addr) {
	for ctx.Err() == nil {
		_ = t.cfg.LAN.Watch(ctx, addr, func(mac net.HardwareAddr) {
			select {
			case t.strangers <- mac:
			default: // one is being dealt with
			}
		})
		select {
		case <-ctx.Done():
		case <-time.After(failureWait): // the interface went away
		}
	}
}

// defend says again where the address is, as RFC 5227 allows: a host that must not lose its address, at most every 10 s.
func (t *term) defend(mac net.HardwareAddr) {
	const interval = 10 * time.Second
	now := t.cfg.Clock()
	if !t.holding || (t.defended > 0 && now < t.defended+interval) {
		return
	}
	t.defended = now
	t.met(mac)
	_ = t.cfg.LAN.Announce(t.addr)
}

// end leaves nothing behind but the address of a Restart.
func (t *term) end() {
	if t.holding && !t.keep(t.addr) {
		t.drop()
	}
	if t.unwatch != nil {
		t.unwatch()
	}
}
