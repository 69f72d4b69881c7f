package reach

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/link/channel"
)

// HubConfig is what the hub's end needs.
type HubConfig struct {
	// Who knows the caller of a request.
	Who func(r *http.Request) (user.Info, error)
	// Still tells whether the credentials of a request are good now, without looking at what is remembered.
	Still func(ctx context.Context, r *http.Request) bool
	Rules *access.Rules
	// Labels returns those of a site, and whether there is such a site.
	Labels func(site string) (labels.Set, bool)
	// Away says in a sentence how a site was when it was heard of last; it is for people.
	Away func(site string) string
	// RefuseTeams says why a user who has only teams at a site cannot reach the site now, or returns "". If it is nil,
	// teams give no access.
	RefuseTeams func(site string) string
	// Sites sends requests over the channels: http://SITE/path.
	Sites http.RoundTripper
	// Record writes into the audit log.
	Record func(event, who string, facts ...any)
	Log    *slog.Logger
}

// Hub is the hub's end: the http.Handler of Prefix.
type Hub struct {
	cfg      HubConfig
	proxy    *httputil.ReverseProxy
	sessions *sessions
	reads    reads
	again    chan struct{}
	drained  context.Context //nolint:containedctx // of what other hubs answer in place of this one
	drain    context.CancelFunc
}

// recheckEvery is how long the right to an open session may outlive what gave it, when nothing announces the change.
const recheckEvery = 3 * time.Second

// NewHub returns a handler that answers at once. Run looks after what is open.
func NewHub(cfg HubConfig) *Hub {
	h := &Hub{cfg: cfg, sessions: newSessions(), again: make(chan struct{}, 1)}
	h.drained, h.drain = context.WithCancel(context.Background())
	h.proxy = &httputil.ReverseProxy{
		Rewrite: h.rewrite, Transport: cfg.Sites, FlushInterval: -1, BufferPool: newBuffers(), ModifyResponse: tame, ErrorHandler: h.failed,
		ErrorLog: slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
	}
	return h
}

// Run ends sessions whose right is gone until ctx ends.
func (h *Hub) Run(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(recheckEvery)
	defer tick.Stop()
	for {
		changed := h.cfg.Rules.Changed()
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-changed:
		case <-h.again:
		}
		h.sessions.recheck()
	}
}

// Recheck looks at all open sessions soon: a token was deleted.
func (h *Hub) Recheck() {
	select {
	case h.again <- struct{}{}:
	default:
	}
}

// Drain ends all sessions and takes no new ones.
func (h *Hub) Drain() {
	h.drain()
	h.sessions.drain()
}

// Until returns a context that ends when the hub is drained, for a request that another hub answers in its place. end is called afterwards.
func (h *Hub) Until(ctx context.Context) (until context.Context, end func()) {
	until, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(h.drained, func() { cancel(errDrained) })
	return until, func() { stop(); cancel(nil) }
}

// Open is how many sessions are open.
func (h *Hub) Open() int { return len(h.sessions.list()) }

type sessionKey struct{}

// ServeHTTP implements http.Handler.
func (h *Hub) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	site, rest, ok := split(r.URL.Path)
	if !ok {
		refuse(w, rest, http.StatusNotFound, metav1.StatusReasonNotFound, "the Kubernetes API of a site is at "+Prefix+"SITE"+middle+"/")
		return
	}
	// A browser sends a cookie along wherever a page asks it to; what has an API behind it takes only what a client sends on purpose.
	r.Header.Del("Cookie")
	who, err := h.cfg.Who(r)
	if err != nil {
		refuse(w, rest, http.StatusUnauthorized, metav1.StatusReasonUnauthorized, "the hub does not know you: log in with `atoll fleet login`")
		return
	}
	scope := h.cfg.Rules.Of(who)
	role, teams, refusal := h.role(who, site), h.teams(scope, site), ""
	switch {
	case role == access.None && teams == "":
		refusal = "no grant and no role gives it"
	case role == access.None:
		refusal = h.refuseTeam(scope, r, site, rest)
	}
	if refusal != "" {
		h.cfg.Record("reach.refused", who.GetName(), "site", site, "verb", r.Method, "path", rest)
		refuse(w, rest, http.StatusForbidden, metav1.StatusReasonForbidden, who.GetName()+" may not reach site "+site+": "+refusal)
		return
	}
	if r.Header.Get("Impersonate-User") != "" || r.Header.Get("Impersonate-Group") != "" || r.Header.Get("Impersonate-Uid") != "" {
		// To leave it out would be to act with more rights than the caller meant to use.
		h.cfg.Record("reach.refused", who.GetName(), "site", site, "verb", r.Method, "path", rest, "as", r.Header.Get("Impersonate-User"))
		refuse(w, rest, http.StatusForbidden, metav1.StatusReasonForbidden, "nobody acts as somebody else through the hub: leave out --as")
		return
	}
	h.serve(w, r, &session{id: newID(), user: who.GetName(), site: site, rest: rest, role: role, teams: teams, began: time.Now()}, who, rest)
}

// role is what somebody may do at a site. A site that does not exist is nobody's.
func (h *Hub) role(who user.Info, site string) access.Role {
	set, ok := h.cfg.Labels(site)
	if !ok {
		return access.None
	}
	return h.cfg.Rules.Of(who).Role(set)
}

