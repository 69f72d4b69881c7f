// Package hostupdate passes the hub's order for a host update to the site, and the site's progress to the hub.
//
// The order is never stored, and ends with the connection. So a site that cannot hear of a halt, or whose update has
// broken its uplink, finishes the current step and touches no further node.
package hostupdate

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/loop"
)

const (
	stepEvery   = time.Second
	gateEvery   = 5 * time.Second
	stepTimeout = 30 * time.Second
	// reportAfter is the number of failed steps in a row that outlasts an election.
	reportAfter = 6
)

// Config is what Run needs.
type Config struct {
	Lead func() (hosts.Step, error) // nil in an adopted cluster
	// Gate says why the site must not change now. It is the gate of atoll's own upgrades.
	Gate    func(ctx context.Context, labels map[string]string) string
	Reach   access.Role
	Changed func() // there is progress to report
	Log     *slog.Logger
}

// Driver lasts for one term of the leader.
type Driver struct {
	wake chan struct{}

	mu             sync.Mutex
	order          *hosts.Order
	progress, sent wire.HostProgress
}

// New returns a driver without an order.
func New() *Driver { return &Driver{wake: make(chan struct{}, 1)} }

// SetOrder takes the order of a Welcome, or nil when the connection has ended.
func (d *Driver) SetOrder(order *wire.HostUpdate) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if order != nil || d.order != nil {
		d.order, d.sent = (*hosts.Order)(order), wire.HostProgress{} // the hub may have been restored
		loop.Wake(d.wake)
	}
}

// Unsent returns the progress, or nil if the hub has it.
func (d *Driver) Unsent() *wire.HostProgress {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.progress == d.sent {
		return nil
	}
	return new(d.progress)
}

// Confirm notes what the hub has received, which may be nil.
func (d *Driver) Confirm(p *wire.HostProgress) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p != nil {
		d.sent = *p
	}
}

// Run takes one step at once, for what the last leader has left, and then steps only during an update.
func (d *Driver) Run(ctx context.Context, cfg Config) {
	var step hosts.Step
	var failures int
	for cfg.Lead != nil {
		var state string
		var err error
		if step == nil {
			step, err = cfg.Lead()
		}
		if err == nil {
			state, err = d.step(ctx, cfg, step)
		}
		if failures++; err == nil {
			failures = 0
		} else if failures >= reportAfter {
			d.reportError(cfg, err)
		}
		var next <-chan time.Time
		switch {
		case err != nil:
			cfg.Log.Debug("a step of the host update is repeated", "err", err)
			next = time.After(gateEvery)
		case state == hosts.Updating:
			next = time.After(stepEvery)
		case state == hosts.Postponed:
			next = time.After(gateEvery)
		}
		if !loop.WaitUntil(ctx, d.wake, next) {
			return
		}
	}
}

// reportError keeps the first text, because the hub fails a site whose progress has not changed for two hours.
func (d *Driver) reportError(cfg Config, err error) {
	const prefix = "the site tries again: "
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.order == nil {
		return
	}
	if d.progress.ID != d.order.ID {
		d.progress = wire.HostProgress{ID: d.order.ID} // without a state, the hub shows the site as waiting
	}
	if !hosts.Final(d.progress.State) && !strings.HasPrefix(d.progress.Text, prefix) {
		d.progress.Text = wire.OneLine(prefix + err.Error())
		cfg.Changed()
	}
}

func (d *Driver) step(ctx context.Context, cfg Config, step hosts.Step) (state string, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	d.mu.Lock()
	order := d.order
	d.mu.Unlock()
	var p hosts.Progress
	if order != nil && cfg.Reach >= access.Operator {
		p, err = step(ctx, order, cfg.Gate(ctx, nil))
	} else if p, err = step(ctx, nil, ""); order != nil && p.State != hosts.Updating {
		p = hosts.Progress{ID: order.ID, State: hosts.Failed, Text: "a host update needs hub-reach operator or admin on the site's servers"}
	}
	if err != nil {
		return "", err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := wire.HostProgress(p); now != d.progress {
		d.progress = now
		cfg.Log.Info("host update", "state", p.State, "step", p.Text)
		cfg.Changed()
	}
	return p.State, nil
}
