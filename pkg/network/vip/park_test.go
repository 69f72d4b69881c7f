package vip_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/network/vip"
)

func TestAddressLeavesADisconnectedInterface(t *testing.T) {
	addr := netip.MustParseAddr("192.168.77.250")
	s := open(t, netip.MustParsePrefix("192.168.77.0/24"), addr)
	b := s.boxes[0]
	lan := vip.OnLANOf(func() netip.Addr { return b.node })
	lease, err := netlink.ParseAddr(b.node.String() + "/24")
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name   string
		ns     *netnstest.Namespace
		link   string
		change func(netlink.Link) error
		want   string
	}{
		{"connected", b.ns, "eth0", netlink.LinkSetUp, "eth0"},
		{"carrier lost", s.cable[0], "box0", netlink.LinkSetDown, "lo"},
		{"carrier back", s.cable[0], "box0", netlink.LinkSetUp, "eth0"},
		{"lease lost", b.ns, "eth0", func(l netlink.Link) error { return netlink.AddrDel(l, lease) }, "lo"},
		{"lease back", b.ns, "eth0", func(l netlink.Link) error { return netlink.AddrAdd(l, lease) }, "eth0"},
	} {
		s.in(step.ns, func() error {
			link, err := netlink.LinkByName(step.link)
			if err != nil {
				return err
			}
			return step.change(link)
		})
		s.in(b.ns, func() error { return lan.Put(addr, time.Hour) })
		var links []string
		s.in(b.ns, func() error {
			addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
			for _, a := range addrs {
				if a.IP.Equal(addr.AsSlice()) {
					links = append(links, a.Label)
				}
			}
			return err
		})
		if got := strings.Join(links, " "); got != step.want {
			t.Errorf("%s: the address is on %q, want %s", step.name, got, step.want)
		}
	}
}
