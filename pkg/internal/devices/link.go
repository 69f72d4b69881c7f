package devices

import (
	"context"
	"fmt"
	"log/slog"
	"math/big"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/loop"
)

const (
	// answerTimeout is below the time for which a new leader waits, so a write of the old one has ended by then.
	answerTimeout = time.Second
	// silentEvery keeps the timeouts of silent units from starving the others on a shared connection.
	silentEvery = 10 * time.Second
)

// driver speaks one protocol over one connection, which it opens when needed. One goroutine uses it.
type driver interface {
	// read returns a sample for each property, or an error if the device does not answer.
	read(ctx context.Context, p *plan) ([]sample, error)
	// write directly follows a read of the same device, and makes one attempt.
	write(ctx context.Context, p *plan, property device.Property, raw *big.Rat) error
	close()
}

// link runs the cycles of the devices that share a connection, one at a time.
type link struct {
	driver  driver
	started time.Time // of the process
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
		} else if err := l.cycle(ctx, t); err != nil {
			l.postpone(t)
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

func (l *link) postpone(t *twin) {
	if t.view("", time.Now()).State == OK { // one lost answer is not silence
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	later := time.Now().Add(silentEvery)
	if due := l.due[t]; len(l.due) > 1 && !due.IsZero() && due.Before(later) {
		l.due[t] = later
	}
}

// cycle reads a device and makes the writes that are due. The error is why the device did not answer.
func (l *link) cycle(ctx context.Context, t *twin) (err error) {
	p := t.current()
	defer func() { // the protocol libraries parse what any device sends, and must not end the node
		if r := recover(); r != nil {
			err = fmt.Errorf("the driver has failed: %v", r)
			if p.serial() != nil && strings.Contains(err.Error(), "index out of range") { // select(2) takes low descriptors only
				err = fmt.Errorf("%w; atoll may have more than 1,024 files open, so move the port to another node", err)
			}
			l.driver.close()
			t.observe(p, nil, err)
		}
	}()
	if p.invalid != "" {
		return nil
	}
	samples, err := l.driver.read(ctx, p)
	t.observe(p, samples, err)
	for _, c := range t.due(p, time.Now()) {
		if l.mayWrite(ctx) != nil || ctx.Err() != nil {
			break
		}
		if t.expire(l.started, time.Now()); !t.wanted(c) {
			continue
		}
		failure := l.driver.write(ctx, p, c.property, c.raw)
		t.wrote(c, failure, time.Now())
		l.log.Info("wrote to a device", "device", p.Name, "property", c.property.Name, "value", scaled(c.property, c.raw), "err", failure)
		l.readAgain(t)
	}
	return err
}

func (l *link) readAgain(t *twin) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, member := l.due[t]; member {
		l.due[t] = time.Time{}
	}
}
