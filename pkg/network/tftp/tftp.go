// Package tftp lets TFTP pass the node's address translation, to pods and from them.
//
// A TFTP server answers from a new port, so its answer is a connection of its own, which no Service leads back and no
// masquerading lets in. The kernel's helper relates it to the request. Every node on the way must do so, since the
// pod's node would otherwise masquerade the answer.
package tftp

import (
	"context"
	"encoding/binary"
	"log/slog"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/nftable"
)

const (
	// TableName is the nftables table, of family ip, that this package owns.
	TableName = "atoll-tftp"

	port   = 69
	helper = "tftp"
	// helperNameBytes is the kernel's NF_CT_HELPER_NAME_LEN.
	helperNameBytes = 16
)

// Helper returns the component. A kernel without the helper is no fault of the node, since few sites use TFTP.
func Helper(log *slog.Logger) run.Component {
	return run.Func("tftp", func(ctx context.Context, ready func()) error {
		ready()
		if err := nftable.Keep(ctx, TableName, "relates the answers of TFTP servers, made by atoll", fill, func() {}); err != nil {
			log.Info("TFTP does not pass this node; it needs the kernel module nf_nat_tftp", "err", err)
		}
		<-ctx.Done()
		return nil
	})
}

// fill adds two rules. The forward hook sees the pod's port, and none of the host's own traffic. The second rule keeps
// an answer from being masqueraded on a node that has not translated the request, where the helper does nothing of that.
//
//	chain forward:     udp dport 69 ct helper set "tftp"
//	chain postrouting: ct helper "tftp" snat to ip saddr
func fill(conn *nftables.Conn, table *nftables.Table) error {
	conn.AddObj(&nftables.NamedObj{
		Table: table, Name: helper, Type: nftables.ObjTypeCtHelper,
		Obj: &expr.CtHelper{Name: helper, L3Proto: unix.NFPROTO_IPV4, L4Proto: unix.IPPROTO_UDP},
	})
	chain := conn.AddChain(&nftables.Chain{
		Table: table, Name: "forward", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityMangle,
	})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_UDP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, port)},
		&expr.Objref{Type: int(nftables.ObjTypeCtHelper), Name: helper},
	}})

	beforeMasquerading := nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource - 1)
	chain = conn.AddChain(&nftables.Chain{
		Table: table, Name: "postrouting", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: beforeMasquerading,
	})
	name := make([]byte, helperNameBytes)
	copy(name, helper)
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Ct{Key: expr.CtKeyHELPER, Register: 1}, // that of the request, so only an answer matches
		&expr.Cmp{Register: 1, Data: name},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 12, Len: 4},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1},
	}})
	return nil
}
