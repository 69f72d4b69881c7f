// Package report collects the state of a site's apps, nodes and volumes, and tracks what the hub has confirmed.
package report

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// Config is the part of agent.Config that the reports on nodes and storage need.
type Config struct {
	Node, Dir string
	Kube      *rest.Config
	Volumes   health.Volumes
	Backups   volumeapi.Backups
	Pace      pace.Intervals
	Log       *slog.Logger
}

// States are those of all apps of a site, and what of them the hub knows.
type States struct {
	mu      sync.Mutex
	apps    map[string]wire.AppStatus
	sent    map[string]wire.AppStatus // that the hub has confirmed
	wanted  []string                  // apps that have to have a state before all can be told
	begun   bool
	Changed chan struct{}
	// review is the activator's last word, nil before its first. apps has the worker's, which is about what runs.
	review *Review
	// hubKnowsKept is Welcome.Kept.
	hubKnowsKept bool
	warnings     map[string]string // by app
	tentative    map[string]bool   // see SetTentative
}

// ShowKept says whether the hub is told of what the site has kept of removed apps.
func (s *States) ShowKept(show bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hubKnowsKept = show
}

func withoutKept(apps map[string]wire.AppStatus) map[string]wire.AppStatus {
	apps = maps.Clone(apps)
	maps.DeleteFunc(apps, func(_ string, a wire.AppStatus) bool { return a.Kept() })
	return apps
}

// Review is what the hub is to know beyond the worker's states.
type Review struct {
	Generation int64 // that is assigned
	Waits      map[string]wire.AppStatus
	Probations map[string]Probation
	Hold       wire.Hold // zero without one
}

// SetReview replaces generation and waits together. Otherwise the hub would take the health of the release that runs
// for that of the assigned one.
func (s *States) SetReview(r Review) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if was := s.review; was == nil || was.Generation != r.Generation || was.Hold != r.Hold || !maps.Equal(was.Waits, r.Waits) ||
		!maps.Equal(was.Probations, r.Probations) {
		s.review = &r
		pace.Poke(s.Changed)
	}
}

func (s *States) Reviewed() *Review {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.review
}

// visible returns the states as the hub sees them. The caller holds mu.
func (s *States) visible() map[string]wire.AppStatus {
	apps := s.withProbations()
	if !s.hubKnowsKept {
		apps = withoutKept(apps)
	}
	if s.review == nil || len(s.review.Waits) == 0 {
		return forHub(apps, s.warnings)
	}
	apps = maps.Clone(apps)
	for name, wait := range s.review.Waits {
		if running, runs := apps[name]; runs && !running.Kept() {
			wait = withRunning(wait, running)
		}
		apps[name] = wait
	}
	return forHub(apps, s.warnings)
}

// Running lists the worker's states by name, without those of removed apps.
func (s *States) Running() []wire.AppStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Sorted(withoutKept(s.withProbations()))
}

func (s *States) SetIfUnknown(app wire.AppStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.apps[app.Name]; !known {
		app.Since = time.Now().UTC().Truncate(time.Second)
		s.apps[app.Name] = app
	}
}

func NewStates() *States {
	return &States{
		apps: map[string]wire.AppStatus{}, sent: map[string]wire.AppStatus{}, Changed: make(chan struct{}, 1),
		warnings: map[string]string{}, tentative: map[string]bool{},
	}
}

// Set notes how an app is doing. The time of a state is that of its beginning.
func (s *States) Set(app wire.AppStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	app.Text = wire.OneLine(app.Text)
	was, known := s.apps[app.Name]
	if known && was.State == app.State {
		app.Since = was.Since
	} else {
		app.Since = time.Now().UTC().Truncate(time.Second)
	}
	if known && was == app {
		return
	}
	s.apps[app.Name] = app
	pace.Poke(s.Changed)
}

// Expect says which apps the site has. Until each has a state the list of all would tell the hub that some are gone.
func (s *States) Expect(apps []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted, s.begun = slices.Clone(apps), true
	pace.Poke(s.Changed)
}

// Whole tells whether every app has a state: not yet, when this server has just begun to lead.
func (s *States) Whole() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.begun && !slices.ContainsFunc(s.wanted, func(name string) bool { _, has := s.apps[name]; return !has })
}

func (s *States) Forget(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.apps, name)
	pace.Poke(s.Changed)
}

func (s *States) Of(name string) (wire.AppStatus, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, ok := s.apps[name]
	return a, ok
}

// All lists the states by name, and their hash.
func (s *States) All() ([]wire.AppStatus, wire.Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	apps := Sorted(s.visible())
	return apps, wire.StatesHash(apps)
}

// Unsent returns what the hub does not know; everything when it has asked for that.
func (s *States) Unsent(everything bool) (changed []wire.AppStatus, gone []string, hash wire.Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	visible := s.visible()
	apps := Sorted(visible)
	for _, a := range apps {
		if everything || s.sent[a.Name] != a {
			changed = append(changed, a)
		}
	}
	for name := range s.sent {
		if _, has := visible[name]; !has {
			gone = append(gone, name)
		}
	}
	slices.Sort(gone)
	return changed, gone, wire.StatesHash(apps)
}

// Confirm notes what the hub has received.
func (s *States) Confirm(apps []wire.AppStatus, gone []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range apps {
		s.sent[a.Name] = a
	}
	for _, name := range gone {
		delete(s.sent, name)
	}
}

func Sorted(apps map[string]wire.AppStatus) []wire.AppStatus {
	return slices.SortedFunc(maps.Values(apps), func(a, b wire.AppStatus) int { return strings.Compare(a.Name, b.Name) })
}

// SetWarning replaces an app's warning. Warnings are kept beside the states, so that they outlast the states that a
// new release passes through.
func (s *States) SetWarning(app, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.warnings[app] == text {
		return
	}
	if s.warnings[app] = text; text == "" {
		delete(s.warnings, app)
	}
	pace.Poke(s.Changed)
}

// SetTentative says whether the worker's state of an app is that of a tentative rollback. A rollback that the judge has
// made final is reported only once the worker has followed, with the Jobs and hooks that it had left out.
func (s *States) SetTentative(app string, tentative bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tentative[app] != tentative {
		s.tentative[app] = tentative
		pace.Poke(s.Changed)
	}
}

// forHub adds the warnings, and marks the facts as complete.
func forHub(apps map[string]wire.AppStatus, warnings map[string]string) map[string]wire.AppStatus {
	apps = maps.Clone(apps)
	for name, app := range apps {
		app = app.WithWarning(warnings[name])
		app.Facts.Stated = app.Text != ""
		apps[name] = app
	}
	return apps
}

// withRunning adds to the status of a waiting app how the release does that runs meanwhile.
func withRunning(wait, running wire.AppStatus) wire.AppStatus {
	wait.Bundle, wait.Objects, wait.Wait.Running = running.Bundle, running.Objects, running.State
	if !health.Works(running.State) {
		wait.Text = wire.OneLine(statustext.Meanwhile(wait.Text, running))
		wait.Facts.Rollback, wait.Facts.StoppedTrade = running.Facts.Rollback, running.Facts.StoppedTrade
	}
	return wait
}
