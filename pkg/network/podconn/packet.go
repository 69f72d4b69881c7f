package podconn

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Offsets and values in the IPv4 and TCP headers.
const (
	ipHeaderBytes, ipLength, ipTTL, ipProtocol, ipSource, ipDestination = 20, 2, 8, 9, 12, 16
	tcpHeaderBytes, tcpDataOffset, tcpFlags, tcpWindow, tcpChecksum     = 20, 12, 13, 14, 16

	flagSYN, flagACK = 0x02, 0x10
)

// packet is an IPv4 packet that holds a whole TCP header.
type packet []byte

// parse returns nil for anything else, and for a packet that is cut short.
func parse(data []byte) packet {
	if len(data) < ipHeaderBytes || data[0]>>4 != 4 || data[ipProtocol] != unix.IPPROTO_TCP {
		return nil
	}
	header, length := int(data[0]&0xf)*4, int(binary.BigEndian.Uint16(data[ipLength:]))
	if header < ipHeaderBytes || length < header+tcpHeaderBytes || length > len(data) {
		return nil
	}
	return data[:length]
}

func (p packet) tcp() []byte { return p[int(p[0]&0xf)*4:] }

func (p packet) from() netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(p[ipSource:])), binary.BigEndian.Uint16(p.tcp()))
}

func (p packet) to() netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(p[ipDestination:])), binary.BigEndian.Uint16(p.tcp()[2:]))
}

// seal sets the TCP checksum (RFC 9293, 3.1).
func (p packet) seal() packet {
	tcp := p.tcp()
	binary.BigEndian.PutUint16(tcp[tcpChecksum:], 0)
	sum := uint32(unix.IPPROTO_TCP + len(tcp))
	for _, part := range [][]byte{p[ipSource:ipHeaderBytes], tcp} {
		for i, b := range part {
			sum += uint32(b) << (8 * (1 - i%2))
		}
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	binary.BigEndian.PutUint16(tcp[tcpChecksum:], ^uint16(sum))
	return p
}

// synAck leaves the IP checksum to the raw socket.
func synAck(from, to netip.AddrPort) packet {
	p := make(packet, ipHeaderBytes+tcpHeaderBytes)
	p[0], p[ipTTL], p[ipProtocol] = 4<<4|ipHeaderBytes/4, 64, unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(p[ipLength:], uint16(len(p)))
	copy(p[ipSource:], from.Addr().AsSlice())
	copy(p[ipDestination:], to.Addr().AsSlice())
	tcp := p.tcp()
	binary.BigEndian.PutUint16(tcp, from.Port())
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	tcp[tcpDataOffset], tcp[tcpFlags] = tcpHeaderBytes/4<<4, flagSYN|flagACK
	binary.BigEndian.PutUint16(tcp[tcpWindow:], 0xffff)
	return p.seal()
}
