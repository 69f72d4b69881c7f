package devices

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/big"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/loop"
)

const (
	// askAgainAfter keeps requests that fail at once from being repeated in a tight loop.
	askAgainAfter = 200 * time.Millisecond
	// probeEvery is how often a link spends a timeout on a property that its device ignores.
	probeEvery = time.Minute
	// silentEvery keeps the timeouts of silent units from starving the others on a shared connection.
	silentEvery = 10 * time.Second
)

// driver speaks one protocol over one connection, which it opens when needed. One goroutine uses it.
type driver interface {
	// read returns an error if the device does not answer.
	read(ctx context.Context, p *plan, property device.Property) (sample, error)
	// write calls consent directly before sending, and sends nothing if consent fails. The outcome counts only after
	// consent, and is Pending only if the device has certainly not acted.
	write(ctx context.Context, p *plan, property device.Property, raw *big.Rat, consent func() error) (WriteState, error)
	endCycle(p *plan)
	close()
}

// setupError is a mistake at the site that keeps a driver from asking, and so says nothing about the device.
type setupError struct{ error }

// link runs the cycles of the devices that share a connection, one at a time.
type link struct {
	driver   driver
	activity activity
	// mayWrite returns nil if no other node can be writing.
	mayWrite func(context.Context) error
	log      *slog.Logger
	wake     chan struct{}
	stop     context.CancelFunc

	mu  sync.Mutex
	due map[*twin]time.Time
}

// schedule adds a device, or brings its next cycle forward.
func (l *link) schedule(t *twin) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.due[t] = time.Time{}
	loop.Wake(l.wake)
}

func (l *link) remove(t *twin) (empty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.due, t)
	return len(l.due) == 0
}

func (l *link) run(ctx context.Context) {
	defer l.driver.close()
	for ctx.Err() == nil {
		t, wait := l.next(time.Now())
		if t == nil {
			loop.WaitUntil(ctx, l.wake, time.After(wait))
		} else {
			l.cycle(ctx, t)
		}
	}
}

// next returns the device that has been due for longest and schedules its following cycle, or else the time to wait.
func (l *link) next(now time.Time) (first *twin, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := now.Add(time.Hour)
	for t, due := range l.due {
		if due.Before(at) {
			first, at = t, due
		}
	}
	if at.After(now) {
		return nil, at.Sub(now)
	}
	period := first.current().spec.Interval()
	if first.current().spec.MQTT != nil { // this only looks at the messages that have arrived
		period = time.Second
	}
	if l.due[first] = at.Add(period); l.due[first].Before(now) {
		l.due[first] = now.Add(period - rand.N(period/2)) // devices that start together drift apart
	}
	return first, 0
}

// cycle reads a device and makes the writes that are due.
func (l *link) cycle(ctx context.Context, t *twin) {
	p, order := t.beginCycle()
	defer l.driver.endCycle(p)
	served := p.Generation
	for i, property := range order {
		if latest := t.current().Generation; latest != served {
			l.driver.endCycle(p)
			if served = latest; !l.shortCycle(ctx, t) {
				break
			}
		}
		if t.rests(property.Name, probeEvery*time.Duration(l.members()), time.Now()) {
			continue
		}
		if !l.read(ctx, t, p, property) {
			break
		}
		if i == 0 && len(order) > 1 {
			l.writeDue(ctx, t, p) // a command need not wait for the other reads of a slow device
		}
	}
	l.writeDue(ctx, t, p)
}

// shortCycle sends a command that has arrived during a cycle, and reports whether that cycle should go on. If the cycle
// started over instead, frequent commands would keep its last properties from ever being read.
func (l *link) shortCycle(ctx context.Context, t *twin) bool {
	p, order := t.beginCycle()
	defer l.driver.endCycle(p)
	if len(order) == 0 || !l.read(ctx, t, p, order[0]) {
		return false
	}
	l.writeDue(ctx, t, p)
	return true
}

func (l *link) read(ctx context.Context, t *twin, p *plan, property device.Property) (answered bool) {
	var s sample
	if err := l.request(p, func() (err error) { s, err = l.driver.read(ctx, p, property); return err }); err != nil {
		l.afterMiss(t, t.missed(property.Name, err, time.Now()))
		return false
	}
	t.observe(p, property, s)
	return true
}

func (l *link) writeDue(ctx context.Context, t *twin, p *plan) {
	for _, c := range t.due(p, time.Now()) {
		if !l.write(ctx, t, p, c) {
			break
		}
	}
}

// request recovers from panics, because drivers parse what any device sends and must not end the node.
func (l *link) request(p *plan, do func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("the driver has failed: %v", r)
			l.driver.close()
		}
	}()
	l.activity.begin(p, time.Now())
	return do()
}

// write makes one attempt, and reports whether further writes may follow in this cycle.
func (l *link) write(ctx context.Context, t *twin, p *plan, c command) bool {
	var denied error
	outcome, sent := Unknown, false
	consent := func() error {
		if denied = cmp.Or(l.mayWrite(ctx), ctx.Err()); denied == nil {
			denied = t.send(c, time.Now())
		}
		sent = sent || denied == nil
		return denied
	}
	err := l.request(p, func() (err error) { outcome, err = l.driver.write(ctx, p, c.property, c.raw, consent); return err })
	if denied != nil && !sent {
		return false
	}
	t.wrote(c, outcome, err, time.Now())
	l.log.Info("wrote to a device", "device", p.Name, "property", c.property.Name, "value", scaled(c.property, c.raw), "err", err)
	l.reschedule(t, time.Now())
	return err == nil // a device that may have died answers a read first, or every command would end as unknown
}

func (l *link) afterMiss(t *twin, again bool) {
	now := time.Now()
	switch crowded := l.members() > 1 && t.view("", now).Silent(); {
	case crowded && (again || t.current().spec.Interval() < silentEvery || t.current().spec.MQTT != nil):
		l.reschedule(t, now.Add(silentEvery))
	case again:
		l.reschedule(t, now.Add(askAgainAfter))
	}
}

// reschedule sets the time of a device's next cycle, unless the device has left or schedule was called meanwhile.
func (l *link) reschedule(t *twin, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.due[t].IsZero() {
		l.due[t] = at
	}
}

func (l *link) members() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.due)
}
