package virtualip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/trade"
)

// networkAddress is a virtual IP of a further network. Such an address serves neither the API nor Ingresses, so All
// leaves it out.
type networkAddress struct {
	network string
	addr    netip.Addr
}

// NetworksComponent returns what holds the virtual IPs of further networks, by the rules of the site's own. own returns
// the server's address in a network, or the zero address while the server has no working interface there.
func (a *Address) NetworksComponent(s Server, own func(network string) netip.Addr, log *slog.Logger) run.Component {
	return run.Func("network-vips", func(ctx context.Context, ready func()) error {
		ready()
		g, ctx := errgroup.WithContext(ctx)
		stops := map[networkAddress]func(){}
		for range loop.NowAndEvery(ctx, followEvery) {
			wanted := a.networkAddresses()
			for at, stop := range stops {
				if slices.Contains(wanted, at) {
					continue
				}
				stop()
				delete(stops, at)
				// A holder that stops leaves its address on the interface for the next one.
				if err := vip.OnLANOf(nil).Drop(at.addr); err != nil {
					log.Warn("the former virtual IP stays until it expires", "address", at.addr, "err", err)
				}
			}
			for _, at := range wanted {
				if stops[at] == nil {
					stops[at] = start(ctx, g, func(ctx context.Context) error {
						return a.holdOnNetwork(ctx, s, at, func() netip.Addr { return own(at.network) }, log)
					})
				}
			}
		}
		return g.Wait()
	})
}

func (a *Address) holdOnNetwork(ctx context.Context, s Server, at networkAddress, own func() netip.Addr, log *slog.Logger) error {
	cfg := s.holderConfig(own)
	cfg.Address = at.addr
	holder, err := vip.New(cfg, log.With("network", at.network))
	if err != nil {
		return err
	}
	a.onNetworks.Store(at, holder)
	defer a.onNetworks.Delete(at)
	return holder.Run(ctx, func() {})
}

// networkAddresses returns the virtual IPs of further networks, in the order of the settings.
func (a *Address) networkAddresses() (all []networkAddress) {
	for _, n := range a.settings().Accepted.Spec.Networks {
		for _, addr := range n.Addresses() {
			all = append(all, networkAddress{n.Name, addr})
		}
	}
	return all
}

func (a *Address) networkStatuses(visit func(network string, s vip.Status)) {
	for _, at := range a.networkAddresses() {
		if holder, ok := a.onNetworks.Load(at); ok {
			visit(at.network, holder.(*vip.Holder).Status())
		}
	}
}

// Held returns the virtual IPs of all networks that this server holds, and since when.
func (a *Address) Held() map[netip.Addr]time.Time {
	held := map[netip.Addr]time.Time{}
	add := func(_ string, s vip.Status) {
		if s.Holding {
			held[s.Address] = s.Since
		}
	}
	for _, holder := range a.running() {
		add("", holder.Status())
	}
	a.networkStatuses(add)
	return held
}

func (a *Address) holdsOnNetworks() (holds bool) {
	a.networkStatuses(func(_ string, s vip.Status) { holds = holds || s.Holding })
	return holds
}

// NetworkConflicts returns the virtual IPs of further networks that another device has claimed within the last minute.
// Only the leader finds them.
func (a *Address) NetworkConflicts() (all []trade.NetworkConflict) {
	a.networkStatuses(func(network string, s vip.Status) {
		if s.Stranger != nil && time.Since(s.Met) < time.Minute {
			all = append(all, trade.NetworkConflict{Network: network, Address: s.Address, Occupant: s.Stranger.String()})
		}
	})
	return all
}

// NetworkProblems returns why the leader does not serve a virtual IP of a further network.
func (a *Address) NetworkProblems(leads func() bool) (all []error) {
	for _, conflict := range a.NetworkConflicts() {
		r := conflict.Reason()
		all = append(all, remedy.Wrap(errors.New(r.Text), "%s", r.Remedy))
	}
	a.networkStatuses(func(network string, s vip.Status) {
		if s.Err != nil && !s.Holding && leads() { // a follower never tries again, so its last error would stay
			all = append(all, remedy.Wrap(fmt.Errorf("the virtual IP %s of network %s is not served: %s", s.Address, network, s.Err.Error()),
				"check this node's interface in that network"))
		}
	})
	return all
}
