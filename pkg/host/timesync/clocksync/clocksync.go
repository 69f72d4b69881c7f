// Package clocksync connects the node's clock watcher to the other nodes and to the memory of time that certificates
// rely on, and makes a starting node wait for a usable clock.
package clocksync

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/host/timesync"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status"
)

// Patience bounds how long a node whose clock cannot be right, or that is new to a site, waits for the time before it
// makes certificates.
const Patience = 15 * time.Second

// Keeper is a Watcher whose findings reach the node's pki.Clock.
type Keeper struct {
	*timesync.Watcher
	clock *pki.Clock
	log   *slog.Logger
}

// New sets Built and Stepped of cfg, and clock.Confirmed.
func New(cfg timesync.Config, clock *pki.Clock, log *slog.Logger) *Keeper {
	cfg.Built = clock.Built
	cfg.Stepped = func() { // so that no later start takes the new time for wrong
		if err := clock.Correct(); err != nil {
			log.Warn("the time is not remembered after the clock was set", "err", err)
		}
	}
	k := &Keeper{Watcher: timesync.New(cfg, log), clock: clock, log: log}
	// A person may have corrected a clock that was ahead, and no time service tells the kernel so.
	clock.Confirmed = func() bool {
		s := k.Status()
		return s.Known && s.Kept && (s.Action == timesync.Leave || s.Action == timesync.Slew)
	}
	return k
}

// Report is nil before the first round, and for a nil Keeper.
func (k *Keeper) Report() *status.Clock {
	if k == nil {
		return nil
	}
	s := k.Status()
	if s.At.IsZero() {
		return nil
	}
	return &status.Clock{
		Known: s.Known, OffsetSeconds: s.Offset.Seconds(), Agree: s.Agree, Disagree: s.Disagree, At: s.At, Steps: s.Steps,
	}
}

// AwaitPlausible returns at once when the clock may be right, and otherwise waits for it to be set. A node without a
// source goes on: its certificates are made for the latest time known to have passed, and the process restarts when
// the clock is set at last.
func (k *Keeper) AwaitPlausible(ctx context.Context) {
	p, wrong := k.clock.Problem()
	if !wrong {
		return
	}
	k.log.Warn("waiting for somebody who knows the time", "why", p.Text, "at most", Patience)
	if await(ctx, func() bool { p, wrong = k.clock.Problem(); return !wrong }) {
		k.log.Info("the clock is right now")
	} else {
		k.log.Warn("nobody tells the time; going on", "why", p.Text)
	}
}

// AwaitSite makes a joining node adopt the site's time first. The other nodes would refuse what it signs with a clock
// that is minutes ahead.
func (k *Keeper) AwaitSite(ctx context.Context) {
	adopted := func() bool {
		s := k.Status()
		return s.Known && (s.Action != timesync.Step || s.Steps > 0 || s.SetErr != nil)
	}
	if !await(ctx, adopted) {
		k.log.Warn("the site does not tell the time; going on with that of this machine")
	}
}

func await(ctx context.Context, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for range loop.NowAndEvery(ctx, 200*time.Millisecond) {
		if done() {
			return true
		}
	}
	return false
}

// Discovery knows the servers that a node has seen on the LAN.
type Discovery interface {
	Others() []formation.Place
	Client() *http.Client
}

// Discovered returns the clocks of the servers that discovery has seen.
func Discovered(d Discovery) func() []timesync.Source {
	client := d.Client()
	return func() (sources []timesync.Source) {
		for _, other := range d.Others() {
			sources = append(sources, timesync.Peer(other.Name, formation.PathOn(other.Box, timesync.Path), client))
		}
		return sources
	}
}

// Joined returns the clocks of the servers that an agent knows by address.
func Joined(agent *formation.Agent) func() []timesync.Source {
	client := agent.TimeClient()
	return func() (sources []timesync.Source) {
		for _, server := range agent.Servers() {
			sources = append(sources, timesync.Peer(strings.TrimPrefix(server, "https://"), server+formation.TimePath, client))
		}
		return sources
	}
}
