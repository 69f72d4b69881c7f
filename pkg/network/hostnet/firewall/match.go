package firewall

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

// answer says whether a rule matches. The conjunction of two answers is their minimum.
type answer uint8

const (
	no answer = iota
	maybe
	yes
)

func is(b bool) answer {
	if b {
		return yes
	}
	return no
}

func (a answer) invertIf(b bool) answer {
	if b {
		return yes - a
	}
	return a
}

// value is a string of bytes in which -1 stands for any byte.
type value []int16

func unknown(length int) value { return slices.Repeat(value{-1}, length) }

func known(data ...byte) (v value) {
	for _, b := range data {
		v = append(v, int16(b))
	}
	return v
}

func word(n uint32) value { return known(binary.NativeEndian.AppendUint32(nil, n)...) }

func (v value) bytes() (data []byte, ok bool) {
	for _, b := range v {
		data = append(data, byte(b))
	}
	return data, !slices.Contains(v, -1)
}

// bounds returns the lowest and the highest bytes that v stands for.
func (v value) bounds() (lowest, highest []byte) {
	for _, b := range v {
		lowest, highest = append(lowest, byte(max(b, 0))), append(highest, byte(b))
	}
	return lowest, highest
}

// slice is unknown beyond the end of v.
func (v value) slice(offset uint32, length int) value {
	out := unknown(min(length, registerBytes))
	copy(out, v[min(int(offset), len(v)):])
	return out
}

func (v value) equals(data []byte) answer {
	result := yes
	for i, b := range v {
		if b < 0 {
			result = maybe
		} else if byte(b) != data[i] {
			return no
		}
	}
	return result
}

// link is a network interface. The zero value is none.
type link struct {
	name   string
	index  uint32
	subnet netip.Prefix // zero if unknown
}

// packet stands for the first packets of a class of connections. A zero prefix or port means any.
type packet struct {
	hook     uint32
	in, out  link
	from, to netip.Prefix
	protocol uint8
	port     uint16
	dnat     bool
}

// Bits of the connection tracker.
const (
	stateNew    = 1 << 3
	statusDNAT  = 1 << 5
	xtStateDNAT = 1 << 7
)

// Offsets in the IPv4 header, and in those of TCP and UDP.
const (
	protocolAt, sourceAt, destinationAt = 9, 12, 16
	portAt                              = 2
)

func (p packet) header(base uint32) value {
	v := unknown(20)
	if base == unix.NFT_PAYLOAD_NETWORK_HEADER {
		v[protocolAt] = int16(p.protocol)
		copy(v[sourceAt:], known(p.from.Addr().AsSlice()[:p.from.Bits()/8]...))
		copy(v[destinationAt:], known(p.to.Addr().AsSlice()[:p.to.Bits()/8]...))
	} else if base == unix.NFT_PAYLOAD_TRANSPORT_HEADER && p.port != 0 {
		copy(v[portAt:], known(binary.BigEndian.AppendUint16(nil, p.port)...))
	}
	return v
}

func (p packet) meta(key uint32) value {
	name := func(l link) value {
		return known(append([]byte(l.name), make([]byte, unix.IFNAMSIZ)...)[:unix.IFNAMSIZ]...)
	}
	switch key {
	case unix.NFT_META_NFPROTO:
		return known(unix.NFPROTO_IPV4)
	case unix.NFT_META_L4PROTO:
		return known(p.protocol)
	case unix.NFT_META_IIFNAME:
		return name(p.in)
	case unix.NFT_META_OIFNAME:
		return name(p.out)
	case unix.NFT_META_IIF:
		return word(p.in.index)
	case unix.NFT_META_OIF:
		return word(p.out.index)
	}
	return unknown(16)
}

func (p packet) conntrack(key uint32) value {
	switch {
	case key == unix.NFT_CT_STATE:
		return word(stateNew)
	case key == unix.NFT_CT_STATUS && p.dnat:
		return word(statusDNAT)
	case key == unix.NFT_CT_STATUS:
		return word(0)
	}
	return unknown(16)
}

