// Package dashboard shows the fleet to people in a browser, live: all sites at once, rollouts and their waves, one site, one app.
//
// Data: the hub puts what it knows of sites into a Fleet, which is small, in memory, and gives every change a number. A browser fetches the
// whole fleet once, in columns, filters and groups it by itself, and then polls for what has changed since (poll.go). Nothing is
// queued for a browser: each round asks for the rows with a higher number than the last, so one that is slow or was away gets less often
// what others get at once.
//
// Security: pages are static files of this package under a strict Content-Security-Policy; all data is JSON and is shown as text. A person
// signs in with a token, as for kubectl, and gets a session (sessions.go). Each request is the token's owner's, whose rights are asked every
// time; a token that is revoked ends its sessions. Requests that change something need a header that other origins cannot send.
//
// Failure: nothing here is the truth of anything. After a restart of the hub browsers fetch again by themselves.
package dashboard

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"
)

// Errors that the parts of the hub behind the dashboard return.
var (
	ErrNobody    = errors.New("not signed in")
	ErrForbidden = errors.New("not allowed")
	ErrNotFound  = errors.New("not found")
	ErrWrong     = errors.New("cannot be done")
)

// Viewer is who looks, and what he may see.
type Viewer struct {
	Name string
	// Role is viewer, operator or admin, for people to read.
	Role string
	// Scope is the same for viewers who may see the same.
	Scope string
	// Sees tells whether a site with these labels is shown; nil is all.
	Sees func(labels map[string]string) bool
	// Steers tells whether the buttons of rollouts make sense. Whether they work is decided when they are pressed.
	Steers bool
	// Enrols tells whether the enrolment page makes sense, and Audits whether every audit event is shown.
	Enrols, Audits bool
	// Team is set for a viewer who is in a team and may not see all sites in full. Sees then covers the ordinary grants.
	Team *TeamView
	// Limited is set if the viewer steers, but is no operator of all sites.
	Limited bool
}

// sees tells whether a viewer may know of a site.
func (v *Viewer) sees(labels map[string]string) bool { return v.Sees == nil || v.Sees(labels) }

// Backend is the rest of the hub, as far as the dashboard asks it for single things. Errors are those of this package.
type Backend interface {
	// Check returns whom a token belongs to. Errors: ErrNobody, ErrForbidden when he may see nothing at all.
	Check(ctx context.Context, token string) (*Viewer, error)
	// Site returns all that is known of a site.
	Site(ctx context.Context, name string) (*SiteDetail, error)
	// App returns what is known of an app, and where it is, by site.
	App(ctx context.Context, name string) (*AppDetail, []AppAt, error)
	// Changes returns what a release changes against the one before it, for who may read the repository.
	Changes(ctx context.Context, token, release string) (*Changes, error)
	// Steer does what a person wants of a rollout, as that person.
	Steer(ctx context.Context, token, rollout string, wish Wish) error
}

// Config is what the dashboard needs.
type Config struct {
	Fleet    *Fleet
	Backend  Backend
	Sessions *Sessions
	Alerts   Alerts // may be nil
	Trail    Trail  // may be nil
	SSO      SSO    // nil without single sign-on
	Version  string // of this program
	Log      *slog.Logger
	// Every is how often browsers are sent what has changed; half a second when 0.
	Every time.Duration
}

// Dashboard is the handler of /ui/.
type Dashboard struct {
	cfg   Config
	mux   *http.ServeMux
	files *files
	feeds feedCache
	done  chan struct{}
	once  sync.Once
}

const (
	sendEvery  = 500 * time.Millisecond
	aliveAfter = 30 // of those a line is sent in any case, so that both ends notice a broken connection: api.js knows how long that is
)

// New makes the handler. It starts nothing.
func New(cfg Config) (*Dashboard, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Every == 0 {
		cfg.Every = sendEvery
	}
	files, err := loadFiles()
	if err != nil {
		return nil, err
	}
	d := &Dashboard{cfg: cfg, mux: http.NewServeMux(), files: files, done: make(chan struct{})}
	d.routes()
	return d, nil
}

// Close ends the streams to browsers, which come back by themselves. Other requests go on.
func (d *Dashboard) Close() { d.once.Do(func() { close(d.done) }) }

// routes lists all paths. Pages are one file; the browser reads the path.
func (d *Dashboard) routes() {
	d.mux.HandleFunc("GET /ui/assets/{name}", d.asset)
	d.mux.HandleFunc("GET /ui/{$}", d.page)
	for _, page := range []string{
		"rollouts", "rollouts/{name}", "sites/{name}", "apps", "apps/{name}", "alerts", "audit", "enrolment",
		"runs", "runs/{name}", "host-updates", "host-updates/{name}", "regions", "regions/{name}", "availability",
		"sources", "sites/{name}/apps/{app}",
	} {
		d.mux.HandleFunc("GET /ui/"+page, d.page)
	}
	d.ssoRoutes()
	d.mux.HandleFunc("POST /ui/login", d.login)
	d.mux.HandleFunc("POST /ui/logout", d.logout)
	d.mux.HandleFunc("GET /ui/api/session", d.session)
	d.mux.HandleFunc("GET /ui/api/board", d.forTeams((*Dashboard).board))
	d.mux.HandleFunc("GET /ui/api/alerts", d.forTeams((*Dashboard).alerts))
	d.mux.HandleFunc("GET /ui/api/audit", d.signedIn(d.audit))
	d.mux.HandleFunc("GET /ui/api/sites", d.forTeams((*Dashboard).sites))
	d.mux.HandleFunc("GET /ui/api/sites/{name}", d.forTeams((*Dashboard).site))
	d.mux.HandleFunc("GET /ui/api/sites/{name}/apps/{app}", d.forTeams((*Dashboard).objects))
	d.mux.HandleFunc("GET /ui/api/sources", d.forTeams((*Dashboard).sources))
	d.mux.HandleFunc("GET /ui/api/apps/{name}", d.forTeams((*Dashboard).app))
	d.mux.HandleFunc("GET /ui/api/releases/{name}/changes", d.forTeams((*Dashboard).changes))
	d.mux.HandleFunc("GET /ui/api/rollouts/{name}/refusals", d.forTeams((*Dashboard).refusals))
	d.mux.HandleFunc("POST /ui/api/rollouts/{name}", d.forTeams((*Dashboard).steer))
	d.mux.HandleFunc("GET /ui/events", d.forTeams((*Dashboard).events))
}

// policy lets a page do what this package's files do, and nothing else: no script or style in the page, no other host.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Protect sets the headers that answers to browsers carry.
func Protect(h http.Header) {
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Strict-Transport-Security", "max-age=31536000")
	h.Set("Permissions-Policy", "camera=(), geolocation=(), microphone=(), payment=(), usb=()")
}

// ServeHTTP implements http.Handler.
func (d *Dashboard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	Protect(w.Header())
	d.mux.ServeHTTP(w, r)
}
