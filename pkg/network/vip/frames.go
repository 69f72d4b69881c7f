package vip

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
)

// What is said on the wire, whole Ethernet frames: ARP (RFC 826, 5227) for IPv4, neighbour discovery (RFC 4861, 4862) for IPv6.

const (
	etherARP  = 0x0806
	etherIPv6 = 0x86dd

	ethernetSize = 14
	arpSize      = ethernetSize + 28
	ipv6Size     = ethernetSize + 40
	ndpSize      = ipv6Size + 32 // with one link-layer address option
	solicitSize  = ipv6Size + 24 // without

	icmpv6       = 58
	solicitation = 135
	advertising  = 136
)

var (
	everybody  = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	allNodes   = netip.MustParseAddr("ff02::1")
	allNodesHW = net.HardwareAddr{0x33, 0x33, 0, 0, 0, 1}
)

// probeFrame asks who has addr, without claiming anything.
func probeFrame(addr netip.Addr, own net.HardwareAddr) []byte {
	if addr.Is4() {
		return arpFrame(own, netip.IPv4Unspecified(), addr)
	}
	group := solicitedNode(addr)
	g := group.As16()
	body := make([]byte, 24)
	body[0] = solicitation
	copy(body[8:], addr.AsSlice())
	return ndpFrame(own, net.HardwareAddr{0x33, 0x33, g[12], g[13], g[14], g[15]}, netip.IPv6Unspecified(), group, body)
}

// announcement tells everybody that addr is at own.
func announcement(addr netip.Addr, own net.HardwareAddr) []byte {
	if addr.Is4() {
		return arpFrame(own, addr, addr)
	}
	body := make([]byte, 32)
	body[0], body[4] = advertising, 0x20 // the override flag: forget what you knew
	copy(body[8:], addr.AsSlice())
	body[24], body[25] = 2, 1 // target link-layer address, in units of 8 bytes
	copy(body[26:], own)
	return ndpFrame(own, allNodesHW, addr, allNodes, body)
}

func arpFrame(own net.HardwareAddr, sender, target netip.Addr) []byte {
	f := ethernet(everybody, own, etherARP, arpSize)
	copy(f[ethernetSize:], []byte{0, 1, 8, 0, 6, 4, 0, 1}) // Ethernet, IPv4, sizes of both, request
	copy(f[22:], own)
	copy(f[28:], sender.AsSlice())
	copy(f[38:], target.AsSlice())
	return f
}

func ndpFrame(own, to net.HardwareAddr, source, dest netip.Addr, body []byte) []byte {
	f := ethernet(to, own, etherIPv6, ipv6Size+len(body))
	f[14] = 6 << 4
	binary.BigEndian.PutUint16(f[18:], uint16(len(body)))
	f[20], f[21] = icmpv6, 255 // a hop limit of 255 proves that no router was between
	copy(f[22:], source.AsSlice())
	copy(f[38:], dest.AsSlice())
	copy(f[ipv6Size:], body)
	binary.BigEndian.PutUint16(f[ipv6Size+2:], checksum(f[22:54], body))
	return f
}

func ethernet(to, from net.HardwareAddr, kind uint16, size int) []byte {
	f := make([]byte, size)
	copy(f, to)
	copy(f[6:], from)
	binary.BigEndian.PutUint16(f[12:], kind)
	return f
}

// checksum is that of ICMPv6, with the pseudo header made of the two addresses.
func checksum(addresses, body []byte) uint16 {
	sum := uint32(len(body)) + icmpv6
	for _, part := range [][]byte{addresses, body} {
		for i := 0; i+1 < len(part); i += 2 {
			sum += uint32(part[i])<<8 | uint32(part[i+1])
		}
	}
	for sum>>16 != 0 {
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}

// solicitedNode is the multicast group in which the holder of addr is asked for.
func solicitedNode(addr netip.Addr) netip.Addr {
	a := addr.As16()
	g := netip.MustParseAddr("ff02::1:ff00:0").As16()
	copy(g[13:], a[13:])
	return netip.AddrFrom16(g)
}

func isARPRequest(frame []byte) bool {
	return len(frame) >= arpSize && binary.BigEndian.Uint16(frame[12:]) == etherARP && binary.BigEndian.Uint16(frame[20:]) == 1
}

// claimedBy returns the hardware address of another machine that, by this frame, has addr or is about to take it.
// probing tells whether we are about to take it, too: then a probe by another counts.
func claimedBy(frame []byte, addr netip.Addr, own net.HardwareAddr, probing bool) (net.HardwareAddr, bool) {
	if len(frame) < arpSize || bytes.Equal(frame[6:12], own) {
		return nil, false
	}
	var by net.HardwareAddr
	var claims, asks bool
	switch kind := binary.BigEndian.Uint16(frame[12:]); {
	case addr.Is4() && kind == etherARP && bytes.Equal(frame[14:20], []byte{0, 1, 8, 0, 6, 4}):
		by = bytes.Clone(frame[22:28])
		sender, target := netip.AddrFrom4([4]byte(frame[28:32])), netip.AddrFrom4([4]byte(frame[38:42]))
		claims = sender == addr
		asks = sender.IsUnspecified() && target == addr
	case addr.Is6() && kind == etherIPv6 && len(frame) >= solicitSize && frame[20] == icmpv6 && frame[21] == 255:
		by = bytes.Clone(frame[6:12])
		source, target := netip.AddrFrom16([16]byte(frame[22:38])), netip.AddrFrom16([16]byte(frame[62:78]))
		claims = frame[ipv6Size] == advertising && target == addr
		asks = frame[ipv6Size] == solicitation && source.IsUnspecified() && target == addr
	}
	if bytes.Equal(by, own) {
		return nil, false
	}
	return by, claims || (asks && probing)
}
