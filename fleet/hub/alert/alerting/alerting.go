// Package alerting runs the hub's alerts: it feeds package alert, stores its state, and delivers to each Receiver.
//
// Only the leader evaluates and delivers. Its state is in the sites database, so the next leader carries on, and may
// repeat a message under the same ID. The leader evaluates with or without a Receiver, and writes only when an alert
// changes.
package alerting

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// A pass takes at most a twentieth of the time, unless that would delay alerts by more than maxPause.
	minPause, maxPause = 2 * time.Second, 15 * time.Second
	// listProblems is how many problems a listed alert names.
	listProblems = 200
)

// Config is what a Service needs.
type Config struct {
	Sites   *sites.Store
	Objects *objects.Client
	Rules   *access.Rules // knows the teams
	// Rollouts returns the cached rollouts; ok is false until they have been read.
	Rollouts func() (all []*api.Rollout, ok bool)
	// Ping ends a site's session on this replica unless the site answers in time.
	Ping func(site string, within time.Duration)
	// HubBackup returns the state of the hub's own backups, from memory.
	HubBackup func() hubapi.HubBackup
	// Regions appends the findings of the hub's regions. It may be nil.
	Regions func(context.Context, []alert.Finding) ([]alert.Finding, error)
	// Halts returns the halted runs and host updates, from memory; ok is false until they have been read.
	Halts func() (all []alert.Halt, ok bool)
	// Revised is called when Summary may have another answer for some reader. It must not block.
	Revised func()
	// Changed is called once for each site when an alert of the type kind begins or ends there, and not again after a
	// restart. at is when the alert fired or was resolved. The next pass waits for the calls. It may be nil.
	Changed func(site, kind, text string, firing bool, at time.Time)

	// FrontURL is HubURL if the owner has set that, perhaps to a load balancer. URLRoots are the balancer's CAs.
	FrontURL string
	URLRoots []*x509.Certificate

	HubURL, DataDir, CertFile string
	Log                       *slog.Logger
}

// Service is the hub's alerts.
type Service struct {
	cfg       Config
	receivers *receiverCache
	sources   atomic.Pointer[[]*api.Source] // nil until they have been read
	affected  alert.Affected                // as Config.Changed knows it; only the goroutine of Lead uses it

	// finding is apart from mu, because the finder may wait for the database, and readers must not.
	finding sync.Mutex
	finder  finder

	// writing is held, before mu, from a change of the state until it is stored. Either lock allows reading the state.
	writing   sync.Mutex
	stored    *row
	published int // revision

	mu      sync.Mutex
	state   *alert.State // nil unless this replica leads and has evaluated
	senders map[types.UID]*sender
}

// New starts nothing.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, receivers: newReceiverCache(), finder: finder{cfg: cfg, started: time.Now()}}
}

// Lead evaluates and delivers until ctx ends. It returns no error, which would cost the hub its leadership.
func (s *Service) Lead(ctx context.Context, ready func()) error {
	ready()
	s.finding.Lock()
	s.finder = finder{cfg: s.cfg, started: time.Now()}
	s.finding.Unlock()
	// Without the Receivers, the first pass would delete their queues.
	for _, known, changed := s.receivers.get(); !known; _, known, changed = s.receivers.get() {
		if !loop.Wait(ctx, changed) {
			return nil
		}
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() { s.finder.front.watch(ctx, s.cfg) })
	s.serve(ctx)
	return nil
}

// serve runs passes until ctx ends.
func (s *Service) serve(ctx context.Context) {
	var wg sync.WaitGroup
	defer func() {
		s.writing.Lock()
		s.mu.Lock()
		for _, one := range s.senders {
			one.stop()
		}
		s.state, s.senders = nil, nil
		s.mu.Unlock()
		s.writing.Unlock()
		s.cfg.Revised()
		wg.Wait()
	}()
	stored := &row{sites: s.cfg.Sites, kind: kindAlerts, name: "state", log: s.cfg.Log}
	state := &alert.State{}
	if !load(ctx, stored, state) {
		return
	}
	s.affected = state.Affected()
	logged := ""
	for {
		receivers, _, _ := s.receivers.get()
		began := time.Now()
		switch err := s.pass(ctx, state, stored); {
		case err == nil:
			logged = ""
			s.dispatch(ctx, &wg, receivers)
		case err.Error() != logged && ctx.Err() == nil && !errors.Is(err, errStarting):
			logged = err.Error()
			s.cfg.Log.Warn("alerts are not evaluated", "err", err)
		}
		if !retry.Sleep(ctx, min(max(minPause, 20*time.Since(began)), maxPause)) {
			return
		}
	}
}

