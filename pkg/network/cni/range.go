package cni

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// RangeHooks say what happens when the node gets another pod range, as after its Node was deleted.
type RangeHooks struct {
	// Changed is returned by Run once new sandboxes get their addresses from the new range.
	Changed error
	// KillPods is called when Run begins while a sandbox has an address outside the range. At the change itself it would
	// miss a sandbox that has got its address and has no process yet.
	KillPods func() error
}

// NewWithRangeHooks is New for a node that restarts when its pod range changes.
func NewWithRangeHooks(cfg Config, hooks RangeHooks, log *slog.Logger) *Network {
	n := New(cfg, log)
	n.hooks = &hooks
	return n
}

// move changes the node's range. The old gateway address must go: the range's next owner serves DNS there, and the
// kernel would deliver those queries to this node. It goes first, because only the configuration file records it.
func (n *Network) move(from, to netip.Prefix) error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return fmt.Errorf("find loopback interface: %w", err)
	}
	n.setGateway(netip.Addr{})
	err = netlink.AddrDel(lo, &netlink.Addr{IPNet: &net.IPNet{IP: Gateway(from).AsSlice(), Mask: net.CIDRMask(32, 32)}})
	if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("remove %s from the loopback interface: %w", Gateway(from), err)
	}
	return n.apply(to)
}

func (n *Network) setGateway(addr netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.gateway = addr
}

// RepairGateway assigns the node's address in its pod range again if it is missing, and returns what it has changed.
func (n *Network) RepairGateway() (repaired []string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.gateway.IsValid() {
		return nil, nil
	}
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(n.gateway.AsSlice()), Scope: unix.RT_SCOPE_HOST})
	}
	if errors.Is(err, unix.EEXIST) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("assign %s to the loopback interface: %w", n.gateway, err)
	}
	return []string{"address " + n.gateway.String()}, nil
}

// endStrandedPods only logs a failure, because new pods need the network in any case.
func (n *Network) endStrandedPods(cidr netip.Prefix) {
	if n.hooks == nil {
		return
	}
	found, err := stranded(n.cfg.AddressDir, cidr)
	if found {
		n.log.Warn("pods are restarted, because they have addresses of the node's former range", "range", cidr)
		err = n.hooks.KillPods()
	}
	if err != nil {
		n.log.Warn("pods with addresses of a former range may be unreachable", "err", err)
	}
}

// stranded reports whether a sandbox has an address outside cidr. That takes both a record of host-local, which an
// interrupted teardown leaves too, and a host route, which a DHCP client adds too.
func stranded(addressDir string, cidr netip.Prefix) (bool, error) {
	records, err := os.ReadDir(filepath.Join(addressDir, networkName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	inUse, err := InUse()
	return slices.ContainsFunc(records, func(record os.DirEntry) bool {
		addr, err := netip.ParseAddr(record.Name())
		return err == nil && inUse[addr] && !cidr.Contains(addr)
	}), err
}

// Address returns the node's gateway address, or the zero address while it has none.
func (n *Network) Address() netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.gateway
}
