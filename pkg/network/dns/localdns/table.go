package localdns

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Offsets in the IPv4 header, and in the UDP or TCP header.
const (
	sourceAddress, destinationAddress = 12, 16
	sourcePort, destinationPort       = 0, 2
)

// fill adds these rules:
//
//	chain replies:             ip saddr SERVER udp sport 53 update @answering { udp sport }
//	chains prerouting, output: ip daddr SERVICE udp|tcp dport @answering dnat to SERVER
func fill(conn *nftables.Conn, table *nftables.Table, service, server netip.Addr) error {
	answering := &nftables.Set{Table: table, Name: "answering", KeyType: nftables.TypeInetService, Dynamic: true, HasTimeout: true, Timeout: trustFor}
	err := conn.AddSet(answering, nil)

	replies := conn.AddChain(&nftables.Chain{
		Table: table, Name: "replies", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityRaw,
	})
	conn.AddRule(&nftables.Rule{Table: table, Chain: replies, Exprs: slices.Concat(
		matchAddress(sourceAddress, server), loadPort(unix.IPPROTO_UDP, sourcePort),
		[]expr.Any{
			&expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, port)},
			portAt(sourcePort), // the register still has it, but nft could not print the rule
			&expr.Dynset{SrcRegKey: 1, SetName: answering.Name, SetID: answering.ID, Operation: unix.NFT_DYNSET_OP_UPDATE},
		},
	)})

	beforeKubeProxy := nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest - 1)
	for name, hook := range map[string]*nftables.ChainHook{"prerouting": nftables.ChainHookPrerouting, "output": nftables.ChainHookOutput} {
		chain := conn.AddChain(&nftables.Chain{Table: table, Name: name, Type: nftables.ChainTypeNAT, Hooknum: hook, Priority: beforeKubeProxy})
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: slices.Concat(
				matchAddress(destinationAddress, service), loadPort(protocol, destinationPort),
				[]expr.Any{
					&expr.Lookup{SourceRegister: 1, SetName: answering.Name, SetID: answering.ID},
					&expr.Immediate{Register: 1, Data: server.AsSlice()},
					&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1},
				},
			)})
		}
	}
	return err
}

func matchAddress(offset uint32, address netip.Addr) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4},
		&expr.Cmp{Register: 1, Data: address.AsSlice()},
	}
}

func loadPort(protocol byte, offset uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Register: 1, Data: []byte{protocol}},
		portAt(offset),
	}
}

func portAt(offset uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2}
}
