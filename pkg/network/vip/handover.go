package vip

import (
	"context"
	"net/netip"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// Handover lets a holder that has passed its leadership on serve an IPv4 address until the successor asks for it. It
// needs Config.Survivor and Config.Restart, whose rules it uses.
type Handover struct {
	// Begin announces a move in about two seconds, so that clients can be told to close the connections that they keep.
	Begin func()
	// DeferConnections drops the first packet of new connections to the address until end is called. Clients repeat that
	// packet after a second, and then reach the successor.
	DeferConnections func(ctx context.Context, addr netip.Addr) (end func(), err error)
}

const (
	// finishRequests, the successor's next attempt and its probe together stay below TCP's first retransmission.
	finishRequests = 500 * time.Millisecond
	// announcedWithin is when clients have learnt the successor's hardware address.
	announcedWithin = 600 * time.Millisecond
	// handoverWithin is for how long a new leader expects its predecessor to let go at any moment.
	handoverWithin = 10 * time.Second
)

// handOver passes a held address to the goroutine of survive, if the leadership has moved while this server was in
// contact with the majority.
func (t *term) handOver(now time.Duration) {
	if t.cfg.Handover == nil || t.cfg.Survivor == nil || t.unwatch == nil || !t.addr.Is4() || now >= t.confirmAt+t.cfg.Timing.Hold {
		return
	}
	t.unwatch()
	t.holding, t.renewed, t.announce, t.unwatch = false, 0, nil, nil
	t.asLeader.Store(false)
	loop.Wake(t.deposed)
}

// letGo drops the address once the requests in flight have had time to end.
func (h *Holder) letGo(ctx context.Context, addr netip.Addr) error {
	end, err := h.cfg.Handover.DeferConnections(ctx, addr)
	if err != nil {
		h.log.Warn("requests in flight may fail while the virtual IP moves", "err", err)
		return h.cfg.LAN.Drop(addr)
	}
	defer end()
	retry.Sleep(ctx, finishRequests)
	defer retry.Sleep(ctx, announcedWithin) // Service rules would accept connections even without the address
	return h.cfg.LAN.Drop(addr)
}
