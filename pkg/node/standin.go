package node

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/pkg/atomicfile"
)

// A box whose router stays dead after a power cut gets no address, and all that a node does needs one. Its pods do not need the LAN, so it
// goes on with the address that it had, on an interface that leads nowhere: nothing is claimed on the LAN, and no DHCP client minds.
const (
	standInLink = "atoll-standin"
	// standInAfter is how long the network may take to come up. Being wrong costs a restart of the process, which pods do not notice.
	standInAfter = 20 * time.Second
	// otherLineAfter is how long the LAN may take when the machine has another line, such as a modem for when the first fails: a node stays where it started.
	otherLineAfter = 2 * time.Minute
)

// rememberedAddress returns the address of the last start.
func (n *Node) rememberedAddress() (netip.Addr, error) {
	text, err := os.ReadFile(n.paths.Address)
	if err != nil {
		return netip.Addr{}, err
	}
	return netip.ParseAddr(strings.TrimSpace(string(text)))
}

func (n *Node) rememberAddress(addr netip.Addr) {
	if _, err := atomicfile.WriteIfChanged(n.paths.Address, []byte(addr.String()+"\n"), 0o600); err != nil {
		n.log.Warn("the node's address is not remembered", "err", err)
	}
	if at := lineOf(addr); at.name != "" {
		n.rememberHome(at)
	}
}

// putStandIn gives this machine an address that nobody else reaches. A bridge without ports serves for it: unlike the kernel's dummy
// interfaces, bridges are there wherever pods are.
func putStandIn(addr netip.Addr) error {
	link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: standInLink}}
	if err := netlink.LinkAdd(link); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("make interface %s: %w", standInLink, err)
	}
	made, err := netlink.LinkByName(standInLink)
	if err != nil {
		return fmt.Errorf("find interface %s: %w", standInLink, err)
	}
	alone := &netlink.Addr{IPNet: &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(addr.BitLen(), addr.BitLen())}}
	if err := netlink.AddrReplace(made, alone); err != nil {
		return fmt.Errorf("give %s to interface %s: %w", addr, standInLink, err)
	}
	return netlink.LinkSetUp(made)
}

func dropStandIn() error {
	link, err := netlink.LinkByName(standInLink)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	}
	if err != nil {
		return err
	}
	return netlink.LinkDel(link)
}
