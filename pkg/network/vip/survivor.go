package vip

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
)

// Survivor lets a server without quorum hold an IPv4 address for which nothing else on its LAN answers. The address
// then rests on ARP and not on a majority; DESIGN.md says what that guarantees.
type Survivor struct {
	// Leaderless reports whether this server has known no leader for much longer than an election takes.
	Leaderless func() bool
	LAN        SurvivorLAN
	// Received counts the frames that the LAN has delivered. Until the count rises the address is not announced,
	// because a server that sends but does not receive would draw the tills away from the holder. Nil: always announce.
	Received func() uint64
}

// SurvivorLAN is what a Survivor needs besides LAN. Interface implements it.
type SurvivorLAN interface {
	Ask(ctx context.Context, addr netip.Addr, pace Pace) (answers bool, err error)
	AwaitRival(ctx context.Context, addr netip.Addr) error
}

const (
	survivorPoll = time.Second
	// survivorLifetime is the address's lifetime in the kernel. It is renewed about four times a second.
	survivorLifetime = 2 * time.Second
	// survivorYield lets a leader that met this server as a stranger try again first.
	survivorYield    = strangerWait + 2*time.Second
	survivorAnnounce = 10 * time.Second
)

// survive holds the address whenever there is no leader and no other holder, until ctx ends.
func (h *Holder) survive(ctx context.Context) {
	for wait := survivorPoll; ; {
		select {
		case <-ctx.Done():
			return
		case <-h.deposed:
			h.log.Info("this server holds the virtual IP until the new leader asks for it")
			h.cfg.Handover.Begin()
			h.failed(h.holdAlone(ctx, h.Status().Address, true))
			continue
		case <-time.After(wait + rand.N(survivorPoll/4)): // two survivors must not probe in step
		}
		wait = survivorPoll
		addr := h.Status().Address
		if !addr.Is4() || h.asLeader.Load() || !h.cfg.Survivor.Leaderless() {
			continue
		}
		free, err := h.unanswered(ctx, addr)
		if free {
			h.log.Info("this server holds the virtual IP without quorum", "address", addr)
			h.holds(true)
			err = h.holdAlone(ctx, addr, false)
			wait = survivorYield
		}
		if ctx.Err() == nil {
			h.failed(err)
		}
	}
}

// reception returns a function that reports whether the LAN has delivered a frame since this call.
func (s *Survivor) reception() func() bool {
	if s.Received == nil {
		return func() bool { return true }
	}
	before := s.Received()
	return func() bool { return s.Received() != before }
}

// unanswered asks before it probes, because a probe would make another survivor give the address up.
func (h *Holder) unanswered(ctx context.Context, addr netip.Addr) (bool, error) {
	if answers, err := h.cfg.Survivor.LAN.Ask(ctx, addr, quick()); answers || err != nil {
		return false, err
	}
	rival, err := h.cfg.LAN.Probe(ctx, addr, quick())
	return rival == nil && err == nil, err
}

// holdAlone returns when another machine has the address or probes for it, or when this server holds it as the leader.
// That a leader exists is not enough: the leader may still be starting.
func (h *Holder) holdAlone(ctx context.Context, addr netip.Addr, deposed bool) (err error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	process := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		defer cancel() // also on an error: without watching, this server could keep the address from a leader
		_ = h.cfg.Survivor.LAN.AwaitRival(ctx, addr)
	})
	defer func() {
		if h.asLeader.Load() || (process.Err() != nil && h.keep(addr)) {
			return
		}
		if deposed {
			err = errors.Join(err, h.letGo(process, addr))
			h.holds(false)
			h.log.Info("this server no longer holds the site's address", "address", addr)
			return
		}
		if dropErr := h.cfg.LAN.Drop(addr); err == nil {
			err = dropErr
		}
		h.holds(false)
		h.log.Info("this server has released the virtual IP that it held without quorum", "address", addr)
	}()
	var announced time.Time
	receives := h.cfg.Survivor.reception()
	for announcements := 0; ctx.Err() == nil && !h.asLeader.Load() && h.Status().Address == addr; {
		if err := h.cfg.LAN.Put(addr, survivorLifetime); err != nil {
			return err
		}
		if (announcements < probes || time.Since(announced) >= survivorAnnounce) && (deposed || receives()) {
			_, announced = h.cfg.LAN.Announce(addr), time.Now() // a lost announcement is repeated
			announcements++
		}
		// The question takes 200 ms, which paces the loop. A split LAN that heals shows no other sign.
		if answers, err := h.cfg.Survivor.LAN.Ask(ctx, addr, quick()); answers || ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// AwaitRival returns when another machine claims the address or probes for it, or when ctx ends.
func (i *Interface) AwaitRival(ctx context.Context, addr netip.Addr) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return i.watch(ctx, addr, true, func(net.HardwareAddr) { cancel() })
}

// Received implements Survivor.Received for the interface that has the node's address.
func (i *Interface) Received() uint64 {
	link, err := i.link(i.node())
	if err != nil {
		return 0
	}
	link, err = netlink.LinkByIndex(link.Attrs().Index)
	if err != nil || link.Attrs().Statistics == nil {
		return 0
	}
	return link.Attrs().Statistics.RxPackets
}
