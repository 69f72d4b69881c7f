package devices

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// commandLife is how long a value that was set by hand may wait for its device.
	commandLife = 5 * time.Minute
	// clockSlack allows for the clocks of two nodes.
	clockSlack = time.Minute
	// Writes that do not hold are repeated ever more slowly, because many devices keep settings in an EEPROM.
	firstRewrite, lastRewrite = 2 * time.Second, time.Hour
	// heldAfter is how long after a write the value must still be there for the delay to start afresh.
	heldAfter = lastRewrite
	// stubbornFrom writes in a row that do not hold are a fault.
	stubbornFrom = 3
)

var errNotKept = errors.New("the device does not keep the value")

// write is a Write with what only its driver knows.
type write struct {
	Write
	raw      *big.Rat // nil while the value is refused
	readBack string
	tries    int
	losses   int // how often the device has shown the value and then another
	sending  bool
	triedAt  time.Time
	err      error
}

// command is a write that is due.
type command struct {
	property device.Property
	raw      *big.Rat
	write    *write
}

// followDesired brings the records in line with the plan. A record lasts for as long as its value does: the owner's time
// in managedFields moves with each change of any field, and must not revive an old command.
func (t *twin) followDesired() {
	kept := map[string]*write{}
	for name, value := range t.plan.spec.Desired {
		from, w := t.plan.origins[name], t.writes[name]
		if w == nil || w.Value != string(value) || w.Standing != from.standing {
			w = &write{Write: Write{Value: string(value), State: Pending, Standing: from.standing}}
			if !from.standing {
				w.SetAt = from.at
			}
		}
		kept[name], w.raw = w, nil
	}
	for _, p := range t.plan.properties {
		if w := kept[p.Name]; w != nil && (!w.Standing || !p.WriteOnly) {
			if w.raw, _ = p.Raw(device.Number(w.Value)); w.raw != nil { // the plan's mistakes have the reason
				w.readBack = readBack(p, w.raw)
			}
		}
	}
	t.writes = kept
}

// expire ends the commands that must not be sent any more. Until sharedUntil another node, or this one before a
// restart, may have sent a command without having had the time to record that.
func (t *twin) expire(sharedUntil, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sharedUntil = sharedUntil
	for _, w := range t.writes {
		w.expire(sharedUntil, now)
	}
}

// expire compares ages, because sharedUntil has a monotonic clock and so survives a correction of the time.
func (w *write) expire(sharedUntil, now time.Time) {
	switch age := now.Sub(w.SetAt); {
	case w.Standing || w.sending || !w.open():
	case w.raw != nil && !w.SetAt.IsZero() && age >= now.Sub(sharedUntil):
		w.State = Unknown
	case age > commandLife || age < -clockSlack:
		w.State = Expired
	}
}

func (w *write) open() bool { return w.Standing || w.State == Pending || w.State == Refused }

// retire keeps a cycle that is still running from sending a command that the twin's successor would send too.
func (t *twin) retire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.retired = true
	for _, w := range t.writes {
		if w.sending && !w.Standing {
			w.State = Unknown
		}
	}
}

// due returns the writes to make. Only a device that has just answered is written to.
func (t *twin) due(p *plan, now time.Time) (due []command) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.silence != nil || t.plan.modelObject != p.modelObject || t.plan.Generation != p.Generation {
		return nil
	}
	answers := slices.ContainsFunc(p.readable, func(p device.Property) bool { return t.fresh(t.readings[p.Name], now) })
	for _, property := range p.properties {
		w, r := t.writes[property.Name], t.readings[property.Name]
		if w == nil || w.raw == nil || !answers {
			continue
		}
		if !property.WriteOnly {
			if !t.fresh(r, now) || r.err != nil || r.answeredIn != t.cycles || !r.readAt.After(w.triedAt) {
				continue
			}
			if r.Value == w.readBack {
				w.holds(r.readAt)
				continue
			}
		}
		if w.open() && w.differs(now) {
			due = append(due, command{property, w.raw, w})
		}
	}
	return due
}

// holds notes that the device shows the value, which also settles an unknown outcome.
func (w *write) holds(at time.Time) {
	if w.open() || w.State == Unknown {
		w.State, w.err = Applied, nil
	}
	if at.Sub(w.triedAt) > heldAfter {
		w.tries, w.losses = 0, 0
	}
}

// differs notes that the device does not show the value, and reports whether the time has come to write.
func (w *write) differs(now time.Time) bool {
	if w.State == Applied {
		w.losses++
	}
	if w.State = Pending; w.tries >= stubbornFrom {
		w.err = cmp.Or(w.err, errNotKept)
	}
	return w.tries == 0 || now.Sub(w.triedAt) >= retry.Exact(firstRewrite, lastRewrite, w.tries-1)
}

// send marks a command as on its way, if it still stands after the waits for the line and for the site's consent.
func (t *twin) send(c command, now time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := c.write
	w.expire(t.sharedUntil, now)
	if t.retired || t.writes[c.property.Name] != w || w.State != Pending || w.raw == nil || w.raw.Cmp(c.raw) != 0 {
		return errors.New("the value is no longer desired")
	}
	w.sending = true
	return nil
}

// wrote notes an attempt. A command is not repeated when the device shows another value afterwards, since a coil such
// as "start defrost" resets itself.
func (t *twin) wrote(c command, outcome WriteState, err error, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := c.write
	if w.sending && !w.Standing {
		w.State = outcome
	}
	w.tries, w.triedAt, w.err, w.sending = w.tries+1, now, err, false
}

func (t *twin) desired() map[string]Write {
	all := make(map[string]Write, len(t.writes))
	for name, w := range t.writes {
		shown := w.Write
		switch {
		case w.open() && w.raw == nil && t.plan.invalid == "":
			shown.State = Refused
		case w.State == Refused:
			shown.State = Pending
		}
		all[name] = shown
	}
	return all
}

// writeFaults drops a command that has ended after some minutes, or one timeout would be a fault for ever.
func (t *twin) writeFaults(now time.Time) (faults []string) {
	for _, p := range t.plan.properties {
		var err error
		w := t.writes[p.Name]
		switch {
		case w == nil || w.State == Expired:
		case w.losses >= stubbornFrom:
			err = cmp.Or(w.err, errNotKept)
		case w.State == Pending || now.Sub(w.triedAt) < commandLife:
			err = w.err
		}
		if err == nil {
			continue
		} else if w.State == Unknown {
			err = fmt.Errorf("the outcome is unknown: %w", err)
		}
		faults = append(faults, fmt.Sprintf("set %s to %s: %v", p.Name, w.Value, err))
	}
	return faults
}
