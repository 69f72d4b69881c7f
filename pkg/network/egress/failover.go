package egress

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	checkEvery = 2 * time.Second
	// firstDwell is how long a route may fail before the next is tried. It doubles with each pass over all routes, so
	// that a hub that is down is not flooded.
	firstDwell = 30 * time.Second
	maxDwell   = 5 * time.Minute
	// recheckAfter is how long a fallback is used before the configured route gets another try.
	recheckAfter  = time.Hour
	recordTimeout = 10 * time.Second
)

// Link is the connection that a Failover keeps alive.
type Link interface {
	// Online reports whether the connection is up and the peer has answered over it.
	Online() bool
	// Reconnect drops the connection, if there is one, and dials at once.
	Reconnect()
}

// Record remembers the route that worked last, for all servers of a site. Load returns the zero Route when none has
// been saved.
type Record interface {
	Load(ctx context.Context) (Route, error)
	Save(ctx context.Context, r Route) error
}

// Failover picks the route to the hub. The hub delivers the settings, so a wrong proxy or a removed CA would block its
// own correction. While the link is down, Failover tries in turn the configured route, the one that worked last, and
// a direct connection. It judges a route by the link itself, since a proxy may pass a probe and still block WebSocket.
type Failover struct {
	Configured func() Route
	// Active reports whether this server is the one that holds the link.
	Active func() bool
	Link   Link
	Record Record
	// Report, if set, is called with each new result of Problems, or with nil when there is none any more.
	Report func(problem error)
	Log    *slog.Logger

	mu       sync.Mutex
	fallback *Route // nil: the configured route
	dialled  Route
	problem  error
}

// Route returns the route to use now.
func (f *Failover) Route() Route {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fallback != nil {
		return *f.fallback
	}
	return f.Configured()
}

// Dial is Route for the Link's own attempts. The route that was dialled last gets the credit for a link that is up.
func (f *Failover) Dial() Route {
	r := f.Route()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dialled = r
	return r
}

func (f *Failover) lastDialled() Route {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dialled
}

// Problems reports a link that is up only because of a fallback.
func (f *Failover) Problems() []error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.problem == nil {
		return nil
	}
	return []error{f.problem}
}

// setProblem notes that the link is up over route. That is a problem unless route is the configured one.
func (f *Failover) setProblem(configured, route Route) {
	var problem error
	if route != configured {
		problem = remedy.Wrap(
			fmt.Errorf("the hub was not reachable with the site's settings (%s); connected with earlier ones (%s)", configured, route),
			"check proxy and certificateAuthorities in the SiteSettings; they are tried again when they change, and hourly")
	}
	f.mu.Lock()
	changed := fmt.Sprint(f.problem) != fmt.Sprint(problem)
	f.problem = problem
	f.mu.Unlock()
	if changed && f.Report != nil {
		f.Report(problem)
	}
}

// Name implements run.Component.
func (*Failover) Name() string { return "hub-route" }

// Run implements run.Component.
func (f *Failover) Run(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		if f.Active() {
			f.supervise(ctx, tick.C)
		}
		if !loop.WaitUntil(ctx, nil, tick.C) {
			return nil
		}
	}
}

// search is the state of one period in which this server holds the link.
type search struct {
	configured Route
	good       Route
	loaded     bool      // good has been read from the Record
	doubted    bool      // the configured route has had its second chance
	tries      int       // routes given up since the link was last up
	since      time.Time // when the link was last seen up, or the current route was chosen
	chosen     time.Time // when the current route was chosen
}

func (f *Failover) supervise(ctx context.Context, tick <-chan time.Time) {
	defer f.use(Route{}, Route{})
	defer f.setProblem(Route{}, Route{})
	s := search{configured: f.Configured(), since: time.Now(), chosen: time.Now()}
	jitter := rand.N(firstDwell / 3) // sites lose the hub at the same moment
	for f.Active() {
		if !s.loaded {
			f.load(ctx, &s)
		}
		routes := s.routes()
		switch {
		case f.Configured() != s.configured:
			s.configured, s.tries, s.doubted = f.Configured(), 0, false
			f.setProblem(s.configured, s.configured)
			f.choose(&s, s.configured)
		case f.Link.Online():
			f.linkUp(ctx, &s)
		case len(routes) > 1 && time.Since(s.since) >= retry.Exact(firstDwell, maxDwell, s.tries/len(routes))+jitter:
			s.tries++
			f.choose(&s, routes[(slices.Index(routes, f.Route())+1)%len(routes)])
		case f.lastDialled() != f.Route():
			f.Link.Reconnect() // the link was busy with an earlier attempt and has not tried this route yet
		}
		if !loop.WaitUntil(ctx, nil, tick) {
			return
		}
	}
}

func (s search) routes() []Route {
	routes := []Route{s.configured}
	for _, r := range []Route{s.good, {CAs: s.configured.CAs}} {
		// The zero Route, which an empty Record yields, adds nothing to the direct one.
		if !slices.Contains(routes, r) && (r != Route{} || s.configured.CAs == "") {
			routes = append(routes, r)
		}
	}
	return routes
}

func (f *Failover) load(ctx context.Context, s *search) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	good, err := f.Record.Load(ctx)
	if err != nil {
		f.Log.Debug("last working route to the hub not read", "err", err)
		return
	}
	s.good, s.loaded = good, true
}

func (f *Failover) linkUp(ctx context.Context, s *search) {
	route := f.lastDialled()
	if route != f.Route() && s.tries == 0 {
		f.Link.Reconnect() // an attempt from before the settings changed has succeeded
		return
	}
	s.tries, s.since = 0, time.Now()
	if route != s.configured && s.good == s.configured && !s.doubted {
		// The configured route has worked before. More likely than not, an outage ended during the fallback's turn.
		s.doubted = true
		f.choose(s, s.configured)
		return
	}
	s.doubted = s.doubted && route != s.configured
	f.use(s.configured, route)
	f.setProblem(s.configured, route)
	if s.loaded && route != s.good {
		ctx, cancel := context.WithTimeout(ctx, recordTimeout)
		defer cancel()
		if err := f.Record.Save(ctx, route); err != nil {
			f.Log.Debug("working route to the hub not saved", "err", err)
		} else {
			s.good = route
		}
	}
	if route != s.configured && time.Since(s.chosen) >= recheckAfter {
		f.choose(s, s.configured)
	}
}

func (f *Failover) choose(s *search, r Route) {
	s.since, s.chosen = time.Now(), time.Now()
	level := slog.LevelInfo
	if s.tries > len(s.routes()) { // an outage: every route has been logged once
		level = slog.LevelDebug
	}
	f.Log.Log(context.Background(), level, "connecting to the hub", "route", r.String(), "fallback", r != s.configured)
	f.use(s.configured, r)
	f.Link.Reconnect()
}

func (f *Failover) use(configured, r Route) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fallback = nil; r != configured {
		f.fallback = &r
	}
}