// pass advances the state and stores it. After an error the alerts stay as they are: ignorance resolves nothing.
func (s *Service) pass(ctx context.Context, state *alert.State, stored *row) error {
	now := time.Now()
	found, err := s.Findings(ctx)
	s.writing.Lock()
	defer s.writing.Unlock()
	changed := false
	if err == nil {
		s.mu.Lock()
		if s.state == nil {
			s.state, s.stored, s.published = state, stored, -1
		}
		changed = state.Step(found, now)
		s.mu.Unlock()
		s.publish()
	}
	stored.dirty = stored.dirty || changed
	stored.save(ctx, state)
	if changed {
		s.reportChanges(state.Affected(), now) // after the write, so that a crash repeats no call
	}
	return err
}

// publish is called with writing held.
func (s *Service) publish() {
	if revision := s.state.Revision(); revision != s.published {
		s.published = revision
		s.cfg.Revised()
	}
}

func (s *Service) reportChanges(affected alert.Affected, now time.Time) {
	if s.cfg.Changed != nil {
		for _, c := range affected.Since(s.affected) {
			s.cfg.Changed(c.Site, c.Type, c.Text, c.Firing, now)
		}
	}
	s.affected = affected
}

// dispatch gives each Receiver a sender, and each sender its alerts.
func (s *Service) dispatch(ctx context.Context, wg *sync.WaitGroup, receivers []*api.Receiver) {
	s.mu.Lock()
	before := s.senders
	s.mu.Unlock()
	senders := make(map[types.UID]*sender, len(receivers))
	for _, r := range receivers {
		one := before[r.UID]
		if one == nil {
			one = startSender(ctx, wg, s.cfg, r)
		}
		senders[r.UID] = one
		filter := s.receiverFilter(r)
		s.mu.Lock()
		views := s.state.Views(filter, alert.MessageProblems)
		s.mu.Unlock()
		one.offer(work{r, views})
	}
	s.mu.Lock()
	s.senders = senders
	s.mu.Unlock()
	deleted := before == nil // while another replica led
	for uid, one := range before {
		if senders[uid] == nil {
			one.stop()
			<-one.done
			deleted = true
		}
	}
	if deleted {
		s.prune(ctx, receivers)
	}
}

// List returns the alerts that fire at the sites that sees takes, and those about rollouts. With nil it returns all.
func (s *Service) List(ctx context.Context, sees func(labels map[string]string) bool) (alertapi.List, error) {
	return s.list(ctx, alert.Filter{Sites: sees, Rollouts: true}, access.Everything())
}

func (s *Service) list(ctx context.Context, filter alert.Filter, scope access.Scope) (alertapi.List, error) {
	receivers, _, _ := s.receivers.get()
	receivers = slices.DeleteFunc(slices.Clone(receivers), func(r *api.Receiver) bool { return !scope.SeesTeam(r.Spec.Team) })
	alerts, evaluated := s.firing(filter, listProblems)
	if !evaluated {
		found, err := s.Findings(ctx)
		if err != nil {
			return alertapi.List{}, err
		}
		alerts = alertsOf(alert.Snapshot(found, time.Now()).Views(filter, listProblems))
	}
	return alertapi.List{Alerts: alerts, Receivers: len(receivers)}, nil
}

// Summary counts the alerts of List, from memory. It counts none before the first pass.
func (s *Service) Summary(sees func(labels map[string]string) bool) alertapi.Summary {
	alerts, _ := s.firing(alert.Filter{Sites: sees, Rollouts: true}, 1)
	return alertapi.Summarize(alerts)
}

func (s *Service) firing(filter alert.Filter, maxProblems int) (alerts []alertapi.Alert, evaluated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == nil {
		return nil, false
	}
	return alertsOf(s.state.Views(filter, maxProblems)), true
}

func alertsOf(views []alert.View) []alertapi.Alert {
	alerts := make([]alertapi.Alert, len(views))
	for i := range views {
		alerts[i] = views[i].Alert
	}
	return alerts
}
