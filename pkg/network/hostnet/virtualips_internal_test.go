package hostnet

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
)

func TestAnExpiredAddressIsNobodysDoing(t *testing.T) {
	ns, addr, since := netnstest.New(t, "node"), netip.MustParseAddr("192.0.2.9"), time.Now()
	cfg := NewConfig(slog.New(slog.DiscardHandler))
	cfg.VirtualIPs = func() map[netip.Addr]time.Time { return map[netip.Addr]time.Time{addr: since} }
	k := New(cfg)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var watching errgroup.Group
	defer func() { cancel(); _ = watching.Wait() }() // which reports the closed socket
	checktest.NoError(t, ns.Do(func() error { return k.watchLinks(ctx, &watching) }))

	lo := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}
	put := func(seconds int) error {
		return netlink.AddrReplace(lo, &netlink.Addr{IPNet: single(addr), ValidLft: seconds, PreferedLft: seconds})
	}
	// after waits until the address is missed, renews it, and returns the repairs.
	after := func(lose func() error) (repaired []string) {
		checktest.NoError(t, ns.Do(func() error {
			if err := lose(); err != nil {
				return err
			}
			for _, fault := k.checkVirtualIPs(ctx); fault == nil; _, fault = k.checkVirtualIPs(ctx) {
				select {
				case <-k.wake:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			err := put(600)
			found, fault := k.checkVirtualIPs(ctx)
			repaired = found
			return errors.Join(err, fault)
		}))
		return repaired
	}
	deleted := after(func() error { return errors.Join(put(600), netlink.AddrDel(lo, &netlink.Addr{IPNet: single(addr)})) })
	if len(deleted) != 1 || len(k.lapses()) != 0 {
		t.Errorf("a deletion gives the repairs %v and the notes %v", deleted, k.lapses())
	}
	if expired := after(func() error { return put(1) }); len(expired) != 0 || len(k.lapses()) != 1 {
		t.Errorf("an expiry gives the repairs %v and the notes %v", expired, k.lapses())
	}
}
