package virtualip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/trade"
)

const (
	inspectEvery = 10 * time.Second
	// confirmAfter is when a changed finding is checked again. One lost frame must not change the verdict.
	confirmAfter = time.Second
)

func inspectPace() vip.Pace {
	return vip.Pace{Between: 100 * time.Millisecond, After: 300 * time.Millisecond}
}

// network is what an Inspector needs of vip.Interface.
type network interface {
	Outside(netip.Addr) (netip.Prefix, error)
	Answerers(context.Context, netip.Addr, vip.Pace) ([]string, error)
	Kept(netip.Addr) bool
}

// Inspector finds the faults of IPv4 virtual IPs from any server, with or without quorum. The Inspector asks by ARP,
// because a switch shows a device's answers to the tills to nobody else.
type Inspector struct {
	address *Address
	lan     func() network // a vip.Interface stays on the link of the first address that it is asked about
	servers func() []string

	nodes sync.Map // the hardware addresses that are known to belong to the site
}

// Inspector returns one for the LAN of nodeIP. servers returns the URLs of the servers that this one has discovered.
func (a *Address) Inspector(nodeIP netip.Addr, servers func() []string) *Inspector {
	return &Inspector{address: a, servers: servers, lan: func() network { return vip.OnLANOf(func() netip.Addr { return nodeIP }) }}
}

// Configured returns the address that the servers' vip stands for, or the zero address.
func (i *Inspector) Configured() netip.Addr { return *i.address.own.Load() }

// Check asks the LAN, and returns why the site cannot move to addr.
func (i *Inspector) Check(ctx context.Context, addr netip.Addr) error {
	fault, err := i.inspect(ctx, addr)
	if err != nil {
		return remedy.Wrap(fmt.Errorf("check that %s is unused: %w", addr, err), "check the network cable of the leading server")
	}
	return asError(fault)
}

// Fault returns the known fault of an address that the site has.
func (i *Inspector) Fault(addr netip.Addr) error {
	for _, fault := range i.address.Facts().Faults {
		if fault.Address == addr {
			return asError(fault)
		}
	}
	return nil
}

func asError(fault trade.AddressFault) error {
	if !fault.Address.IsValid() {
		return nil
	}
	r := fault.Reason()
	return remedy.Wrap(errors.New(r.Text), "%s", r.Remedy)
}

// watch reports each change of an address's fault, until ctx ends.
func (i *Inspector) watch(ctx context.Context, address func() netip.Addr, log *slog.Logger, report func(trade.AddressFault)) {
	var reported, last trade.AddressFault
	for pause := confirmAfter; retry.Sleep(ctx, pause); {
		pause = inspectEvery
		switch fault, err := i.inspect(ctx, address()); {
		case err != nil:
			log.Debug("the virtual IP was not inspected", "address", address(), "err", err)
		case fault != last:
			last, pause = fault, confirmAfter
		case fault != reported:
			log.Info("the state of the virtual IP has changed", "address", address(), "fault", asError(fault))
			reported = fault
			report(fault)
		}
	}
}

func (i *Inspector) inspect(ctx context.Context, addr netip.Addr) (none trade.AddressFault, err error) {
	if !addr.Is4() {
		return none, nil
	}
	lan := i.lan()
	if subnet, err := lan.Outside(addr); err != nil || subnet.IsValid() {
		return trade.AddressFault{Address: addr, Subnet: subnet}, err
	}
	answerers, err := lan.Answerers(ctx, addr, inspectPace())
	if err == nil && len(i.foreign(answerers)) > 0 {
		err = i.learnNodes(ctx, lan, addr)
	}
	foreign := i.foreign(answerers)
	if err != nil || len(foreign) == 0 {
		return none, err
	}
	return trade.AddressFault{Address: addr, Occupant: foreign[0], Held: len(foreign) < len(answerers) || lan.Kept(addr)}, nil
}

func (i *Inspector) foreign(answerers []string) []string {
	return slices.DeleteFunc(slices.Clone(answerers), func(hardware string) bool {
		_, ours := i.nodes.Load(hardware)
		return ours
	})
}

// learnNodes asks which machines have the nodes' addresses. The published list is stale without quorum, and discovery
// misses a server whose atoll is restarting, so both count.
func (i *Inspector) learnNodes(ctx context.Context, lan network, except netip.Addr) error {
	addresses := slices.Clone(i.address.settings().Nodes)
	for _, server := range i.servers() {
		if at, err := netip.ParseAddrPort(strings.TrimPrefix(server, "https://")); err == nil && !slices.Contains(addresses, at.Addr()) {
			addresses = append(addresses, at.Addr())
		}
	}
	var asking errgroup.Group
	for _, addr := range addresses {
		if addr == except || !addr.Is4() {
			continue
		}
		asking.Go(func() error {
			answerers, err := lan.Answerers(ctx, addr, inspectPace())
			for _, hardware := range answerers {
				i.nodes.Store(hardware, true)
			}
			return err
		})
	}
	return asking.Wait()
}
