package trade

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	passingEvery = 10 * time.Second
	failingEvery = 2 * time.Second
	// HurryLasts outlasts the leader's longest pause between two verdicts while it judges a release.
	HurryLasts = 5 * time.Second
	// A check is unsteady if it began to fail so many times within unsteadyWithin, as when one pod of two is broken.
	unsteadyFrom   = 3
	unsteadyWithin = 2 * time.Minute
	// outageFrom failures in a row are no mere lapse.
	outageFrom = 3
)

// Outcome sums up the recent attempts of a check. The values cross releases.
type Outcome string

// The outcomes.
const (
	Passes   Outcome = "passes"
	Unsteady Outcome = "unsteady"
	Untried  Outcome = "untried"
	Fails    Outcome = "fails" // twice in a row
)

// Result is how a check is doing from one server.
type Result struct {
	Name    string  `json:"name"`
	Outcome Outcome `json:"outcome"`
	Error   string  `json:"error,omitempty"` // of the last failure
	// Local is set if the server holds the address itself, so that the request has not crossed the LAN.
	Local bool `json:"local,omitempty"`
}

// Combine returns one result for each of own's checks, from those of all servers that answer.
//
// A till is not the holder of the address, so the holder's result counts only if no other server has one. Among the
// rest the best counts, because one server's bad cable does not stop the tills.
func Combine(own []Result, others ...[]Result) []Result {
	rank := func(r Result) int {
		order := slices.Index([]Outcome{Passes, Unsteady, Fails}, r.Outcome)
		switch {
		case order < 0:
			return 6
		case r.Local:
			return 3 + order
		}
		return order
	}
	combined := slices.Clone(own)
	for i := range combined {
		for _, r := range slices.Concat(others...) {
			if r.Name == combined[i].Name && rank(r) < rank(combined[i]) {
				combined[i] = r
			}
		}
	}
	return combined
}

// history is the recent attempts of one check.
type history struct {
	check    Check
	last     time.Time   // when the last attempt ended
	due      time.Time   // of the next attempt without hurry
	passed   bool        // ever
	failures int         // in a row
	lapses   []time.Time // when runs of failures began
	lastErr  string
	local    bool
}

// next returns when the check is to be tried again.
func (h *history) next(hurry bool) time.Time {
	soon := h.last.Add(h.check.Hurried)
	if hurry && soon.Before(h.due) {
		return soon
	}
	return h.due
}

func (h *history) note(err error, now time.Time) {
	// Extra attempts count no lapses, or a check would look ten times less steady after each release.
	regular := !now.Before(h.due)
	h.last = now
	if err == nil {
		if regular || h.failures > 0 {
			h.due = now.Add(passingEvery)
		}
		h.passed, h.failures = true, 0
		return
	}
	if h.failures == 0 && regular {
		h.lapses = append(h.lapses[max(0, len(h.lapses)-unsteadyFrom+1):], now)
	}
	if h.failures+1 >= outageFrom {
		h.lapses = nil // an outage explains the failures around it, and is over when the check passes
	}
	h.failures, h.lastErr, h.due = h.failures+1, err.Error(), now.Add(failingEvery)
}

func (h *history) result(now time.Time) Result {
	r := Result{Name: h.check.Name, Outcome: Passes, Local: h.local}
	switch {
	case h.failures >= 2:
		r.Outcome, r.Error = Fails, h.lastErr
	case !h.passed:
		r.Outcome = Untried
	case len(h.lapses) == unsteadyFrom && now.Sub(h.lapses[0]) < unsteadyWithin:
		r.Outcome, r.Error = Unsteady, h.lastErr
	}
	return r
}

// Checker runs a site's checks from one server. It is a run.Component.
type Checker struct {
	// Checks returns the checks in force.
	Checks func() []Check
	// Target returns the address that tills use, and whether this server holds it.
	Target func() (address netip.Addr, local bool)
	// Roots returns the CAs that tills trust. After an error a check over HTTPS is left untried.
	Roots func(context.Context) (*x509.CertPool, error)
	Log   *slog.Logger

	mu      sync.Mutex
	history []*history
	// hurryUntil is when the last Hurry ends. wake ends the pause of Run, and is nil until that has begun.
	hurryUntil time.Time
	wake       chan struct{}
}

// Hurry makes the checks run at their shorter period, for HurryLasts.
func (c *Checker) Hurry() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hurryUntil = time.Now().Add(HurryLasts)
	loop.Wake(c.wake)
}

// Name implements run.Component.
func (c *Checker) Name() string { return "trade-checks" }

// Run implements run.Component.
func (c *Checker) Run(ctx context.Context, ready func()) error {
	wake := make(chan struct{}, 1)
	c.mu.Lock()
	c.wake = wake
	c.mu.Unlock()
	ready()
	for {
		var attempts sync.WaitGroup
		for _, h := range c.due(time.Now()) {
			attempts.Go(func() { c.attempt(ctx, h) })
		}
		attempts.Wait()
		if !loop.WaitUntil(ctx, wake, time.After(c.pause(time.Now()))) {
			return nil
		}
	}
}

func (c *Checker) due(now time.Time) []*history {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.follow()
	return slices.DeleteFunc(slices.Clone(c.history), func(h *history) bool { return h.next(now.Before(c.hurryUntil)).After(now) })
}

// pause returns how long Run may sleep. Run also has to notice changed settings.
func (c *Checker) pause(now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case len(c.history) == 0:
		return passingEvery / 2
	case now.Before(c.hurryUntil):
		return time.Second / 10
	}
	return failingEvery
}

// follow starts a new history for each check that is new or changed. The caller holds mu.
func (c *Checker) follow() {
	before := c.history
	c.history = nil
	for _, check := range c.Checks() {
		h := &history{check: check}
		if i := slices.IndexFunc(before, func(h *history) bool { return reflect.DeepEqual(h.check, check) }); i >= 0 {
			h = before[i]
		}
		c.history = append(c.history, h)
	}
}

func (c *Checker) attempt(ctx context.Context, h *history) {
	var roots *x509.CertPool
	if h.check.URL.Scheme == "https" {
		var err error
		if roots, err = c.Roots(ctx); err != nil {
			c.Log.Debug("a trade check waits for the site CA", "check", h.check.Name, "err", err)
			return
		}
	}
	address, local := c.Target()
	err := h.check.Try(ctx, address, roots)
	if ctx.Err() != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	failed := h.failures >= 2
	h.local = local
	h.note(err, time.Now())
	if h.failures == 2 {
		c.Log.Warn("trade check fails", "check", h.check.Name, "err", err)
	} else if failed && err == nil {
		c.Log.Info("trade check passes again", "check", h.check.Name)
	}
}

// Results returns how each check in force is doing from this server.
func (c *Checker) Results() (results []Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.follow()
	for _, h := range c.history {
		results = append(results, h.result(time.Now()))
	}
	return results
}
