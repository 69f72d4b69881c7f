// Package supervisor runs a node's ingress proxy as a process that outlives atoll, and keeps it on the latest route table.
//
// The supervisor binds the ports and passes the sockets to the proxy, which runs without root. Both hold the sockets, so
// either can be replaced without a refused connection:
//
//   - After atoll restarts, the supervisor finds the proxy by its control socket and gets the sockets back.
//   - After an upgrade or a rollback, the proxy runs another binary than Config.Binary. The supervisor starts a new proxy on
//     the same sockets, and drains the old one when the new one has its routes.
//   - After a crash of the proxy, new connections wait in the sockets' queues until the next proxy accepts them.
//
// Both hold the counts of requests too, so those begin again only when both end, as at a reboot. A crash of the proxy
// loses the requests since the last check, and an upgrade those that the old proxy answers while it drains.
//
// Files in Config.Dir:
//
//	routes.json    the last table, served after a reboot until the first Apply; mode 0600, because it holds private keys
//	proxy-*.sock   the control socket of each proxy that is not draining
//	proxy.log      the proxies' log, with one older file proxy.log.1
//	access.log     the requests of the rules that ask for it, with one older file access.log.1
//	failed.log     the failed requests of all rules, with one older file failed.log.1
//
// With an empty table no process runs and no port is bound.
package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/ingress/control"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// BinaryName is the name of the proxy's binary in the bin directory of the runtime bundle.
const BinaryName = "atoll-ingress"

// checkInterval is how often the supervisor retries what has failed and checks that the proxy responds.
const checkInterval = 2 * time.Second

// Config is what the supervisor needs from the node.
type Config struct {
	Dir string // created with the first table that has a listener
	// Binary is the absolute path of atoll-ingress. The path must change when the content does, as a bundle's path does.
	Binary string
	// ResponseTimeout is how long a proxy may take to start or to respond before it is killed. Zero means 30 s.
	ResponseTimeout time.Duration
}

// Supervisor is a run.Component. Its methods are safe for concurrent use, also before Run.
type Supervisor struct {
	cfg     Config
	log     *slog.Logger
	applied chan struct{}
	changed chan struct{}
	shed    chan struct{}

	mu     sync.Mutex
	wanted *route.Table // nil before the first Apply
	state  state
}

// state is the outcome of a reconciliation.
type state struct {
	serving    []uint16
	problems   []route.Problem
	overflows  []route.OverflowCount
	requests   []traffic.Counts
	reconciled bool
}

// New returns a supervisor that has not touched the disk yet.
func New(cfg Config, log *slog.Logger) *Supervisor {
	cfg.ResponseTimeout = cmp.Or(cfg.ResponseTimeout, 30*time.Second)
	return &Supervisor{
		cfg: cfg, log: log, applied: make(chan struct{}, 1), changed: make(chan struct{}, 1), shed: make(chan struct{}, 1),
	}
}

// Name implements run.Component.
func (*Supervisor) Name() string { return "ingress-proxy" }

// Apply replaces the table and returns at once. The caller must not modify the table afterwards.
func (s *Supervisor) Apply(table route.Table) {
	s.mu.Lock()
	s.wanted = &table
	s.mu.Unlock()
	loop.Wake(s.applied)
}

// Shed makes the proxy end the connections that clients keep between requests, and returns at once.
func (s *Supervisor) Shed() { loop.Wake(s.shed) }

// Serving returns the sorted local ports on which a proxy with routes accepts requests.
func (s *Supervisor) Serving() []uint16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.state.serving)
}

// Problems returns what is wrong with the proxy or cannot be served of the table.
func (s *Supervisor) Problems() []route.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.state.problems)
}

// Overflows returns the proxy's counts, which are at most checkInterval old.
func (s *Supervisor) Overflows() []route.OverflowCount {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.state.overflows)
}

// Requests returns the counts of requests, which are at most checkInterval old. known is false until the supervisor has
// looked for a proxy that an earlier atoll has left.
func (s *Supervisor) Requests() (counts []traffic.Counts, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.state.requests), s.state.reconciled
}

// Notes names the Ingresses whose import exists but does not connect.
func (s *Supervisor) Notes() (notes []error) {
	for _, o := range s.Overflows() {
		if o.Paused {
			notes = append(notes, remedy.Wrap(fmt.Errorf("the Ingress %s did not reach the other site at its last peak", o.Ingress),
				"see the condition Reachable in `atoll kubectl describe serviceimports -A`, and check the app at that site"))
		}
	}
	return notes
}

// Changed returns a channel, for one receiver, that signals a change of Serving or Problems.
func (s *Supervisor) Changed() <-chan struct{} { return s.changed }

// Stored returns the table on disk, or an empty table if there is none that this release can read.
func (s *Supervisor) Stored() route.Table {
	table, _ := loadTable(s.cfg.Dir)
	return table
}

// Run implements run.Component. It is ready at once, and it leaves the proxy running when ctx ends.
func (s *Supervisor) Run(ctx context.Context, ready func()) error {
	r := newReconciler(s.cfg, s.log)
	defer r.release()
	ready()
	// Without a table, a proxy that is already running stays as it is: its routes are the best that the node has.
	var table *route.Table
	if stored, err := loadTable(s.cfg.Dir); err != nil {
		s.log.Warn("stored routes are not served; ingress waits for the API", "err", err)
	} else if len(stored.Listeners) > 0 {
		table = &stored
	}
	for {
		s.mu.Lock()
		table = cmp.Or(s.wanted, table)
		s.mu.Unlock()
		if table != nil {
			next := r.reconcile(ctx, table)
			next.requests, next.reconciled = r.requests, true
			if r.current != nil {
				next.overflows = r.current.overflows
			}
			if ctx.Err() == nil {
				s.publish(next)
			}
		}
		var check <-chan time.Time
		if !r.idle() {
			check = time.After(checkInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.applied:
		case <-s.shed:
			if r.current != nil {
				_, _ = r.current.send(ctx, control.Update{Shed: true}, nil) // reconcile finds a proxy that has failed
			}
		case <-r.proxyLost():
		case <-check:
		}
	}
}

func (s *Supervisor) publish(next state) {
	s.mu.Lock()
	last := s.state
	s.state = next
	s.mu.Unlock()
	for _, p := range next.problems {
		if !slices.Contains(last.problems, p) {
			s.log.Warn("ingress proxy has a problem", "listener", p.Listener, "err", p.Message, "remedy", p.Remedy)
		}
	}
	if !slices.Equal(last.serving, next.serving) || !slices.Equal(last.problems, next.problems) {
		loop.Wake(s.changed)
	}
}
