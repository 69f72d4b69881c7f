package devices

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/prose"
)

const maxProblemBytes = 400

// reading is a Reading with what only its driver knows.
type reading struct {
	Reading
	polling
	// readAt is zero for a value from an earlier driver. It has a monotonic clock, so setting the time freshens nothing.
	readAt time.Time
	err    error
}

// twin is what a node knows of a device that it drives. Its methods decide, and do no I/O.
type twin struct {
	started time.Time
	line    *activity // of the link

	mu        sync.Mutex
	plan      *plan
	readings  map[string]*reading
	writes    map[string]*write
	silence   error // of the last cycle, if no request was answered
	wasSilent bool  // for the earlier driver, and until this one has an answer
	// sharedUntil is the last time at which another driver may have had the device.
	sharedUntil time.Time
	retired     bool

	cycles, answeredIn, silentCycles int
	missedAt                         time.Time
}

// newTwin continues from the status of an earlier driver, whose values are bad until they have been read again.
func newTwin(p *plan, earlier Status, now time.Time) *twin {
	t := &twin{started: now, line: &activity{}, readings: map[string]*reading{}, writes: map[string]*write{}, wasSilent: earlier.Silent()}
	for name, r := range earlier.Reported {
		t.readings[name] = &reading{Reading: r}
	}
	for name, w := range earlier.Desired {
		t.writes[name] = &write{Write: w}
	}
	t.follow(p)
	return t
}

// follow takes a new plan, and reports whether the device should be read at once.
func (t *twin) follow(p *plan) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.plan
	t.plan = p
	if p.invalid == "" { // a model that is missing for a moment must not cost the limits' timers
		kept := map[string]*reading{}
		for _, property := range p.readable {
			kept[property.Name] = cmp.Or(t.readings[property.Name], &reading{})
		}
		t.readings = kept
	}
	t.followDesired()
	return old == nil || !reflect.DeepEqual(old.spec, p.spec) || old.modelObject != p.modelObject
}

func (t *twin) current() *plan {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.plan
}

// observe takes the answer to a request that was made with plan p.
func (t *twin) observe(p *plan, property device.Property, s sample) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.readings[property.Name]
	if r == nil || t.plan.modelObject != p.modelObject {
		return
	}
	if t.answered(r); s.at.IsZero() {
		return
	}
	number := device.Number(s.value).Rat()
	t.wasSilent = false
	if r.readAt, r.err = s.at, cmp.Or(s.err, implausible(property, s.value, number)); r.err == nil {
		r.Value, r.Time = s.value, s.at.UTC().Truncate(time.Second)
		r.checkLimit(property.Limit, number, s.at)
	}
}

// implausible catches the codes by which devices report a broken probe, such as -3276.8 or "n/a".
func implausible(p device.Property, value string, number *big.Rat) error {
	switch {
	case value == "":
		return errors.New("the value is empty")
	case number == nil && p.Numeric():
		return fmt.Errorf("%q is not a number", value)
	case number != nil && !p.Writable && device.Outside(number, p.Minimum, p.Maximum):
		return fmt.Errorf("%s is outside the model's minimum and maximum", value)
	}
	return nil
}

// checkLimit runs only for good values, so silence neither raises nor ends an alarm.
func (r *reading) checkLimit(limit *device.Limit, number *big.Rat, at time.Time) {
	if limit == nil || !device.Outside(number, limit.Below, limit.Above) {
		r.OutsideSince, r.Alarm = time.Time{}, false
		return
	}
	if r.OutsideSince.IsZero() || r.OutsideSince.After(at) { // the clock may have been set back
		r.OutsideSince = at.UTC().Truncate(time.Second)
	}
	lasting, _ := limit.Duration() // checked in newPlan
	r.Alarm = r.Alarm || at.Sub(r.OutsideSince) >= lasting
}

func (t *twin) view(node string, now time.Time) Twin {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.plan
	s := Status{State: OK, Time: now.UTC().Truncate(time.Second), Node: node, Reported: map[string]Reading{}, Desired: t.desired()}
	var values, alarms, faults []string
	units := map[string]string{}
	answers := false
	for name, r := range t.readings {
		shown := r.Reading
		shown.Quality = Bad
		s.Reported[name] = shown
	}
	for _, property := range p.readable {
		r := t.readings[property.Name]
		fresh, shown := t.fresh(r, now), s.Reported[property.Name]
		switch answers = answers || fresh; {
		case fresh && r.err == nil:
			shown.Quality = Good
		case fresh:
			faults = append(faults, property.Name+": "+r.err.Error())
		case r.readAt.IsZero() && !t.overdue(r, t.started, now):
			s.State = Starting
		case r.missErr != nil:
			faults = append(faults, property.Name+": "+r.missErr.Error())
		default:
			faults = append(faults, property.Name+" is not reported")
		}
		if shown.Alarm = shown.Alarm && property.Limit != nil; shown.Alarm {
			alarms = append(alarms, alarmText(property, r.Value))
		}
		if property.Unit != "" {
			units[property.Name] = property.Unit
		}
		s.Reported[property.Name], values = shown, append(values, valueText(property, shown))
	}
	faults = append(append(faults, p.mistakes...), t.writeFaults(now)...)
	switch {
	case p.invalid != "":
		s.State, s.Problem = Fault, p.invalid
	case errors.As(t.silence, new(setupError)):
		s.State, s.Problem = Fault, t.silence.Error()
	case !answers && (s.State != Starting || t.wasSilent):
		s.State, s.Problem = Silent, noAnswer
		if t.silence != nil {
			s.Problem += ": " + t.silence.Error()
		}
	case len(faults) > 0:
		s.State, s.Problem = Fault, strings.Join(faults, "; ")
	}
	if s.Alarm = prose.Truncate(strings.Join(alarms, "; "), maxProblemBytes); s.Alarm != "" {
		s.State = Alarm
	}
	s.Problem, s.Readings = prose.Truncate(s.Problem, maxProblemBytes), prose.Truncate(strings.Join(values, ", "), maxProblemBytes)
	return Twin{Name: p.Name, Model: p.spec.Model, Units: units, Status: s}
}

// valueText leaves a bad value out, because a line of values is read as the present.
func valueText(p device.Property, r Reading) string {
	if r.Quality != Good {
		return p.Name + " unknown"
	}
	return strings.TrimSpace(p.Name + " " + r.Value + " " + p.Unit)
}

// alarmText has no reading in it, so that the text stays the same for as long as the alarm does.
func alarmText(p device.Property, value string) string {
	bound := "above " + string(p.Limit.Above)
	if number := device.Number(value).Rat(); p.Limit.Above == "" || (number != nil && device.Outside(number, p.Limit.Below, "")) {
		bound = "below " + string(p.Limit.Below)
	}
	text := strings.TrimSpace(p.Name + " is " + bound + " " + p.Unit)
	if p.Limit.For != "" {
		text += " for more than " + p.Limit.For
	}
	return text
}
