// Package uplink recognises when a site reaches the hub over its metered backup link.
//
// The leader's Monitor compares spec.uplink of the SiteSettings with each new connection to the hub, before the
// connection carries a request. The components that transfer bulk data pause themselves by the Monitor's State.
// The Monitor also ends a connection that is on the wrong link: a connection stays on the link where it began, and
// neither the node nor the router moves it.
package uplink

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	checkEvery = time.Second
	// A probe costs a TLS handshake on the metered link, so probes become rarer as an outage lasts.
	probeFirst, probeMost = 15 * time.Second, 5 * time.Minute
	recordTimeout         = 5 * time.Second
)

// Config is what a Monitor needs.
type Config struct {
	Settings func() *settings.Uplink // returns nil without spec.uplink
	KV       records.KV
	// Probe returns the address that the hub sees for a new connection.
	Probe func(context.Context) (string, error)
	// Redial ends the connection to the hub, if there is one, and dials again.
	Redial func()
	// Changed is called with each new state, before State returns that state. Changed must not call the Monitor.
	Changed func(State)
	Log     *slog.Logger
}

// Monitor follows the uplink for one term of the leader.
type Monitor struct {
	cfg    Config
	stored wire.Uplink // in the datastore; used by Load, then by Run

	mu       sync.Mutex
	conn     net.Conn   // the newest, which may have ended
	watched  bool       // conn has keepalives
	source   netip.Addr // of the last route to conn's remote end
	path     Path
	state    State
	noBackup chan struct{} // closed while backups are paused
}

// New returns a Monitor that pauses nothing yet.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg, noBackup: make(chan struct{})} }

// Load takes over the previous leader's path. Call Load before Run and before the first connection.
func (m *Monitor) Load(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	var err error
	if m.stored, err = Read(ctx, m.cfg.KV); err != nil {
		m.cfg.Log.Debug("the last uplink is not known", "err", err)
	}
	m.update(func() { m.path = Path{m.stored.Address, m.stored.Interface} })
}

// Dialed takes a new connection to the hub or its proxy, and the address that the hub sees.
func (m *Monitor) Dialed(conn net.Conn, address string) {
	source := endpoint(conn.LocalAddr()).Addr()
	path := Path{address, interfaceWith(source)}
	m.update(func() { m.conn, m.watched, m.source, m.path = conn, false, source, path })
}

// State returns the current state.
func (m *Monitor) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// BackupsPaused returns a channel that is closed if backups are paused, or when they next are.
func (m *Monitor) BackupsPaused() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.noBackup
}

// update applies a change, and assesses the result against the current settings.
func (m *Monitor) update(change func()) {
	spec := m.cfg.Settings()
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	was, now := m.state, Assess(spec, m.path)
	if watch := spec != nil && !now.Link.Metered; watch != m.watched { // keepalives would cost money on the backup link
		m.watched = watch
		watchConnection(m.conn, watch)
	}
	if now == was {
		return
	}
	switch {
	case now.Backups && !was.Backups:
		close(m.noBackup)
	case was.Backups && !now.Backups:
		m.noBackup = make(chan struct{})
	}
	if now.Link.Metered != was.Link.Metered {
		m.cfg.Log.Info("uplink changed", "metered", now.Link.Metered, "address", m.path.Address, "interface", m.path.Interface)
	}
	m.state = now
	m.cfg.Changed(now)
}

// Run follows the settings, the route and the main link until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { m.awaitMainLink(ctx) })
	for retry.Sleep(ctx, checkEvery) {
		redial := false
		m.update(func() { redial = m.cfg.Settings() != nil && m.followRoute() })
		if redial {
			m.cfg.Log.Info("the route to the hub has changed; dialling again")
			m.cfg.Redial()
		}
		m.record(ctx)
	}
}

// followRoute reports whether the route to the hub has moved to another interface. Another address on the same
// interface is no reason to dial again, because IPv6 privacy addresses change daily. The caller holds mu.
func (m *Monitor) followRoute() (moved bool) {
	if !m.source.IsValid() { // there has been no connection
		return false
	}
	source := sourceFor(endpoint(m.conn.RemoteAddr()))
	if source == m.source || !source.IsValid() {
		return false
	}
	name := interfaceWith(source)
	if name == "" {
		return false
	}
	moved = name != m.path.Interface
	m.source, m.path.Interface = source, name
	return moved
}

func (m *Monitor) record(ctx context.Context) {
	link := m.State().Link
	if link == m.stored {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := write(ctx, m.cfg.KV, link); err != nil {
		m.cfg.Log.Debug("the uplink is not recorded yet", "err", err)
		return
	}
	m.stored = link
}

// awaitMainLink probes while the site's address is that of the backup link. A router that is back on its main link
// sends only new connections there.
func (m *Monitor) awaitMainLink(ctx context.Context) {
	since := time.Now()
	for retry.Sleep(ctx, min(max(time.Since(since)/4, probeFirst), probeMost)) {
		if !m.isMetered(m.State().Link.Address) {
			since = time.Now()
			continue
		}
		address, err := m.cfg.Probe(ctx)
		if err != nil {
			m.cfg.Log.Debug("the hub does not answer a probe", "err", err)
		} else if !m.isMetered(address) && m.isMetered(m.State().Link.Address) {
			m.cfg.Log.Info("the main link is back; dialling again", "address", address)
			m.cfg.Redial()
			since = time.Now()
		}
	}
}

func (m *Monitor) isMetered(address string) bool {
	return Assess(m.cfg.Settings(), Path{Address: address}).Link.Metered
}
