// Package activation decides whether a site activates an app that it was assigned. Decide is pure: the site's agent
// acts on it, and simulations of a fleet call it too.
package activation

import (
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
)

// ClockTolerance is how far the site's clock may differ from the hub's and still count as right. It exceeds the time
// that an answer may take over a slow uplink.
const ClockTolerance = time.Minute

// Contact is what the site knows of its connection to the hub.
type Contact int

// The states of contact.
const (
	Connected Contact = iota // the hub has just confirmed the assignment
	Asking                   // the hub has not been heard lately, and may yet answer
	CutOff                   // the hub was asked and has not answered
)

// Site is what is the same for all apps of a site at one instant.
type Site struct {
	Calendar *window.Calendar
	// ScheduleError is why there is no Calendar although the site has a schedule.
	ScheduleError error
	Hold          *wire.Hold
	Power         string    // why the site's power allows no change; empty on mains
	Now           time.Time // by the site's own clock
	// Skew is what has to be added to Now to get the hub's time, as far as the site knows.
	Skew    time.Duration
	Contact Contact
	// ConfirmedAt is the hub's time when it last confirmed the assignment, and Approval is how long that lasts.
	ConfirmedAt time.Time
	Approval    time.Duration
	// Superseded means that the hub has announced another assignment, which the site has not fetched yet.
	Superseded bool
}

// Change is a release of an app, or its removal, that differs from what the site has activated.
type Change struct {
	// RuleName is the window.AppName by which windows and freezes select the app.
	RuleName string
	Mark     wire.Activation
	Staged   bool
	// Harmless changes touch nothing that runs, such as the return to a release that the site has rolled back to.
	Harmless bool
	// First is set for the apps of a site that ran nothing when they were assigned.
	First bool
	// After names an app that has to go first.
	After string
	// Turn says which other operation goes first.
	Turn string
}

// Decision is the zero value when the change is to be activated now.
type Decision struct {
	Reason wire.WaitReason
	Until  time.Time // zero when unknown
	Text   string    // for a person; empty for wire.WaitStaging, whose progress the caller knows
}

// Activate reports whether the change may go ahead.
func (d Decision) Activate() bool { return d.Reason == "" }

// Decide returns the first reason to wait. wire.WaitQueued and wire.WaitDependency come last, so the hub may clear its
// mark on seeing either.
func Decide(s Site, c Change) Decision {
	switch {
	case c.Harmless:
		return Decision{}
	case !c.Staged:
		return Decision{Reason: wire.WaitStaging}
	case c.Mark == wire.ActivateNow:
		return after(c)
	case c.Mark != wire.ActivateInWindow && c.Mark != wire.ActivateQueued:
		return Decision{Reason: wire.WaitWithheld, Text: "the hub has paused the rollout"}
	}
	s.Calendar = s.Calendar.For(c.RuleName)
	if d := Permit(s, c.First); !d.Activate() {
		return d
	}
	switch {
	case s.Superseded:
		return Decision{Reason: wire.WaitExpired, Text: "the hub has announced a newer assignment, which the site has yet to fetch"}
	case s.hubNow().Sub(s.ConfirmedAt) > s.Approval:
		return Decision{Reason: wire.WaitExpired, Text: "the approval has expired, and is renewed when the site reaches the hub"}
	case s.resetClock(): // the age of the approval is unknown
		return resetClock()
	case c.Turn != "" && !c.First:
		return Decision{Reason: wire.WaitTurn, Text: c.Turn}
	case s.Contact == Asking:
		return Decision{Reason: wire.WaitQueued, Text: "waits for the hub"}
	case s.Contact == Connected && c.Mark == wire.ActivateQueued && !c.First:
		return Decision{Reason: wire.WaitQueued, Text: "waits for the hub"}
	}
	return after(c)
}

// Permit says whether the site's hold and schedule allow a change now. The steps of an upgrade that was activated ask
// only this. first is as in Change.
func Permit(s Site, first bool) Decision {
	switch {
	case s.Hold.Active(s.Now):
		return Decision{Reason: wire.WaitHold, Until: s.Hold.Until, Text: "held at the site: " + s.Hold.Reason}
	case s.Power != "":
		return Decision{Reason: wire.WaitHold, Text: s.Power}
	case first:
		return Decision{}
	case s.ScheduleError != nil:
		return Decision{Reason: wire.WaitClock, Text: "the site cannot read its windows: " + s.ScheduleError.Error()}
	case s.Calendar == nil:
		return Decision{}
	case s.resetClock():
		return resetClock()
	}
	// Either clock may be the wrong one, so a window has to be open by both.
	own, hub := s.Calendar.At(s.Now), s.Calendar.At(s.hubNow())
	switch {
	case own.Open && hub.Open:
		return Decision{}
	case own.Open != hub.Open:
		return Decision{Reason: wire.WaitClock, Text: s.skewText() + ", and only one of them shows an open window: set the clock that is wrong"}
	}
	d := Decision{Reason: hub.Reason, Text: "no window opens within two years"}
	if next, ok := s.Calendar.NextOpen(s.hubNow()); ok {
		d.Until, d.Text = next, "waits for "+s.Calendar.Format(next)
	}
	if hub.Reason == wire.WaitFreeze {
		d.Text = "freeze " + hub.Rule + " is in force; " + d.Text
	}
	if s.skewed() {
		d.Text += "; " + s.skewText()
	}
	return d
}

func after(c Change) Decision {
	if c.After == "" {
		return Decision{}
	}
	return Decision{Reason: wire.WaitDependency, Text: "waits for app " + c.After}
}

func resetClock() Decision {
	return Decision{Reason: wire.WaitClock, Text: "the site's clock shows a time before its last contact with the hub: set the clock, or restore the uplink"}
}

func (s Site) skewed() bool { return s.Skew.Abs() > ClockTolerance }

func (s Site) hubNow() time.Time {
	if s.skewed() {
		return s.Now.Add(s.Skew)
	}
	return s.Now
}

// resetClock reports a clock that has gone back while atoll was not running, as after a power cut with a flat battery.
func (s Site) resetClock() bool { return s.Now.Add(s.Skew + ClockTolerance).Before(s.ConfirmedAt) }

func (s Site) skewText() string {
	direction := "behind"
	if s.Skew < 0 {
		direction = "ahead of"
	}
	return fmt.Sprintf("the site's clock is %d min %s the hub's", s.Skew.Abs().Round(time.Minute)/time.Minute, direction)
}
