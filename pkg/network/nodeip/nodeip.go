// Package nodeip chooses the node's IP address and follows it when the LAN changes.
//
// A new router, or a DHCP server that lost its leases, can change the address while the node runs. The address is in
// certificates, API objects and the flags of components that cannot start twice in a process, so a change restarts the
// process. Pods keep running, and the servers of a site identify each other by key.
package nodeip

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
)

// Config is what a Tracker needs to know of the node.
type Config struct {
	Fixed       []netip.Addr             // --node-ip; the first one is used
	VIPs        func() []netip.Addr      // the site's virtual IPs
	Networks    func() settings.Networks // the site's further LANs; may be nil
	AddressFile string                   // stores the node IP between starts
	HomeFile    string                   // stores the home uplink between starts
	// Report takes the result of each check of the fallback interface. It may be nil.
	Report func(repaired []string, fault error)
}

// Tracker chooses the node IP. Resolve and Commit must have returned before Watch or Problems is called.
type Tracker struct {
	cfg Config
	log *slog.Logger

	addr       netip.Addr
	onFallback bool   // addr is that of the last start, because the network provided none
	awayFrom   string // the home uplink, while addr is on another one
}

// New returns a tracker that has no address yet.
func New(cfg Config, log *slog.Logger) *Tracker { return &Tracker{cfg: cfg, log: log} }

// Resolve chooses the node IP. At boot the network may come up after this process. Resolve then waits, and runs
// statusPage meanwhile so that `atoll status` can say why. Errors: ErrNoAddress when ctx ends first.
func (t *Tracker) Resolve(ctx context.Context, statusPage run.Component) (netip.Addr, error) {
	addr, err := t.Candidate()
	if err == nil {
		err = t.checkUplink(addr)
	}
	if err != nil {
		t.log.Warn("waiting for the network", "err", err, "try", remedy.Of(err))
		pageCtx, stop := context.WithCancel(ctx)
		closed := make(chan error, 1)
		go func() { closed <- statusPage.Run(pageCtx, func() {}) }()
		addr, err = t.await(ctx)
		stop()
		if cause := <-closed; cause != nil {
			t.log.Warn("`atoll status` had no answer", "err", cause)
		}
	}
	t.addr = addr
	return addr, err
}

// OnFallback reports whether Resolve gave up on the network and returned the address of the last start.
func (t *Tracker) OnFallback() bool { return t.onFallback }

// Commit saves the resolved address for the next start and removes a fallback interface that an earlier run left.
func (t *Tracker) Commit() {
	t.saveAddress(t.addr)
	if err := removeFallback(); err != nil {
		t.log.Warn("the interface of a time without network is still there", "interface", fallbackLink, "err", err)
	}
}
