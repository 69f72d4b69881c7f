package ups

import (
	"errors"
	"fmt"
	"time"
)

const (
	// mainsSteady keeps a flicker from starting databases on an empty battery.
	mainsSteady = 10 * time.Second
	// silentAfter outlasts a restart of upsd.
	silentAfter = 30 * time.Second
	// forgetAfter bounds how long the last answer of a silent UPS counts. A node that still runs then probably has mains.
	forgetAfter = 2 * time.Minute
)

// State is what a node concludes from the UPS's answers. The zero value means mains, or no UPS.
type State struct {
	OnBattery bool
	// Low means that pods are to be stopped.
	Low bool
	// Fault says why the UPS may not protect the site.
	Fault error

	wasLow, reportedSilent  bool
	mainsSince, silentSince time.Time
}

func (s State) afterAnswer(r reading, now time.Time) State {
	next := State{wasLow: r.low}
	if r.fault != "" {
		next.Fault = errors.New(r.fault)
	}
	if r.onBattery {
		// One stray reading stops nothing. Only mains ends the stop, since a battery seems to recover when its load drops.
		next.OnBattery, next.Low = true, s.Low || (r.low && s.wasLow)
		return next
	}
	if next.mainsSince = s.mainsSince; next.mainsSince.IsZero() {
		next.mainsSince = now
	}
	if s.Low && now.Sub(next.mainsSince) < mainsSteady {
		next.OnBattery, next.Low = true, true
	}
	return next
}

func (s State) afterSilence(cause error, now time.Time) State {
	if s.silentSince.IsZero() {
		s.silentSince = now
	}
	// The first cause stays: later ones differ in a port number, and each new text is a write to the datastore.
	if now.Sub(s.silentSince) >= silentAfter && !s.reportedSilent {
		s.Fault, s.reportedSilent = fmt.Errorf("the UPS does not answer: %w", cause), true
	}
	mainsWasBack := !s.mainsSince.IsZero() && now.Sub(s.mainsSince) >= mainsSteady
	if mainsWasBack || now.Sub(s.silentSince) >= forgetAfter {
		s.OnBattery, s.Low, s.wasLow = false, false, false
	}
	return s
}
