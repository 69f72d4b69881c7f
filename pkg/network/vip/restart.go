package vip

import (
	"context"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/loop"
)

// Restart keeps the address on its server while atoll restarts there. Moving the address would break every open
// connection, although the pods and the ingress proxy keep running.
type Restart struct {
	// Grace is how long the kernel keeps the address after an orderly stop, in whole seconds.
	Grace time.Duration
	// Kept reports whether the address is still on this machine. Interface.Kept implements it.
	Kept func(addr netip.Addr) bool
	// Reclaim asks for the leadership, if this server is ready for it.
	Reclaim func(ctx context.Context)
	// Unfit reports whether the server should not keep the address after all. Nil: never.
	Unfit func() bool
}

const (
	reclaimPoll = 500 * time.Millisecond
	// startPatience is how long a starting server renews an inherited address. A slow machine needs more than Grace.
	startPatience = time.Minute
	// startLifetime is the lifetime of those renewals, so that a process that crashes loses the address soon.
	startLifetime = 5 * time.Second
)

// keep leaves a held address to the next process. It reports false if the caller must drop the address.
func (h *Holder) keep(addr netip.Addr) bool {
	restart := h.cfg.Restart
	if restart == nil || (restart.Unfit != nil && restart.Unfit()) || h.cfg.LAN.Put(addr, restart.Grace) != nil {
		return false
	}
	h.log.Info("the virtual IP stays on this server in case atoll starts again", "address", addr, "for", h.cfg.Restart.Grace)
	return true
}

// inherited reports whether the previous process left the address here.
func (h *Holder) inherited(addr netip.Addr) bool {
	return h.cfg.Restart != nil && addr.IsValid() && h.cfg.Restart.Kept(addr)
}

// reclaim renews an inherited address and asks for the leadership, until this server holds the address as the leader.
func (h *Holder) reclaim(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	for range loop.Every(ctx, reclaimPoll) {
		status := h.Status()
		if status.Takes > 0 {
			return
		}
		if !h.inherited(status.Address) {
			continue
		}
		h.failed(h.cfg.LAN.Put(status.Address, startLifetime))
		if _, leading := h.cfg.Leadership.Term(); !leading {
			h.cfg.Restart.Reclaim(ctx)
		}
	}
}

// predecessorMayAnswer reports whether an answer to a probe may come from a former leader that is restarting.
func (t *term) predecessorMayAnswer(now time.Duration) bool {
	return t.cfg.Restart != nil && now < t.since+t.cfg.Restart.Grace+startPatience+startLifetime
}

// Kept reports whether the address is on an interface as Put leaves it: a single address that expires.
func (i *Interface) Kept(addr netip.Addr) bool {
	addrs, err := netlink.AddrList(nil, family(addr))
	if err != nil {
		return false
	}
	return slices.ContainsFunc(addrs, func(a netlink.Addr) bool {
		return prefixOf(a) == netip.PrefixFrom(addr, addr.BitLen()) && uint32(a.ValidLft) != math.MaxUint32
	})
}
