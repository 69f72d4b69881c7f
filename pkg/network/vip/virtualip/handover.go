package virtualip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"sigs.k8s.io/knftables"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/vip"
)

// DepartureTimeout bounds the delay that Departure adds to a stop. A handover takes about four seconds.
const DepartureTimeout = 6 * time.Second

// Departure returns the component that moves the addresses away before the machine goes down. Add it after Component,
// so that it stops first. leaving tells such a stop from a restart of atoll, during which the addresses stay.
func (a *Address) Departure(s Server, leaving func(context.Context) bool, log *slog.Logger) run.Component {
	holding := func() bool {
		return a.holdsOnNetworks() || slices.ContainsFunc(a.running(), func(h *vip.Holder) bool { return h.Status().Holding })
	}
	return run.Func("vip-departure", func(ctx context.Context, ready func()) error {
		ready()
		<-ctx.Done()
		// The work begins with the stop.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), DepartureTimeout)
		defer cancel()
		if !holding() || s.Datastore.Degraded() != nil || !leaving(ctx) {
			return nil
		}
		if _, leads := s.Leadership.Term(); leads {
			if err := s.Datastore.TransferLeader(ctx); err != nil {
				log.Info("the virtual IP has no successor", "err", err)
				return nil
			}
		}
		for holding() {
			if !retry.Sleep(ctx, 50*time.Millisecond) {
				log.Warn("no other server has asked for the virtual IP in time")
				break
			}
		}
		return nil
	})
}

// deferConnections implements vip.Handover. The address is in a set that expires, so a crash blocks nothing for long.
func deferConnections(ctx context.Context, addr netip.Addr) (end func(), err error) {
	nft, err := knftables.New(knftables.IPv4Family, fmt.Sprintf("atoll-handover-%x", addr.AsSlice()))
	if err != nil {
		return nil, fmt.Errorf("open nftables: %w", err)
	}
	remove := func() *knftables.Transaction {
		tx := nft.NewTransaction()
		tx.Add(&knftables.Table{})
		tx.Delete(&knftables.Table{})
		return tx
	}
	tx := remove()
	tx.Add(&knftables.Table{})
	tx.Add(&knftables.Set{Name: "moving", Type: "ipv4_addr", Timeout: new(2 * time.Second)})
	tx.Add(&knftables.Element{Set: "moving", Key: []string{addr.String()}})
	tx.Add(&knftables.Chain{
		Name: "defer", Type: new(knftables.FilterType), Hook: new(knftables.PreroutingHook), Priority: new(knftables.RawPriority),
	})
	tx.Add(&knftables.Rule{Chain: "defer", Rule: "ip daddr @moving tcp flags & (syn | ack) == syn drop"})
	if err := nft.Run(ctx, tx); err != nil {
		return nil, fmt.Errorf("defer new connections: %w", err)
	}
	return func() { _ = nft.Run(ctx, remove()) }, nil // a table that stays has no effect
}
