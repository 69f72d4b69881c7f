package ownports

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
)

// TableName is the nftables table, of family ip, that this package owns.
const TableName = "atoll-ports"

// target is a destination that no NAT rule may redirect.
type target struct {
	to       netip.Prefix
	protocol string
	port     int
}

// targets leaves a node's further addresses to apps, and the virtual IPs too except for the API.
func targets(cfg config.Config, node netip.Addr, virtualIPs []netip.Addr, sockets []socket) (all []target) {
	only := func(addr netip.Addr) netip.Prefix { return netip.PrefixFrom(addr, addr.BitLen()) }
	for _, r := range append(ownOf(cfg), ssh(sockets, node)...) {
		to := map[ports.Address][]netip.Prefix{
			ports.All: {only(node), only(loopback())}, ports.NodeIP: {only(node)},
			ports.PodNetwork: {cfg.ClusterCIDR.Masked()}, ports.Loopback: {only(loopback())},
		}[r.Address]
		if isAPI(r, cfg) {
			for _, addr := range virtualIPs {
				to = append(to, only(addr))
			}
		}
		for _, prefix := range to {
			all = append(all, target{prefix, r.Protocol, r.Number})
		}
	}
	for _, s := range sockets {
		addr, port := s.at.Addr(), int(s.at.Port())
		internal := addr.IsLoopback() || cfg.ClusterCIDR.Contains(addr)
		switch {
		case s.container != "":
		case port == dnsPort && addr.IsUnspecified(): // the host's resolver
			all = append(all, target{netip.PrefixFrom(loopback(), 8).Masked(), s.protocol, port})
		case internal && (port == dnsPort || s.self || s.program == "containerd"): // or a port that the kernel has chosen
			all = append(all, target{only(addr), s.protocol, port})
		}
	}
	all = slices.DeleteFunc(all, func(t target) bool { return !t.to.Addr().Is4() })
	slices.SortFunc(all, func(a, b target) int {
		return cmp.Or(cmp.Compare(a.port, b.port), cmp.Compare(a.protocol, b.protocol), a.to.Compare(b.to))
	})
	return slices.Compact(all)
}

// shield translates each target to itself. The first translation of a connection is final, so the rules of portmap
// and kube-proxy, which come later, never see it. An accept would not do that, and those rules are not ours to change.
type shield struct {
	conn    *nftables.Conn
	written []target
}

// keep writes the table unless it has these targets.
func (s *shield) keep(targets []target) error {
	table := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: TableName, Comment: "keeps apps from the node's own ports, made by atoll"}
	first := nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest - 2)
	chains := []*nftables.Chain{
		{Table: table, Name: "prerouting", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting, Priority: first},
		{Table: table, Name: "output", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookOutput, Priority: first},
	}
	damaged := func(chain *nftables.Chain) bool {
		rules, err := s.conn.GetRules(table, chain)
		return err != nil || len(rules) != len(targets)
	}
	if slices.Equal(targets, s.written) && !slices.ContainsFunc(chains, damaged) {
		return nil
	}
	// The chains stay, because a hook that is deleted and added is absent for a moment.
	s.conn.AddTable(table)
	for _, chain := range chains {
		s.conn.FlushChain(s.conn.AddChain(chain))
		for _, t := range targets {
			s.conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: t.rule()})
		}
	}
	if err := s.conn.Flush(); err != nil {
		return fmt.Errorf("write nftables table %s: %w", TableName, err)
	}
	s.written = targets
	return nil
}

// rule is: ip daddr TO PROTOCOL dport PORT dnat to ip daddr.
func (t target) rule() []expr.Any {
	const addressAt, portAt = 16, 2 // of the destination, in the IPv4 header and in that of UDP or TCP
	destination := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: addressAt, Len: 4}
	return []expr.Any{
		destination,
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: net.CIDRMask(t.to.Bits(), 32), Xor: make([]byte, 4)},
		&expr.Cmp{Register: 1, Data: t.to.Addr().AsSlice()},
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Register: 1, Data: []byte{map[string]byte{"tcp": unix.IPPROTO_TCP, "udp": unix.IPPROTO_UDP}[t.protocol]}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: portAt, Len: 2},
		&expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, uint16(t.port))},
		destination,
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1},
	}
}
