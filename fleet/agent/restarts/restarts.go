// Package restarts acts on what package preflight finds: it names the release that has caused a trouble, and
// publishes all troubles for the site's verdict.
//
// The leader does both. Its records are in the datastore, so the next leader blames the same app, and every server
// gives the same verdict.
package restarts

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// answerWithin bounds the scan of a call from the judge, which holds up activations and rollbacks meanwhile.
const answerWithin = 3 * time.Second

// Releases are the site's active releases; *depot.Depot has them.
type Releases interface {
	Current() *wire.Desired
	Bundle(wire.Digest) (*wire.Bundle, error)
}

// Config is what a Monitor needs.
type Config struct {
	// Scan is preflight.Checker.Scan.
	Scan     func(ctx context.Context, maxAge time.Duration) (*preflight.Report, error)
	KV       records.KV
	Epoch    uint64
	Releases Releases
	// Unit is blame.Unit, or less in tests.
	Unit time.Duration
	Log  *slog.Logger
}

// Monitor implements probation.Restarts during one leader's term.
type Monitor struct {
	cfg Config

	mu     sync.Mutex
	last   *preflight.Report
	lastAt time.Time
	slowAt time.Time // when a scan for the judge last ran out of time
	// The first and the last of Broken's recent errors. All apps share them, so that a push waits only once.
	failingSince, failedAt time.Time
}

// New starts nothing.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg} }

// Before implements probation.Restarts. If the site cannot be scanned, the changes go unchecked: one may be the fix.
func (m *Monitor) Before(ctx context.Context, apps []string) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin+2*time.Second)
	defer cancel()
	report, err := m.scanBriefly(ctx, 6*m.cfg.Unit)
	if err != nil {
		m.cfg.Log.Warn("release will not be checked for pods that could not start again", "apps", apps, "err", err)
	}
	at := time.Now().UTC()
	for _, app := range apps {
		if err := m.noteBaseline(ctx, app, at, report); err != nil {
			return err
		}
	}
	return nil
}

// Broken implements probation.Restarts. After a minute of errors it lets the change pass.
func (m *Monitor) Broken(ctx context.Context, app string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin+time.Second)
	defer cancel()
	text, err := m.broken(ctx, app)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		return text, nil
	}
	patience := 6 * m.cfg.Unit
	if time.Since(m.failedAt) > patience {
		m.failingSince = time.Now()
	}
	m.failedAt = time.Now()
	if time.Since(m.failingSince) >= patience {
		m.cfg.Log.Warn("release passes without the check for pods that could not start again", "app", app, "err", err)
		return "", nil
	}
	return "", err
}

func (m *Monitor) broken(ctx context.Context, app string) (string, error) {
	before, err := m.readBaseline(ctx, app)
	if err != nil || before == nil {
		return "", err
	}
	report, err := m.scanBriefly(ctx, m.cfg.Unit)
	if err != nil {
		return "", err
	}
	declared, _, err := m.declared(ctx, app)
	if err != nil {
		return "", err
	}
	caused := before.caused(app, report, declared)
	if len(caused) == 0 {
		return "", before.awaits(report)
	}
	revokes, err := m.revokes(ctx, app, before)
	if err != nil || revokes {
		return "", err
	}
	return describe(caused), nil
}

// scanBriefly falls back on the last report if that is at most maxAge old. After a timeout it does not scan for a
// while, so that a push of many apps waits only once.
func (m *Monitor) scanBriefly(ctx context.Context, maxAge time.Duration) (*preflight.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	m.mu.Lock()
	resting := time.Since(m.slowAt) < m.cfg.Unit
	m.mu.Unlock()
	var report *preflight.Report
	err := errors.New("check whether pods could start again: the API answers too slowly")
	if !resting {
		report, err = m.scan(ctx, m.cfg.Unit)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx.Err() != nil {
		m.slowAt = time.Now()
	}
	if err != nil && time.Since(m.lastAt) <= maxAge {
		return m.last, nil
	}
	return report, err
}

func (m *Monitor) scan(ctx context.Context, maxAge time.Duration) (*preflight.Report, error) {
	report, err := m.cfg.Scan(ctx, maxAge)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last, m.lastAt = report, time.Now()
	return report, nil
}
