package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// answerFor lets the answer to a request leave the site before atoll restarts.
const answerFor = time.Second

// Store is what a Service needs of the datastore.
type Store interface {
	Status() datastore.Status
	Members() []*etcdserverpb.Member
	Confirm(context.Context) error
}

// Backups is the part of a recovery that follows the restart.
type Backups interface {
	NewestBackup(context.Context) (time.Time, error)
	Recovery(context.Context) (*survivor.Recovery, error)
	Settled(context.Context, survivor.Recovery) bool
	Do(context.Context, command.Request) (command.Response, error)
}

// Site is what a server has once it belongs to a site.
type Site struct {
	Store   Store
	Copies  func(context.Context) ([]survivor.Copy, error)
	Backups Backups
}

// Config is what a Service needs from the start.
type Config struct {
	Node  string
	Paths layout.Paths
	// Restart is the error with which a component makes atoll start again.
	Restart error
	Log     *slog.Logger
}

// Service notes until when a running server's data is current, and recovers the server on request. The datastore must
// be closed for that, so the service restarts atoll and Resume does the work. The zero value refuses every request.
type Service struct {
	cfg     Config
	restart chan struct{}
	site    atomic.Pointer[Site]

	observing  sync.Mutex // keeps an older observation from following a newer one
	mu         sync.Mutex
	contact    survivor.Contact
	restarting bool
}

// Attach hands over the parts that start later than the service.
func (s *Service) Attach(site Site) { s.site.Store(&site) }

// Component must be called once, before Attach.
func (s *Service) Component(cfg Config) run.Component {
	s.cfg, s.restart, s.contact = cfg, make(chan struct{}), storedContact(cfg.Paths)
	s.contact.Node = cfg.Node
	return run.Func("recovery", s.run)
}

func (s *Service) run(ctx context.Context, ready func()) error {
	ready()
	saved, savedAt := s.currentContact(), time.Time{}
	save := func() {
		if now := s.currentContact(); !reflect.DeepEqual(now, saved) {
			if err := survivor.Write(s.cfg.Paths.QuorumContact, now); err != nil { // the older time on disk stays true
				s.cfg.Log.Debug("the time of the last quorum is not stored", "err", err)
			}
			saved, savedAt = now, time.Now()
		}
	}
	defer save()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.restart:
			return fmt.Errorf("%w: to recover as the last survivor", s.cfg.Restart)
		case <-time.After(observeEvery):
		}
		if s.observe(ctx); time.Since(savedAt) >= saveEvery {
			save()
		}
	}
}

// Last returns the site's last recovery, or nil if there was none or the datastore does not answer.
func (s *Service) Last(ctx context.Context) *survivor.Recovery {
	site := s.site.Load()
	if site == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	r, _ := site.Backups.Recovery(ctx) // `atoll status` reports the error
	return r
}

// Do takes a step and reports the state after it.
func (s *Service) Do(ctx context.Context, r survivor.Request) (survivor.Report, error) {
	site := s.site.Load()
	if site == nil || !site.Store.Status().Serving {
		return survivor.Report{}, remedy.Wrap(survivor.ErrStarting,
			"try again in a minute; if `atoll status` shows that the datastore cannot start, stop atoll and run `atoll member recover` without --restart")
	}
	err := r.Use.Check()
	switch {
	case err != nil:
	case r.Begin:
		err = s.begin(site, r)
	case r.Use != "":
		_, err = site.Backups.Do(ctx, command.Request{Operation: command.Choose, Use: r.Use})
	}
	if err != nil {
		return survivor.Report{}, err
	}
	report := s.report(ctx, site, r.Alive)
	if r.Begin { // only now, because without quorum the report can take seconds, and it says what is lost
		time.AfterFunc(answerFor, func() { close(s.restart) })
	}
	return report, nil
}

func (s *Service) begin(site *Site, r survivor.Request) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restarting {
		return remedy.Wrap(errors.New("a recovery has begun already"), "run the command again in a minute")
	}
	if err := obstacle(s.cfg.Node, site.Store.Status(), site.Store.Members(), r.Alive); err != nil {
		return err
	}
	if err := survivor.Write(s.cfg.Paths.RecoveryRequest, request{Request: r}); err != nil {
		return fmt.Errorf("record the request to recover: %w", err)
	}
	s.restarting = true
	return nil
}

// obstacle holds the safety checks that need no restart. alive are servers that reach the hub, if not this one.
func obstacle(self string, status datastore.Status, members []*etcdserverpb.Member, alive []string) error {
	var others []string
	voters, present := 0, 0
	for _, m := range members {
		if m.IsLearner {
			continue
		}
		if voters++; m.Name == self {
			present++
		} else if slices.Contains(alive, m.Name) {
			present, others = present+1, append(others, m.Name)
		}
	}
	switch g := status.Group; {
	case g.Leader != 0:
		return remedy.Wrap(errors.New("the site has a quorum, so there is nothing to recover"), "`atoll status` shows what else is wrong")
	case g.Reachable >= g.Needed:
		return remedy.Wrap(errors.New("enough servers answer for a quorum"), "wait a minute for the election")
	case present > voters/2:
		return remedy.Wrap(fmt.Errorf("%s is not the last server: the hub also hears from %s", self, strings.Join(others, " and ")),
			"repair the network between the servers: they go on together")
	}
	return nil
}

func (s *Service) report(ctx context.Context, site *Site, alive []string) survivor.Report {
	s.observe(ctx)
	status := site.Store.Status()
	report := survivor.Report{
		Node: s.cfg.Node, Quorum: status.Group.Leader != 0, Recovery: s.Last(ctx),
		Obstacle: survivor.ProblemOf(obstacle(s.cfg.Node, status, site.Store.Members(), alive)),
	}
	report.Settled = report.Recovery != nil && site.Backups.Settled(ctx, *report.Recovery)
	if r, _ := survivor.Read[request](s.cfg.Paths.RecoveryRequest); r != nil { // Resume has logged a damaged one
		report.Refused = r.Refused
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	report.Contact, report.Restarting = s.contact, s.restarting
	return report
}

// ServeHTTP serves survivor.Path.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request survivor.Request
	var report survivor.Report
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4<<10)).Decode(&request)
	if err == nil {
		report, err = s.Do(r.Context(), request)
	}
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(survivor.ProblemOf(err)) // the caller notices a short answer
		return
	}
	_ = json.NewEncoder(w).Encode(report) // as above
}
