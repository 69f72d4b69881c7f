package devices

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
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
	heldAfter = time.Minute
	// stubbornFrom writes in a row that do not hold are a fault.
	stubbornFrom = 3
)

// write is a Write with what only its driver knows.
type write struct {
	Write
	raw      *big.Rat // nil while the value is refused
	readBack string
	tries    int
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
		if w := kept[p.Name]; w != nil {
			if w.raw, _ = p.Raw(device.Number(w.Value)); w.raw != nil { // the plan's mistakes have the reason
				w.readBack = readBack(p, w.raw)
			}
		}
	}
	t.writes = kept
}

// expire ends the commands that are too old. One from before the process started has ended too: after a power failure
// the clock may not show how long ago that was.
func (t *twin) expire(processStarted, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range t.writes {
		age := now.Sub(w.SetAt)
		if open := w.State == Pending || w.State == Refused; open && !w.Standing {
			if age > commandLife || age < -clockSlack || w.SetAt.Before(processStarted.Truncate(time.Second)) {
				w.State = Expired
			}
		}
	}
}

// due returns the writes to make. Only a device that has just answered with another value is written to.
func (t *twin) due(p *plan, now time.Time) (due []command) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.silence != nil || t.plan.modelObject != p.modelObject || t.plan.Generation != p.Generation {
		return nil
	}
	for _, property := range p.properties {
		w, r := t.writes[property.Name], t.readings[property.Name]
		if w == nil || w.raw == nil || !w.Standing && (w.State == Applied || w.State == Expired) {
			continue
		}
		if !t.fresh(r, now) || r.err != nil || !r.readAt.After(w.triedAt) {
			continue
		}
		if r.Value == w.readBack {
			if w.State, w.err = Applied, nil; now.Sub(w.triedAt) > heldAfter {
				w.tries = 0
			}
			continue
		}
		if w.State = Pending; w.tries >= stubbornFrom {
			w.err = cmp.Or(w.err, errors.New("the device does not keep the value"))
		}
		if w.tries == 0 || now.Sub(w.triedAt) >= retry.Exact(firstRewrite, lastRewrite, w.tries-1) {
			due = append(due, command{property, w.raw, w})
		}
	}
	return due
}

// wanted reports whether a command still stands after the wait for the site's consent.
func (t *twin) wanted(c command) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.writes[c.property.Name] == c.write && c.write.State == Pending && c.write.raw != nil && c.write.raw.Cmp(c.raw) == 0
}

// wrote notes an attempt. A command is not repeated after a success, since a coil such as "start defrost" resets itself.
func (t *twin) wrote(c command, err error, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := c.write
	if w.tries, w.triedAt, w.err = w.tries+1, now, err; err == nil && !w.Standing {
		w.State = Applied
	}
}

func (t *twin) desired() map[string]Write {
	all := make(map[string]Write, len(t.writes))
	for name, w := range t.writes {
		shown := w.Write
		switch open := w.Standing || w.State == Pending || w.State == Refused; {
		case open && w.raw == nil && t.plan.invalid == "":
			shown.State = Refused
		case w.State == Refused:
			shown.State = Pending
		}
		all[name] = shown
	}
	return all
}

func (t *twin) writeFaults() (faults []string) {
	for _, p := range t.plan.properties {
		if w := t.writes[p.Name]; w != nil && w.err != nil && w.State == Pending {
			faults = append(faults, fmt.Sprintf("set %s to %s: %v", p.Name, w.Value, w.err))
		}
	}
	return faults
}
