// Package vip keeps one address of the LAN on exactly one server of a site at a time.
//
// The server that leads the datastore's Raft group holds the address, for as long as a majority confirms that it leads. Two leaders
// never answer ARP or neighbour discovery for it, also in a split LAN, and also when the holder's process is killed or stopped:
// the kernel removes an address that is not renewed. DESIGN.md has the proof and the times.
//
// With Config.Survivor, a server without quorum also holds the address while nothing else on its LAN answers for it.
// Each side of a split LAN may then have a holder.
//
// With Config.Restart, the address outlasts an orderly stop for a grace period, in which the new leader waits. With
// Config.Handover, it also outlasts a transfer of the leadership, until the new leader asks for it.
//
// Nothing is on disk. An address that was chosen by `auto` is in the datastore (Memory).
//
// Failure: no interface, no majority, a stranger who has the address: the holder waits, tells so (Problems), and tries again.
package vip

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

// Leadership is what the address depends on: the group that this server is a member of.
type Leadership interface {
	// Term returns the term of the group, and whether this server leads in it, as far as it knows. Quick. Once Confirm has
	// returned, Term is not older than the answer.
	Term() (term uint64, leading bool)
	// Confirm returns nil if, after the call was made, a majority of the group took this server for the leader of its present term.
	Confirm(ctx context.Context) error
}

// LAN is the network interface on which the address is put; Interface is one.
type LAN interface {
	Put(addr netip.Addr, lifetime time.Duration) error
	Drop(addr netip.Addr) error
	Subnet() (netip.Prefix, []netip.Addr, error)
	Probe(ctx context.Context, addr netip.Addr, pace Pace) (stranger net.HardwareAddr, err error)
	Announce(addr netip.Addr) error
	Watch(ctx context.Context, addr netip.Addr, found func(net.HardwareAddr)) error
}

// Memory is where the site keeps an address that was chosen; all servers see the same.
type Memory interface {
	Load(ctx context.Context) (netip.Addr, error) // the zero address when none was chosen
	// Save keeps addr in place of old (which may be zero), unless another server was faster, and returns the one that is kept.
	Save(ctx context.Context, old, addr netip.Addr) (netip.Addr, error)
}

// Config is what a Holder needs.
type Config struct {
	Address    netip.Addr // zero: choose one (auto)
	Leadership Leadership
	LAN        LAN
	Memory     Memory    // for auto
	Survivor   *Survivor // nil: without a majority nobody holds the address
	Restart    *Restart  // nil: a server that stops gives the address up at once
	Handover   *Handover // nil: a server that no longer leads gives the address up at once

	Healthy func() bool           // whether what the address fronts works on this server; nil: always
	Changed func(addr netip.Addr) // called when the address becomes known or changes, on every server; may be nil

	Timing Timing               // zero: DefaultTiming
	Clock  func() time.Duration // nil: CLOCK_BOOTTIME
}

const (
	tick         = 100 * time.Millisecond
	mostAsking   = 4 // questions under way at once
	strangerWait = 5 * time.Second
	strangerGone = time.Minute // after it was heard last
	failureWait  = time.Second
	unhealthyFor = 3 * time.Second // before the address is given up
	memoryPause  = 3 * time.Second
)

// New returns the component. It is ready at once: that another server holds the address is a healthy state.
func New(cfg Config, log *slog.Logger) (*Holder, error) {
	if cfg.Timing == (Timing{}) {
		cfg.Timing = DefaultTiming()
	}
	if err := cfg.Timing.validate(); err != nil {
		return nil, fmt.Errorf("times of the site's address: %w", err)
	}
	if cfg.Clock == nil {
		cfg.Clock = boottime
	}
	return &Holder{cfg: cfg, log: log.With("component", "vip"), status: Status{Address: cfg.Address}, deposed: make(chan struct{}, 1)}, nil
}

// Holder stands for the address on one server.
type Holder struct {
	cfg Config
	log *slog.Logger

	asLeader atomic.Bool   // the address is held by a confirmed leadership
	deposed  chan struct{} // see handOver

	mu     sync.Mutex
	status Status
}

// Status tells how the address is doing, seen from this server.
type Status struct {
	Address  netip.Addr       // zero while none is known
	Holding  bool             // this server answers for it
	Since    time.Time        // when that was last changed
	Takes    int              // how many times this server took it
	Stranger net.HardwareAddr // another machine that claims the address; nil: none
	Met      time.Time        // when it did so last
	Err      error            // why it could not be taken at the last attempt
}

// Status returns it.
func (h *Holder) Status() Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.status
}

// Problems returns what a person should know.
func (h *Holder) Problems() []error {
	s := h.Status()
	var out []error
	if s.Stranger != nil && time.Since(s.Met) < strangerGone {
		out = append(out, remedy.Wrap(fmt.Errorf("a machine that is not of this site, with hardware address %s, uses the site's address %s", s.Stranger, s.Address),
			"give that machine another address, or set another --vip on all servers"))
	}
	if s.Err != nil {
		out = append(out, fmt.Errorf("the site's address is not served by this node: %w", s.Err))
	}
	return out
}

// Name implements run.Component.
func (h *Holder) Name() string { return "vip" }

// Run implements run.Component.
func (h *Holder) Run(ctx context.Context, ready func()) error {
	ready()
	t := &term{Holder: h, answers: make(chan answer, mostAsking), strangers: make(chan net.HardwareAddr, 1)}
	t.wg.Go(func() { h.learn(ctx) })
	if a := h.Status().Address; a.IsValid() {
		h.known(a)
		if !h.inherited(a) {
			if err := h.cfg.LAN.Drop(a); err != nil { // left over from a process that was killed, on a kernel that is late
				h.failed(err)
			}
		}
	}
	if h.cfg.Restart != nil {
		t.wg.Go(func() { h.reclaim(ctx) })
	}
	if h.cfg.Survivor != nil {
		t.wg.Go(func() { h.survive(ctx) })
	}
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for ctx.Err() == nil {
		t.round(ctx)
		select {
		case <-ctx.Done():
		case <-ticker.C:
		case a := <-t.answers:
			t.confirmed(a)
		case mac := <-t.strangers:
			t.defend(mac)
		}
	}
	t.end()
	t.wg.Wait()
	return nil
}

func (h *Holder) known(a netip.Addr) {
	h.mu.Lock()
	h.status.Address = a
	h.mu.Unlock()
	if h.cfg.Changed != nil {
		h.cfg.Changed(a)
	}
}

func (h *Holder) failed(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil && (h.status.Err == nil || h.status.Err.Error() != err.Error()) {
		h.log.Warn("the site's address could not be taken", "address", h.status.Address, "err", err)
	}
	h.status.Err = err
}

func (h *Holder) holds(yes bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.status.Holding, h.status.Since = yes, time.Now()
	if yes {
		h.status.Takes++
		h.status.Err, h.status.Stranger = nil, nil
	}
}

// met notes who else claims the address; nil is nobody.
func (h *Holder) met(stranger net.HardwareAddr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if stranger != nil && h.status.Stranger.String() != stranger.String() {
		h.log.Warn("another machine uses the site's address", "address", h.status.Address, "hardware", stranger.String())
	}
	h.status.Stranger, h.status.Met = stranger, time.Now()
}