func (h *Hub) serve(w http.ResponseWriter, r *http.Request, s *session, who user.Info, rest string) {
	ctx, cancel := context.WithCancelCause(context.WithValue(r.Context(), sessionKey{}, s))
	defer cancel(nil)
	s.cancel = cancel
	proof := &http.Request{Header: http.Header{"Authorization": r.Header.Values("Authorization")}, TLS: r.TLS} // not the whole of r, which may be large
	s.still = func() bool {
		check, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		return h.cfg.Still(check, proof) && h.role(who, s.site) >= s.role && (s.teams == "" || h.teams(h.cfg.Rules.Of(who), s.site) == s.teams)
	}
	if err := h.sessions.enter(s); err != nil {
		code, reason := http.StatusTooManyRequests, metav1.StatusReasonTooManyRequests
		if errors.Is(err, errDrained) {
			code, reason = http.StatusServiceUnavailable, metav1.StatusReasonServiceUnavailable
		}
		refuse(w, rest, code, reason, err.Error())
		return
	}
	defer h.sessions.leave(s)
	facts := []any{"site", s.site, "role", s.role.String(), "session", s.id, "verb", r.Method, "path", rest}
	if s.teams != "" {
		facts = append(facts, "teams", s.teams)
	}
	tells := h.tells(r, s, rest)
	if isUpgrade(r) || strings.HasSuffix(rest, "/log") {
		h.cfg.Record("reach.open", s.user, append(facts, "query", r.URL.RawQuery)...)
		facts = []any{"site", s.site, "session", s.id}
		defer func() {
			h.cfg.Record("reach.close", s.user, append(facts, "took", time.Since(s.began).Round(time.Millisecond).String(), "why", causeOf(ctx))...)
		}()
	} else if tells {
		answer := &noted{ResponseWriter: w}
		w = answer
		defer func() { h.cfg.Record("reach", s.user, append(facts, "status", answer.status)...) }()
	}
	h.proxy.ServeHTTP(w, r.WithContext(ctx))
}

// tells whether a request is one for the audit log: every change, every look at secrets, and the first of other looks in a while.
func (h *Hub) tells(r *http.Request, s *session, rest string) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead || strings.Contains(rest, "/secrets") || strings.Contains(rest, "/proxy") {
		return true
	}
	return h.reads.first(s.user, s.site, s.began)
}

func causeOf(ctx context.Context) string {
	switch err := context.Cause(ctx); {
	case errors.Is(err, errDrained), errors.Is(err, errRevoked):
		return err.Error()
	}
	return "ended"
}

// rewrite makes the request that goes to the site.
func (h *Hub) rewrite(p *httputil.ProxyRequest) {
	s := p.In.Context().Value(sessionKey{}).(*session)
	strip(p.Out.Header)
	reroute(p.Out.URL, Prefix+s.site+middle, wire.PathReach)
	p.Out.URL.Scheme, p.Out.URL.Host, p.Out.Host = "http", s.site, s.site
	p.Out.Header.Set(wire.HeaderReachUser, url.QueryEscape(s.user))
	p.Out.Header.Set(wire.HeaderReachRole, s.role.String())
	p.Out.Header.Set(wire.HeaderReachSession, s.id)
	if s.teams != "" {
		p.Out.Header.Set(headerTeams, s.teams)
	}
}

// tame takes from an answer what would work on the hub's own pages in a browser: the site is another authority.
func tame(answer *http.Response) error {
	for _, name := range []string{"Set-Cookie", "Clear-Site-Data", "Service-Worker-Allowed", "Strict-Transport-Security", "Access-Control-Allow-Origin", "Access-Control-Allow-Credentials", "Alt-Svc"} {
		answer.Header.Del(name)
	}
	answer.Header.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	answer.Header.Set("X-Content-Type-Options", "nosniff")
	return EndWell(answer)
}

// EndWell lets an answer come to its end when the hub is drained: watchers and readers of logs know what to do then.
func EndWell(answer *http.Response) error {
	if answer.StatusCode != http.StatusSwitchingProtocols {
		answer.Body = &drainable{ReadCloser: answer.Body, ctx: answer.Request.Context()}
	}
	return nil
}

// drainable is the body of such an answer.
type drainable struct {
	io.ReadCloser
	ctx context.Context //nolint:containedctx // of the request to which the body belongs
}

func (d *drainable) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != nil && errors.Is(context.Cause(d.ctx), errDrained) {
		err = io.EOF
	}
	return n, err
}

// failed answers when the site could not be asked.
func (h *Hub) failed(w http.ResponseWriter, r *http.Request, err error) {
	s := r.Context().Value(sessionKey{}).(*session)
	rest := s.rest
	switch cause := context.Cause(r.Context()); {
	case errors.Is(cause, errRevoked):
		refuse(w, rest, http.StatusUnauthorized, metav1.StatusReasonUnauthorized, errRevoked.Error())
	case errors.Is(cause, errDrained):
		refuse(w, rest, http.StatusServiceUnavailable, metav1.StatusReasonServiceUnavailable, errDrained.Error())
	case r.Context().Err() != nil: // the caller is gone
	case errors.Is(err, channel.ErrOffline) && s.role == access.None: // Away describes the site's nodes and uplink
		refuse(w, rest, http.StatusBadGateway, metav1.StatusReasonServiceUnavailable, "site "+s.site+" is offline")
	case errors.Is(err, channel.ErrOffline):
		// Not 503, after which clients try again and again.
		refuse(w, rest, http.StatusBadGateway, metav1.StatusReasonServiceUnavailable, "site "+s.site+" cannot be reached: "+h.cfg.Away(s.site))
	default:
		h.cfg.Log.Debug("a site did not answer", "site", s.site, "err", err)
		refuse(w, rest, http.StatusBadGateway, metav1.StatusReasonServiceUnavailable, "site "+s.site+" did not answer: the connection to it broke, or has too many requests")
	}
}

// noted remembers the status of an answer.
type noted struct {
	http.ResponseWriter
	status int
}

func (n *noted) WriteHeader(status int) {
	n.status = status
	n.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController through.
func (n *noted) Unwrap() http.ResponseWriter { return n.ResponseWriter }

func newID() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