// extension evaluates a match of iptables. The offsets are those of the kernel's struct for that match.
func (p packet) extension(name string, revision uint32, info []byte) answer {
	field := func(offset int) uint16 { return binary.NativeEndian.Uint16(info[offset:]) }
	switch {
	case name == "conntrack" && revision >= 2 && len(info) >= 152 && field(146)&^(1<<13) == 1: // --ctstate or --state alone
		states := field(150)
		return is(states&stateNew != 0 || (p.dnat && states&xtStateDNAT != 0)).invertIf(field(148)&1 != 0)
	case (name == "tcp" || name == "udp") && p.port != 0 && len(info) >= 12 && field(8)|field(10) == 0: // ports alone
		if p.port < field(4) || p.port > field(6) {
			return no
		}
		if field(0) == 0 && field(2) == 0xffff {
			return yes
		}
	case name == "multiport" && revision == 1 && p.port != 0 && len(info) >= 48 && info[0] == 1: // --dports
		found := false
		for i := range min(int(info[1]), 15) {
			first, startsRange := field(2+2*i), info[32+i] != 0
			found = found || p.port == first || (startsRange && first <= p.port && p.port <= field(4+2*i))
		}
		return is(found).invertIf(info[47] != 0)
	}
	return maybe
}

const registerBytes = 80

// registers are those of nftables' virtual machine, which has two numberings for the same memory.
type registers struct{ memory value }

func offset(register uint32) uint32 {
	if register >= unix.NFT_REG32_00 {
		return min(register-4, registerBytes/4) * 4
	}
	return min(register*16, registerBytes)
}

func (r registers) load(register uint32, length int) value {
	return r.memory.slice(offset(register), length)
}

func (r registers) store(register uint32, v value) {
	copy(r.memory[offset(register):], append(v, make(value, -len(v)&3)...))
}

func (r registers) bitwise(e ruleset.Expr) {
	mask, xor := e.Value(unix.NFTA_BITWISE_MASK), e.Value(unix.NFTA_BITWISE_XOR)
	v := r.load(e.Number(unix.NFTA_BITWISE_SREG), int(e.Number(unix.NFTA_BITWISE_LEN)))
	for i := range v {
		if i >= min(len(mask), len(xor)) { // a shift
			v[i] = -1
		} else if v[i] >= 0 || mask[i] == 0 {
			v[i] = v[i]&int16(mask[i]) ^ int16(xor[i])
		}
	}
	r.store(e.Number(unix.NFTA_BITWISE_DREG), v)
}

func (r registers) compare(register, op uint32, with []byte) answer {
	v := r.load(register, len(with))
	if op == unix.NFT_CMP_EQ || op == unix.NFT_CMP_NEQ {
		return v.equals(with).invertIf(op == unix.NFT_CMP_NEQ)
	}
	data, ok := v.bytes()
	if !ok {
		return maybe
	}
	if op == unix.NFT_CMP_LT || op == unix.NFT_CMP_GTE {
		return is(bytes.Compare(data, with) < 0).invertIf(op == unix.NFT_CMP_GTE)
	}
	return is(bytes.Compare(data, with) > 0).invertIf(op == unix.NFT_CMP_LTE)
}

// lookup returns the element that matches. Nil elements are those of a set that was not read.
func (r registers) lookup(register uint32, elements []ruleset.Attrs) (answer, ruleset.Attrs) {
	const keyEnd = 10 // NFTA_SET_ELEM_KEY_END, of concatenated ranges
	if len(elements) == 0 {
		return maybe, nil
	}
	keyOf := func(e ruleset.Attrs) []byte { return e.Value(unix.NFTA_SET_ELEM_KEY) }
	ends := func(e ruleset.Attrs) bool {
		return e.Number(unix.NFTA_SET_ELEM_FLAGS)&unix.NFT_SET_ELEM_INTERVAL_END != 0
	}
	key, highest := r.load(register, len(keyOf(elements[0]))).bounds()
	exact := bytes.Equal(key, highest)
	var below ruleset.Attrs
	for _, e := range elements {
		splitsClass := !exact && bytes.Compare(key, keyOf(e)) <= 0 && bytes.Compare(keyOf(e), highest) <= 0
		if splitsClass || e[keyEnd] != nil || keyOf(e) == nil {
			return maybe, nil
		}
		order := bytes.Compare(keyOf(e), keyOf(below))
		if bytes.Compare(keyOf(e), key) <= 0 && (order > 0 || (order == 0 && !ends(e))) {
			below = e
		}
	}
	return is(below != nil && !ends(below) && (bytes.Equal(keyOf(below), key) || slices.ContainsFunc(elements, ends))), below
}
