// Package sessions is a node's end of shells, tunnels and reboots through the hub (internal/contract/session).
//
// The server that holds a channel to the hub serves a session itself or relays it to the node that it names. That node
// decides by its own allow list, which comes from its configuration file and never from the cluster: the hub writes to
// the cluster, and the cluster may be down. Only the assessment of a reboot uses the API.
package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

// PeerPath is where a node takes the sessions that a server relays.
const PeerPath = "/v1-atoll/session"

// Sessions at once, relayed ones included. They fit beside kubectl's into the streams of a channel, and a browser's
// connections through a tunnel leave room for a shell.
const (
	maxSessions = 56
	maxTunnels  = 48
)

var errStopping = errors.New("atoll is stopping on the node")

// Config is what a Service needs.
type Config struct {
	Node  string
	Allow session.AllowList
	Reach string // the setting hub-reach
	// Domain is the cluster's. An agent learns it when it joins.
	Domain func() string
	// Stopping reports whether atoll has been told to stop.
	Stopping func() bool
	Peers    *peers.Network
	// Resolve returns the addresses of a node, a Service or a host.
	Resolve func(ctx context.Context, name string) ([]netip.Addr, error)
	// Admit decides whether the site can spare a node. release is called if the node does not reboot after all.
	Admit func(ctx context.Context, r session.Request) (notes []string, release func(), err error)
	// Reboot returns the command that reboots this machine.
	Reboot func() (argv []string, err error)
	// Recover takes a step of a recovery from quorum loss. It is nil on a node without a datastore.
	Recover func(context.Context, survivor.Request) (survivor.Report, error)
	// Backups runs a command of `atoll backup`.
	Backups func(context.Context, command.Request) (command.Response, error)
	// Shell returns root's shell and home directory.
	Shell func() (path, home string)
	Audit func(event string, facts ...any)
}

// Service serves sessions. It is a run.Component.
type Service struct {
	cfg     Config
	running sync.WaitGroup

	mu      sync.Mutex
	open    map[*context.CancelCauseFunc]bool
	stopped bool
}

// New returns a service that answers at once.
func New(cfg Config) *Service { return &Service{cfg: cfg, open: map[*context.CancelCauseFunc]bool{}} }

// Name implements run.Component.
func (s *Service) Name() string { return "hub-sessions" }

// Run ends all sessions when ctx ends, and waits until the audit log has their ends.
func (s *Service) Run(ctx context.Context, ready func()) error {
	ready()
	<-ctx.Done()
	s.mu.Lock()
	s.stopped = true
	for cancel := range s.open {
		(*cancel)(errStopping)
	}
	s.mu.Unlock()
	s.running.Wait()
	return nil
}

func (s *Service) enter(ctx context.Context, kind session.Kind) (_ context.Context, leave func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return nil, nil, errStopping
	}
	if len(s.open) >= maxSessions || (kind == session.Tunnel && len(s.open) >= maxTunnels) {
		return nil, nil, fmt.Errorf("node %s has %d sessions open already", s.cfg.Node, len(s.open))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	s.open[&cancel] = true
	s.running.Add(1)
	return ctx, func() {
		cancel(nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, &cancel)
		s.running.Done()
	}, nil
}

// refusal is an error with its HTTP status. The hub tries another of the site's channels after a 502 only.
func refusal(status int, err error) error {
	return remedy.Wrap(&stream.RefusedError{Status: status, Detail: err.Error()}, "%s", remedy.Of(err))
}

// FromHub serves a session that arrives over a channel to the hub.
func (s *Service) FromHub(w http.ResponseWriter, r *http.Request) { s.handle(w, r, s.route) }

// FromServer serves a session that a server of the site has relayed. The caller has authenticated that server.
func (s *Service) FromServer(w http.ResponseWriter, r *http.Request) { s.handle(w, r, s.serve) }

// handle runs next, which returns an error only if it has not answered.
func (s *Service) handle(w http.ResponseWriter, r *http.Request, next func(http.ResponseWriter, *http.Request, session.Request) error) {
	request, err := session.ParseRequest(r.Header)
	if err == nil && (request.User == "" || request.ID == "") {
		err = errors.New("the hub does not say whose session this is")
	}
	if err != nil {
		stream.Refuse(w, http.StatusBadRequest, err)
		return
	}
	ctx, leave, err := s.enter(r.Context(), request.Kind)
	if err != nil {
		err = refusal(http.StatusTooManyRequests, err)
	} else {
		defer leave()
		if err = s.checkReach(request); err == nil {
			err = next(w, r.WithContext(ctx), request)
		}
	}
	if err != nil {
		s.audit("session.refused", request, "why", err.Error())
		stream.Refuse(w, stream.StatusOf(err, http.StatusInternalServerError), err)
	}
}

func (s *Service) audit(event string, r session.Request, more ...any) {
	s.cfg.Audit(event, slices.Concat([]any{"user", r.User}, r.Facts(), more)...)
}

func (s *Service) checkReach(r session.Request) error {
	roles := []string{"viewer", "operator", "admin"}
	if slices.Index(roles, s.cfg.Reach) >= slices.Index(roles, r.Role()) {
		return nil
	}
	what := string(r.Kind)
	if r.Kind == session.Backups {
		what = "request for backups"
	}
	return refusal(http.StatusForbidden, remedy.Wrap(
		fmt.Errorf("a %s needs the role %s, and hub-reach on %s is %s", what, r.Role(), s.cfg.Node, s.cfg.Reach),
		"only somebody with root on the site's servers can raise hub-reach"))
}

