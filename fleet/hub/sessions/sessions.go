// Package sessions is the hub's end of shells, tunnels and reboots (internal/contract/session).
//
// The replica that a user calls authorizes, audits and records the session, whichever replica holds the site's channel.
// Recordings are encrypted in the sites database, out of reach of root on the node. A shell that cannot be recorded
// does not start, or ends.
package sessions

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

const (
	perUser = 256
	inAll   = 2000
	// recheckEvery is how long a session may outlive its token or its site's labels. Changes of grants are announced.
	recheckEvery = 2 * time.Second
)

var errStopping = remedy.Wrap(errors.New("the hub is stopping"), "run the command again")

// Config is what a Service needs.
type Config struct {
	User       func(*http.Request) (user.Info, error)
	StillValid func(context.Context, *http.Request) bool
	Rules      *access.Rules
	Site       func(name string) (*api.Site, bool)
	Dial       func(ctx context.Context, site string, r session.Request) (*stream.Conn, error)
	Store      Store
	Keys       *secrets.Keyring // encrypt recordings
	Audit      func(event, user string, facts ...any)
	Log        *slog.Logger
}

// Service serves sessions and their recordings.
type Service struct {
	cfg      Config
	stopping chan struct{}
	running  sync.WaitGroup

	mu      sync.Mutex
	byUser  map[string]int
	open    int
	stopped bool
}

// New returns a service that works until Stop.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, stopping: make(chan struct{}), byUser: map[string]int{}}
}

// Routes returns the service's routes.
func (s *Service) Routes() []route.Route {
	reader := route.User("any user; other users' recordings need a grant with `replay`", s.authenticate)
	return []route.Route{{
		Pattern: "GET /v1/sites/{site}/session", Summary: "Open a shell, a tunnel or another session on a node",
		Caller: route.User("a grant for that kind of session", s.authenticate), Scope: route.PerSite,
		Region:  route.AtRegion,
		Handler: route.Stream(s.serveSession),
	}, {
		Pattern: "GET /v1/recordings", Name: "listRecordings",
		Summary: "List a page of recorded shells, the newest first",
		Query: []route.Param{
			{Name: "site", Summary: "Only those of this site"},
			{Name: "before", Summary: "The last ID of the previous page"},
		},
		Caller: reader, Scope: route.Filtered, Handler: route.List(s.serveRecordings),
	}, {
		Pattern: "GET /v1/recordings/{id}", Name: "getRecording", Summary: "Show the transcript of a shell",
		Caller: reader, Scope: route.PerSite, Handler: route.JSON(s.serveTranscript),
	}}
}

func (s *Service) authenticate(r *http.Request) (user.Info, error) {
	who, err := s.cfg.User(r)
	if err != nil {
		return nil, route.Fail(http.StatusUnauthorized,
			remedy.Wrap(errors.New("the hub does not know you"), "log in: atoll fleet login"))
	}
	return who, nil
}

// Stop ends all sessions, and waits until their recordings are stored.
func (s *Service) Stop() {
	s.mu.Lock()
	if !s.stopped {
		s.stopped = true
		close(s.stopping)
	}
	s.mu.Unlock()
	s.running.Wait()
}

func (s *Service) enter(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return errStopping
	}
	if s.open >= inAll || s.byUser[name] >= perUser {
		return fmt.Errorf("too many sessions are open: the limit is %d for a user and %d in all", perUser, inAll)
	}
	s.open++
	s.byUser[name]++
	s.running.Add(1)
	return nil
}

func (s *Service) leave(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
	if s.byUser[name]--; s.byUser[name] == 0 {
		delete(s.byUser, name)
	}
	s.running.Done()
}

// idAt returns the beginning of the IDs of a time. IDs sort by time, which lists and pruning rely on.
func idAt(t time.Time) string { return t.UTC().Format("20060102-150405-") }

func newID(now time.Time) string {
	var suffix [4]byte
	_, _ = rand.Read(suffix[:]) // never fails
	return idAt(now) + hex.EncodeToString(suffix[:])
}

// authorize does not reveal whether a site outside the user's grants exists.
func (s *Service) authorize(who user.Info, name string, r session.Request) error {
	site, ok := s.cfg.Site(name)
	kind := r.Kind
	if kind == session.Backups { // a role may stand in for this right
		kind = session.Restore
	}
	allowed := ok && (s.cfg.Rules.AllowsSession(who, string(kind), labels.Set(site.Labels)) || s.roleAllows(who, r, site))
	switch {
	case !ok && s.cfg.Rules.Of(who).Everywhere(access.View):
		return remedy.Wrap(fmt.Errorf("there is no site %s", name), "see `atoll fleet site list`")
	case !allowed && r.Kind == session.Backups:
		return remedy.Wrap(fmt.Errorf("no grant gives %s the role %s at a site named %s", who.GetName(), r.Role(), name),
			"check the name, or let an administrator run: atoll fleet user grant %s --role %s --sites SELECTOR", who.GetName(), r.Role())
	case !allowed:
		return remedy.Wrap(fmt.Errorf("no grant gives %s the right %s at a site named %s", who.GetName(), kind, name),
			"check the name, or let an administrator run: atoll fleet user grant %s --sessions %s %s", who.GetName(), kind, s.grantFlags(who, kind))
	case site.Status.Phase == api.PhaseRevoked:
		return fmt.Errorf("the key of site %s was revoked", name)
	case site.Status.Adopted:
		return remedy.Wrap(fmt.Errorf("site %s is an adopted cluster: atoll does not run its nodes, so it has no shells, tunnels or reboots", name),
			"use `kubectl debug node/NAME` or `kubectl port-forward` with the kubeconfig from `atoll fleet kubeconfig`")
	case kind == session.Recover && site.Status.AssumedCapability() >= wire.CapabilityTrade:
		// An outdated site that has lost its quorum cannot upgrade.
	case site.Status.Outdated():
		return remedy.Wrap(fmt.Errorf("site %s: %s", name, api.OutdatedCause), api.OutdatedRemedy)
	case kind == session.Restore && site.Status.AssumedCapability() < wire.CapabilityBackupCommands:
		return remedy.Wrap(fmt.Errorf("the version of atoll at site %s takes no commands for its backups from the hub", name),
			"upgrade the site, or run `atoll backup` on one of its servers; with --key, `list` and `fetch` need neither")
	}
	return nil
}

