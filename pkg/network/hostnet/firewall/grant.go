package firewall

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

// commentPrefix marks atoll's rules in the host's chains. scripts/install.sh removes the rules by it.
const commentPrefix = "atoll pods:"

// grant is an accept rule. Zero fields match everything.
type grant struct {
	from, to    netip.Prefix
	protocol    uint8
	first, last uint16
}

// comment identifies the rule, also after iptables-save and iptables-restore have changed its expressions.
func (g grant) comment() string {
	text := commentPrefix
	if g.from.IsValid() {
		text += " from " + g.from.String()
	}
	if g.to.IsValid() {
		text += " to " + g.to.String()
	}
	if g.protocol != 0 {
		text += fmt.Sprintf(" protocol %d ports %d-%d", g.protocol, g.first, g.last)
	}
	return text
}

// ofIPTables reports whether iptables manages the table. iptables refuses a whole table for one rule that it cannot
// parse, and older versions parse ports only in the form of their own extensions.
func (t *table) ofIPTables() bool {
	return t.Family == unix.NFPROTO_IPV4 && slices.Contains([]string{"filter", "mangle", "security"}, t.Name) &&
		!slices.ContainsFunc(t.bases, func(c ruleset.BaseChain) bool { return c.Name != strings.ToUpper(c.Name) })
}

func (g grant) exprs(t *table) (all []expr.Any) {
	equals := func(data ...byte) expr.Any { return &expr.Cmp{Register: 1, Data: data} }
	address := func(at uint32, p netip.Prefix) {
		if p.IsValid() {
			all = append(all, &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: at, Len: 4},
				&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: net.CIDRMask(p.Bits(), 32), Xor: make([]byte, 4)},
				equals(p.Masked().Addr().AsSlice()...))
		}
	}
	if t.Family == unix.NFPROTO_INET {
		all = append(all, &expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, equals(unix.NFPROTO_IPV4))
	}
	address(sourceAt, g.from)
	address(destinationAt, g.to)
	if g.protocol != 0 {
		all = append(all, &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equals(g.protocol))
		all = append(all, g.portExprs(t)...)
	}
	return append(all, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept})
}

func (g grant) portExprs(t *table) []expr.Any {
	every, ports := [2]uint16{0, 0xffff}, [2]uint16{g.first, g.last}
	load := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: portAt, Len: 2}
	first, last := binary.BigEndian.AppendUint16(nil, g.first), binary.BigEndian.AppendUint16(nil, g.last)
	switch {
	case t.ofIPTables() && g.protocol == unix.IPPROTO_TCP:
		return []expr.Any{&expr.Match{Name: "tcp", Info: &xt.Tcp{SrcPorts: every, DstPorts: ports}}}
	case t.ofIPTables():
		return []expr.Any{&expr.Match{Name: "udp", Info: &xt.Udp{SrcPorts: every, DstPorts: ports}}}
	case g.first == g.last: // nft cannot load a saved range of one port
		return []expr.Any{load, &expr.Cmp{Register: 1, Data: first}}
	}
	return []expr.Any{load, &expr.Range{Register: 1, FromData: first, ToData: last}}
}

// placed is a grant that stands directly before the verdict that would drop its packets.
type placed struct {
	grant
	before place
}

// diff returns the grants that the table lacks, and atoll's rules that are unneeded or precede a rule of the owner.
func (t *table) diff(want []placed) (missing []placed, surplus []ruleset.Rule) {
	missing = slices.Clone(want)
	for chain, rules := range t.chains {
		next := place{chain: chain}
		for _, rule := range slices.Backward(rules) {
			i := slices.IndexFunc(missing, func(p placed) bool { return p.before == next && p.comment() == rule.Comment })
			switch {
			case !strings.HasPrefix(rule.Comment, commentPrefix):
				next.handle = rule.Handle
			case i >= 0:
				missing = slices.Delete(missing, i, i+1)
			default:
				surplus = append(surplus, rule)
			}
		}
	}
	return missing, surplus
}

// write applies the diff in one transaction, and returns the chains that got a rule.
func (t *table) write(want []placed) (chains []string, err error) {
	missing, surplus := t.diff(want)
	var conn nftables.Conn
	target := &nftables.Table{Family: nftables.TableFamily(t.Family), Name: t.Name}
	for _, rule := range surplus {
		if err := conn.DelRule(&nftables.Rule{Table: target, Chain: &nftables.Chain{Name: rule.Chain}, Handle: rule.Handle}); err != nil {
			return nil, err
		}
	}
	for _, p := range missing {
		rule := &nftables.Rule{
			Table: target, Chain: &nftables.Chain{Name: p.before.chain}, Position: p.before.handle, Exprs: p.exprs(t),
			UserData: userdata.AppendString(nil, userdata.TypeComment, p.comment()),
		}
		if p.before.handle == 0 {
			conn.AddRule(rule)
		} else {
			conn.InsertRule(rule)
		}
		chains = appendNew(chains, t.describe(p.before.chain))
	}
	if err := conn.Flush(); err != nil {
		return nil, fmt.Errorf("write accept rules for pods to table %s: %w", t, err)
	}
	return chains, nil
}

func appendNew[T comparable](list []T, element T) []T {
	if slices.Contains(list, element) {
		return list
	}
	return append(list, element)
}
