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
	"unicode"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	maxTextBytes    = 64
	maxProblemBytes = 400
)

// sample is a driver's result for one property. The zero value means that there is no news.
type sample struct {
	value string
	at    time.Time
	err   error // the device answers, but not with a usable value
}

// sampleOfText takes a value that a device sends as text, which may be a number.
func sampleOfText(p device.Property, text string, at time.Time) sample {
	text = strings.TrimFunc(text, func(r rune) bool { return r == 0 || unicode.IsSpace(r) })
	if raw := device.Number(text).Rat(); raw != nil {
		return sample{value: scaled(p, raw), at: at}
	}
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, prose.Truncate(text, maxTextBytes))
	return sample{value: prose.Truncate(text, maxTextBytes), at: at}
}

// reading is a Reading with what only its driver knows.
type reading struct {
	Reading
	// readAt is zero for a value from an earlier driver. It has a monotonic clock, so setting the time freshens nothing.
	readAt time.Time
	err    error
}

// twin is what a node knows of a device that it drives. Its methods decide, and do no I/O.
type twin struct {
	started time.Time

	mu        sync.Mutex
	plan      *plan
	readings  map[string]*reading
	writes    map[string]*write
	silence   error // of the last attempt
	wasSilent bool  // for the earlier driver, and until this one has an answer
}

// newTwin continues from the status of an earlier driver, whose values are bad until they have been read again.
func newTwin(p *plan, earlier Status, now time.Time) *twin {
	t := &twin{started: now, readings: map[string]*reading{}, writes: map[string]*write{}, wasSilent: earlier.Silent()}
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
		for _, property := range p.properties {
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

// observe takes the result of a cycle with plan p: a sample for each property, or why the device did not answer.
func (t *twin) observe(p *plan, samples []sample, silence error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.silence = silence
	for i, s := range samples {
		property := p.properties[i]
		r := t.readings[property.Name]
		if r == nil || s.at.IsZero() || t.plan.modelObject != p.modelObject {
			continue
		}
		number := device.Number(s.value).Rat()
		t.wasSilent = false
		if r.readAt, r.err = s.at, cmp.Or(s.err, implausible(property, s.value, number)); r.err == nil {
			r.Value, r.Time = s.value, s.at.UTC().Truncate(time.Second)
			r.checkLimit(property.Limit, number, s.at)
		}
	}
}

// implausible catches the codes by which devices report a broken probe, such as -3276.8 or "n/a".
func implausible(p device.Property, value string, number *big.Rat) error {
	switch {
	case value == "":
		return errors.New("the value is empty")
	case number == nil && (p.Limit != nil || p.Writable || p.Minimum+p.Maximum != "" || p.Scale().Cmp(big.NewRat(1, 1)) != 0):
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

// staleAfter lets one cycle fail, and leaves half a cycle for the news to reach the status.
func (p *plan) staleAfter() time.Duration { return p.spec.Interval() * 5 / 2 }

// fresh is evaluated whenever somebody looks, so a driver that hangs cannot leave a value good.
func (t *twin) fresh(r *reading, now time.Time) bool {
	return !r.readAt.IsZero() && now.Sub(r.readAt) < t.plan.staleAfter()
}

func (t *twin) view(node string, now time.Time) Twin {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.plan
	s := Status{State: OK, Time: now.UTC().Truncate(time.Second), Node: node, Reported: map[string]Reading{}, Desired: t.desired()}
	var values, alarms, faults []string
	units := map[string]string{}
	answers, overdue := false, now.Sub(t.started) >= p.staleAfter()
	for name, r := range t.readings {
		shown := r.Reading
		shown.Quality = Bad
		s.Reported[name] = shown
	}
	for _, property := range p.properties {
		r := t.readings[property.Name]
		fresh, shown := t.fresh(r, now), s.Reported[property.Name]
		switch answers = answers || fresh; {
		case fresh && r.err == nil:
			shown.Quality = Good
		case fresh:
			faults = append(faults, property.Name+": "+r.err.Error())
		case overdue:
			faults = append(faults, property.Name+" is not reported")
		default:
			s.State = Starting
		}
		if shown.Alarm = shown.Alarm && property.Limit != nil; shown.Alarm {
			alarms = append(alarms, alarmText(property, r.Value))
		}
		if property.Unit != "" {
			units[property.Name] = property.Unit
		}
		s.Reported[property.Name], values = shown, append(values, valueText(property, shown))
	}
	faults = append(append(faults, p.mistakes...), t.writeFaults()...)
	switch {
	case p.invalid != "":
		s.State, s.Problem = Fault, p.invalid
	case !answers && (overdue || t.wasSilent):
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
	if number := device.Number(value).Rat(); p.Limit.Above == "" || number != nil && device.Outside(number, p.Limit.Below, "") {
		bound = "below " + string(p.Limit.Below)
	}
	text := strings.TrimSpace(p.Name + " is " + bound + " " + p.Unit)
	if p.Limit.For != "" {
		text += " for more than " + p.Limit.For
	}
	return text
}