// roleAllows reports whether a request needs no right of its own, and the user has its role.
func (s *Service) roleAllows(who user.Info, r session.Request, site *api.Site) bool {
	role, _ := access.ParseRole(r.Role())
	return r.Kind == session.Backups && s.cfg.Rules.Of(who).Role(labels.Set(site.Labels)) >= role
}

// grantFlags suggest a grant that does not demote the user: a first grant replaces the role that RBAC gave.
func (s *Service) grantFlags(who user.Info, kind session.Kind) string {
	if s.cfg.Rules.Of(who).Everywhere(access.Administer) {
		return "--role admin"
	}
	role, _ := access.SessionRole(string(kind))
	return "--role " + role.String() + " --sites SELECTOR"
}

func (s *Service) serveSession(w http.ResponseWriter, r *http.Request, who user.Info) {
	request, err := session.ParseRequest(r.Header)
	if err != nil {
		stream.Refuse(w, http.StatusBadRequest, err)
		return
	}
	site, began := r.PathValue("site"), time.Now()
	request.ID, request.User, request.Notes = newID(began), who.GetName(), nil
	facts := append([]any{"site", site}, request.Facts()...)
	refuse := func(status int, err error) {
		s.cfg.Audit("session.refused", request.User, append(facts, "why", err.Error())...)
		stream.Refuse(w, status, err)
	}
	if err := s.authorize(who, site, request); err != nil {
		refuse(http.StatusForbidden, err)
		return
	}
	if err := s.enter(request.User); err != nil {
		refuse(http.StatusTooManyRequests, err)
		return
	}
	defer s.leave(request.User)

	ctx, end := s.guard(r, who, site, request)
	defer end()
	node, err := s.cfg.Dial(ctx, site, request)
	if err != nil {
		refuse(stream.StatusOf(err, http.StatusBadGateway), cmp.Or(context.Cause(ctx), err))
		return
	}
	defer node.Abort(stream.ErrBroken) // unless the session has ended otherwise
	var rec *recorder
	if request.Kind == session.Shell {
		if rec, err = startRecording(ctx, s.cfg.Store, codec{s.cfg.Keys}, site, request, began); err != nil {
			refuse(http.StatusServiceUnavailable, err)
			return
		}
	}
	s.cfg.Audit("session.open", request.User, facts...)
	var result []any
	outcome := "the client's handshake failed"
	if client, err := stream.Accept(w, r); err == nil {
		outcome, result = relay(ctx, client, node, request, rec)
	}
	if err := rec.finish(ctx, outcome); err != nil {
		s.cfg.Log.Error("the end of a shell is not recorded", "session", request.ID, "err", err)
	}
	facts = []any{"site", site, "session", request.ID, "kind", request.Kind, "took", time.Since(began).Round(time.Millisecond).String(), "why", outcome}
	s.cfg.Audit("session.close", request.User, append(facts, result...)...)
}

// guard returns a context that ends, with the cause, when a session has to.
func (s *Service) guard(r *http.Request, who user.Info, site string, request session.Request) (_ context.Context, end func()) {
	// The request's context would end without a cause that the user could be told.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(r.Context()))
	credentials := &http.Request{Header: http.Header{"Authorization": r.Header.Values("Authorization")}}
	var wg sync.WaitGroup
	wg.Go(func() {
		expiry, tick := time.NewTimer(request.For), time.NewTicker(recheckEvery)
		defer expiry.Stop()
		defer tick.Stop()
		for ctx.Err() == nil {
			changed := s.cfg.Rules.Changed()
			check, stop := context.WithTimeout(ctx, recheckEvery)
			if s.authorize(who, site, request) != nil || !s.cfg.StillValid(check, credentials) {
				cancel(session.ErrRevoked)
			}
			stop()
			select {
			case <-ctx.Done():
			case <-changed:
			case <-tick.C:
			case <-r.Context().Done(): // a login has ended, or the user has left before the upgrade
				cancel(session.ErrRevoked)
			case <-expiry.C:
				cancel(session.ErrExpired)
			case <-s.stopping:
				cancel(errStopping)
			}
		}
	})
	return ctx, func() { cancel(nil); wg.Wait() }
}