func (s *Service) route(w http.ResponseWriter, r *http.Request, request session.Request) (err error) {
	pass := s.serve
	if request.Node != "" && request.Node != s.cfg.Node {
		to := s.cfg.Peers.Routes(r.Context()).Client(request.Node)
		if !to.OverLAN && s.cfg.Peers.Node(request.Node) == nil {
			return refusal(http.StatusBadGateway, remedy.Wrap(fmt.Errorf("server %s knows no node %s", s.cfg.Node, request.Node),
				"check the name with `atoll fleet site show`"))
		}
		pass = func(w http.ResponseWriter, r *http.Request, request session.Request) error {
			return s.relay(w, r, request, to)
		}
	}
	if request.Kind != session.Reboot {
		return pass(w, r, request)
	}
	notes, release, err := s.cfg.Admit(r.Context(), request)
	if errors.Is(err, maintenance.ErrWait) {
		return refusal(http.StatusLocked, err)
	}
	if err != nil {
		return refusal(http.StatusConflict, err)
	}
	request.Notes = notes
	if err = pass(w, r, request); err != nil {
		release()
	}
	return err
}

func (s *Service) relay(w http.ResponseWriter, r *http.Request, request session.Request, to peers.Client) error {
	out := r.Clone(r.Context())
	out.Method = http.MethodPost
	maps.Copy(out.Header, request.Header())
	err := stream.Relay(w, out, to.HTTP.Transport, to.URL(PeerPath))
	switch status := stream.StatusOf(err, 0); {
	case err == nil:
		return nil
	case status == http.StatusNotFound:
		err = remedy.Wrap(fmt.Errorf("the version of atoll on node %s has no sessions", request.Node), "upgrade the node")
	case status == 0 || status == http.StatusServiceUnavailable:
		err = remedy.Wrap(fmt.Errorf("server %s cannot reach node %s: %w", s.cfg.Node, request.Node, err),
			"if the machine is on but atoll is not, reach its sshd with `atoll fleet tunnel`")
	default:
		return err
	}
	return refusal(http.StatusBadGateway, err)
}

// action is a session that is ready to begin. It returns how the session ended.
type action func(ctx context.Context, conn *stream.Conn) (outcome string, err error)

func (s *Service) serve(w http.ResponseWriter, r *http.Request, request session.Request) error {
	act, discard, err := s.prepare(r.Context(), request)
	if err != nil {
		return err
	}
	defer discard()
	conn, err := stream.Accept(w, r)
	if err != nil {
		return nil //nolint:nilerr // Accept has answered
	}
	conn.KeepAlive(session.PingEvery, session.PingTimeout)
	ctx, cancel := context.WithTimeoutCause(r.Context(), request.For, session.ErrExpired)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Abort(context.Cause(ctx)) })()
	began := time.Now()
	s.audit("session.open", request)
	outcome, err := act(ctx, conn)
	if err != nil {
		outcome = cmp.Or(conn.Err(), err).Error()
	}
	s.audit("session.close", request, "took", time.Since(began).Round(time.Millisecond).String(), "why", outcome)
	conn.Abort(err)
	return nil
}

// prepare makes every check that can refuse a session.
func (s *Service) prepare(ctx context.Context, r session.Request) (_ action, discard func(), err error) {
	switch {
	case r.Node != "" && r.Node != s.cfg.Node:
		return nil, nil, refusal(http.StatusBadGateway, fmt.Errorf("this is node %s, not %s", s.cfg.Node, r.Node))
	case r.Kind == session.Tunnel:
		return s.prepareTunnel(ctx, r)
	case r.Kind == session.Backups, r.Kind == session.Restore:
		// They need no entry in the allow list: with the same hub-reach, the hub may delete the claim.
		return func(ctx context.Context, conn *stream.Conn) (string, error) { return s.backups(ctx, conn, r) }, func() {}, nil
	case !s.cfg.Allow.Allows(r.Kind):
		return nil, nil, s.notAllowed(string(r.Kind))
	case r.Kind == session.Recover:
		return s.prepareRecovery(ctx, r)
	case r.Kind == session.Reboot:
		argv, err := s.cfg.Reboot()
		return func(ctx context.Context, conn *stream.Conn) (string, error) { return reboot(ctx, conn, r, argv) }, func() {}, err
	}
	return func(_ context.Context, conn *stream.Conn) (string, error) { return s.shell(conn, r) }, func() {}, nil
}

func (s *Service) notAllowed(entry string) error {
	return refusal(http.StatusForbidden, remedy.Wrap(fmt.Errorf("%s is not on the allow list of node %s", entry, s.cfg.Node),
		"as root on that node, add it to hub-allow and restart atoll; `atoll config view` there shows where the list is set"))
}

// awaitStart keeps a command from running twice when the hub has given up on a slow channel and tried another.
func awaitStart(conn *stream.Conn) error {
	m, err := session.ReadMessage(conn)
	if err == nil && m.Type != session.Start {
		err = fmt.Errorf("unexpected message of type %q", m.Type)
	}
	return err
}
