package nodeip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// A node whose router stays down after a power cut gets no address, and every component needs one. Pods do not need the
// LAN, so the node puts its previous address on an isolated interface. That claims nothing on the LAN and does not
// disturb the DHCP client.
const (
	fallbackLink = "atoll-standin"
	// fallbackAfter is how long the network may take to come up. Too short a wait only costs a process restart.
	fallbackAfter = 20 * time.Second
	// otherUplinkAfter is how long to wait for the LAN when another uplink, such as a backup modem, is already up.
	otherUplinkAfter = 2 * time.Minute
)

// savedAddress returns the address of the last start.
func (t *Tracker) savedAddress() (netip.Addr, error) {
	text, err := os.ReadFile(t.cfg.AddressFile)
	if err != nil {
		return netip.Addr{}, err
	}
	return netip.ParseAddr(strings.TrimSpace(string(text)))
}

func (t *Tracker) saveAddress(addr netip.Addr) {
	if _, err := atomicfile.WriteIfChanged(t.cfg.AddressFile, []byte(addr.String()+"\n"), 0o600); err != nil {
		t.log.Warn("the node's address is not remembered", "err", err)
	}
	if at := uplinkOf(addr); at.name != "" {
		t.saveHome(at)
	}
}

// addFallback assigns addr to a bridge without ports. Unlike dummy interfaces, bridges exist in every kernel that can
// run pods.
func addFallback(addr netip.Addr) error {
	link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: fallbackLink}}
	if err := netlink.LinkAdd(link); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("make interface %s: %w", fallbackLink, err)
	}
	created, err := netlink.LinkByName(fallbackLink)
	if err != nil {
		return fmt.Errorf("find interface %s: %w", fallbackLink, err)
	}
	single := &netlink.Addr{IPNet: &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(addr.BitLen(), addr.BitLen())}}
	if err := netlink.AddrReplace(created, single); err != nil {
		return fmt.Errorf("give %s to interface %s: %w", addr, fallbackLink, err)
	}
	return netlink.LinkSetUp(created)
}

func (t *Tracker) repairFallback(inUse bool) (repaired []string, err error) {
	if !inUse {
		return nil, nil
	}
	if link, err := netlink.LinkByName(fallbackLink); err == nil && link.Attrs().Flags&net.FlagUp != 0 {
		if _, assigned := firstAddress(link, func(a netip.Addr) bool { return a != t.addr }); assigned {
			return nil, nil
		}
	}
	if err := addFallback(t.addr); err != nil {
		return nil, err
	}
	return []string{"link " + fallbackLink}, nil
}

func removeFallback() error {
	link, err := netlink.LinkByName(fallbackLink)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	}
	if err != nil {
		return err
	}
	return netlink.LinkDel(link)
}
