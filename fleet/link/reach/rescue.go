package reach

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/tradereport"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	rescueCheckEvery = 2 * time.Second
	// rescueAfter is longer than an election or an ordinary start takes.
	rescueAfter = 10 * time.Second
)

// Rescue is a server's own channel to the hub, for sessions only. It is open while the site's channel cannot be, because
// that one needs a datastore leader with a working API. It is a run.Component that needs no other.
type Rescue struct {
	// Client has the way to the hub, and the handler of sessions. Without a handler no channel is opened.
	Client channel.ClientConfig
	// Needed reports whether this server knows of no working agent.
	Needed func() bool
	// Trade returns the site's verdict, which the server then sends by itself. It may be nil.
	Trade func(context.Context) wire.Trade
	// Dir, if set with Trade, is the agent's directory, where the verdicts without a leader are kept for the timeline.
	Dir string
	// LastRan is when the server last wrote to its datastore before this start. Boot differs after each boot of the host.
	LastRan time.Time
	Boot    string

	sessions atomic.Int32
}

// Name implements run.Component.
func (r *Rescue) Name() string { return "hub-rescue" }

// Run implements run.Component.
func (r *Rescue) Run(ctx context.Context, ready func()) error {
	ready()
	if r.Dir != "" && r.Trade != nil {
		witness := tradereport.Witness{Dir: r.Dir, LastRan: r.LastRan, Boot: r.Boot, Leaderless: r.Needed, Trade: r.Trade, Log: r.Client.Log}
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { witness.Run(ctx) })
	}
	cfg := r.Client
	cfg.Path, cfg.Handler = wire.PathRescue, http.HandlerFunc(r.serve)
	for await(ctx, rescueAfter, r.Needed) {
		open, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		if r.Client.Handler != nil {
			cfg.Log.Warn("the site has no working leader; this server connects to the hub itself, for shells and tunnels")
			wg.Go(func() { _ = channel.NewClient(cfg).Run(open, func() {}) }) // it only returns nil
		}
		if r.Trade != nil {
			wg.Go(func() { tradereport.SendAlone(open, r.Client, r.Needed, r.Trade) })
		}
		// The shell in which somebody has repaired the site stays open.
		await(ctx, rescueAfter, func() bool { return !r.Needed() && r.sessions.Load() == 0 })
		stop()
		wg.Wait()
	}
	return nil
}

func (r *Rescue) serve(w http.ResponseWriter, request *http.Request) {
	if !strings.HasPrefix(request.URL.Path, wire.PathSessions) {
		http.NotFound(w, request)
		return
	}
	r.sessions.Add(1)
	defer r.sessions.Add(-1)
	r.Client.Handler.ServeHTTP(w, request)
}

// await returns true when a condition has held for a time, and false when ctx ends.
func await(ctx context.Context, lasting time.Duration, holds func() bool) bool {
	for since := time.Now(); time.Since(since) < lasting; {
		if !retry.Sleep(ctx, rescueCheckEvery) {
			return false
		}
		if !holds() {
			since = time.Now()
		}
	}
	return true
}
