// Package synrepeat sends each SYN to another node's pods twice, while the LAN loses packets.
//
// TCP waits a second after a lost SYN or SYN-ACK, whatever the round trip, and neither a route nor a sysctl changes that. If
// a tenth of the packets is lost, every fifth connection between pods thus waits. A second SYN is answered like a
// retransmission, with a second SYN-ACK, which leaves one in 28.
//
// The kernel does all of it. A SYN that is retransmitted turns the copies on for five minutes, so a sound LAN carries none.
package synrepeat

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/nftable"
)

const (
	// TableName is the nftables table, of family ip, that this package owns.
	TableName = "atoll-syn"

	lossyFor = 5 * time.Minute

	// Offsets in the IPv4 and TCP headers, and flags of TCP and of connection tracking.
	protocolOffset, destinationOffset, flagsOffset = 9, 16, 13
	syn, ack                                       = 0x02, 0x10
	confirmed                                      = 1 << 3
)

// New returns the component. pods is the range of the whole cluster.
func New(pods netip.Prefix, log *slog.Logger) run.Component {
	return run.Func("syn-repeat", func(ctx context.Context, ready func()) error {
		ready = sync.OnceFunc(ready)
		rules := func(conn *nftables.Conn, table *nftables.Table) error { return fill(conn, table, pods) }
		err := nftable.Keep(ctx, TableName, "SYNs to other nodes are sent twice while packets get lost, made by atoll", rules, ready)
		if err != nil { // such as a kernel without CONFIG_NFT_DUP_IPV4
			log.Info("connections between pods will be slower while the LAN loses packets", "err", err)
		}
		ready()
		<-ctx.Done()
		return nil
	})
}

// fill adds these rules for a SYN to the pod range that leaves by another link than a pod's or lo:
//
//	ct status confirmed update @lossy { ip protocol }
//	ip protocol @lossy dup to ip daddr
//
// They follow source NAT. The copy is not tracked, so it is neither translated again nor taken for a retransmission.
func fill(conn *nftables.Conn, table *nftables.Table, pods netip.Prefix) error {
	lossy := &nftables.Set{Table: table, Name: "lossy", KeyType: nftables.TypeInetProto, Dynamic: true, HasTimeout: true, Timeout: lossyFor}
	err := conn.AddSet(lossy, nil)
	chain := conn.AddChain(&nftables.Chain{
		Table: table, Name: "postrouting", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookPostrouting,
		Priority: nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource + 10),
	})
	protocol := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: protocolOffset, Len: 1}
	destination := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: destinationOffset, Len: 4}
	toOtherNode := slices.Concat(
		[]expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_TCP}}},
		masked(&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: flagsOffset, Len: 1}, []byte{syn | ack}, []byte{syn}),
		masked(destination, net.CIDRMask(pods.Bits(), 32), pods.Masked().Addr().AsSlice()),
		notThrough("veth"), notThrough("lo"),
	)
	bit := binaryutil.NativeEndian.PutUint32(confirmed)
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: slices.Concat(
		toOtherNode, masked(&expr.Ct{Key: expr.CtKeySTATUS, Register: 1}, bit, bit),
		[]expr.Any{protocol, &expr.Dynset{SrcRegKey: 1, SetName: lossy.Name, SetID: lossy.ID, Operation: unix.NFT_DYNSET_OP_UPDATE}},
	)})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: slices.Concat(
		toOtherNode,
		[]expr.Any{protocol, &expr.Lookup{SourceRegister: 1, SetName: lossy.Name, SetID: lossy.ID}, destination, &expr.Dup{RegAddr: 1}},
	)})
	return err
}

func masked(load expr.Any, mask, want []byte) []expr.Any {
	return []expr.Any{
		load,
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(mask)), Mask: mask, Xor: make([]byte, len(mask))},
		&expr.Cmp{Register: 1, Data: want},
	}
}

func notThrough(linkPrefix string) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte(linkPrefix)}}
}
