// Package ruleset reads the kernel's nftables rules and follows their changes, without starting a process.
//
// Expressions stay in their netlink form. The output of nft hides the matches that iptables writes, and
// github.com/google/nftables omits the expressions that it does not know. Either would change a rule's meaning.
package ruleset

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Table identifies a table.
type Table struct {
	Family uint8 // unix.NFPROTO_*
	Name   string
}

// SeesIPv4 reports whether the table's family is ip or inet.
func (t Table) SeesIPv4() bool { return t.Family == unix.NFPROTO_IPV4 || t.Family == unix.NFPROTO_INET }

// String names a table of family ip or inet as nft does.
func (t Table) String() string {
	if t.Family == unix.NFPROTO_INET {
		return "inet " + t.Name
	}
	return "ip " + t.Name
}

// Flags are the properties of a table.
type Flags struct {
	Dormant bool
	Owned   bool // only the process that created the table can change it
}

// BaseChain is a chain that is attached to a hook.
type BaseChain struct {
	Table      Table
	Name, Type string
	Hook       uint32 // unix.NF_INET_*
	Drops      bool   // the policy
}

// Rule is one rule of a table.
type Rule struct {
	Chain, Comment string
	Handle         uint64
	Exprs          []Expr
}

// Expr is one instruction of a rule.
type Expr struct {
	Name string
	Attrs
}

// Attrs are netlink attributes by type. Missing and malformed attributes read as zero.
type Attrs map[uint16][]byte

func decode(data []byte) Attrs {
	all := Attrs{}
	list, _ := netlink.UnmarshalAttributes(data)
	for _, a := range list {
		all[a.Type&^(netlink.Nested|netlink.NetByteOrder)] = a.Data
	}
	return all
}

// Nested returns the attributes inside an attribute.
func (a Attrs) Nested(key uint16) Attrs { return decode(a[key]) }

// Value returns the constant inside an attribute.
func (a Attrs) Value(key uint16) []byte { return a.Nested(key)[unix.NFTA_DATA_VALUE] }

// Text returns a string attribute.
func (a Attrs) Text(key uint16) string { return unix.ByteSliceToString(a[key]) }

// Number returns a 32-bit attribute.
func (a Attrs) Number(key uint16) uint32 {
	if len(a[key]) != 4 {
		return 0
	}
	return binary.BigEndian.Uint32(a[key])
}

func (a Attrs) list(key uint16) (all []Attrs) {
	list, _ := netlink.UnmarshalAttributes(a[key])
	for _, element := range list {
		all = append(all, decode(element.Data))
	}
	return all
}

// Conn reads the rules of the network namespace in which it was opened.
type Conn struct{ conn *netlink.Conn }

// Open connects to the kernel.
func Open() (*Conn, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, fmt.Errorf("open nftables: %w", err)
	}
	return &Conn{conn}, nil
}

// Close releases the socket.
func (c *Conn) Close() { _ = c.conn.Close() }

const (
	headerBytes = 4 // struct nfgenmsg, which starts with the family
	tableAttr   = 1 // every kind of object names its table in this attribute
	ownerFlag   = 2 // NFT_TABLE_F_OWNER
)

type object struct {
	table Table
	Attrs
}

func parse(m netlink.Message) object {
	if len(m.Data) < headerBytes {
		return object{}
	}
	attrs := decode(m.Data[headerBytes:])
	return object{Table{m.Data[0], attrs.Text(tableAttr)}, attrs}
}

// dump lists objects. The filters are a table's name and then a set's or a chain's.
func (c *Conn) dump(kind netlink.HeaderType, family uint8, filters ...string) ([]object, error) {
	encoder := netlink.NewAttributeEncoder()
	for i, name := range filters {
		encoder.String(uint16(tableAttr+i), name)
	}
	attrs, err := encoder.Encode()
	if err != nil {
		return nil, err
	}
	for range 5 {
		messages, err := c.conn.Execute(netlink.Message{
			Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | kind, Flags: netlink.Request | netlink.Dump},
			Data:   append([]byte{family, unix.NFNETLINK_V0, 0, 0}, attrs...),
		})
		if err != nil {
			return nil, fmt.Errorf("read nftables: %w", err)
		}
		var all []object
		var flags netlink.HeaderFlags
		for _, m := range messages {
			flags |= m.Header.Flags
			if o := parse(m); o.table.SeesIPv4() {
				all = append(all, o)
			}
		}
		if flags&netlink.DumpInterrupted == 0 {
			return all, nil
		}
	}
	return nil, errors.New("read nftables: the rules keep changing")
}

// Tables returns the tables that see IPv4 packets.
func (c *Conn) Tables() (map[Table]Flags, error) {
	objects, err := c.dump(unix.NFT_MSG_GETTABLE, unix.NFPROTO_UNSPEC)
	all := map[Table]Flags{}
	for _, o := range objects {
		flags := o.Number(unix.NFTA_TABLE_FLAGS)
		all[o.table] = Flags{Dormant: flags&unix.NFT_TABLE_F_DORMANT != 0, Owned: flags&ownerFlag != 0}
	}
	return all, err
}

// BaseChains returns the base chains of those tables.
func (c *Conn) BaseChains() (all []BaseChain, err error) {
	objects, err := c.dump(unix.NFT_MSG_GETCHAIN, unix.NFPROTO_UNSPEC)
	for _, o := range objects {
		if o.Attrs[unix.NFTA_CHAIN_HOOK] != nil {
			all = append(all, BaseChain{
				Table: o.table, Name: o.Text(unix.NFTA_CHAIN_NAME), Type: o.Text(unix.NFTA_CHAIN_TYPE),
				Hook: o.Nested(unix.NFTA_CHAIN_HOOK).Number(unix.NFTA_HOOK_HOOKNUM), Drops: o.Number(unix.NFTA_CHAIN_POLICY) == 0,
			})
		}
	}
	return all, err
}

// HasRules reports whether a chain exists and is not empty.
func (c *Conn) HasRules(t Table, chain string) (bool, error) {
	objects, err := c.dump(unix.NFT_MSG_GETRULE, t.Family, t.Name, chain)
	return len(objects) > 0, err
}

// Rules returns a table's rules in order, and none if the table is missing.
func (c *Conn) Rules(t Table) (all []Rule, err error) {
	objects, err := c.dump(unix.NFT_MSG_GETRULE, t.Family, t.Name)
	for _, o := range objects {
		r := Rule{Chain: o.Text(unix.NFTA_RULE_CHAIN), Comment: comment(o.Attrs[unix.NFTA_RULE_USERDATA])}
		if handle := o.Attrs[unix.NFTA_RULE_HANDLE]; len(handle) == 8 {
			r.Handle = binary.BigEndian.Uint64(handle)
		}
		for _, raw := range o.list(unix.NFTA_RULE_EXPRESSIONS) {
			e := Expr{raw.Text(unix.NFTA_EXPR_NAME), raw.Nested(unix.NFTA_EXPR_DATA)}
			if e.Name == "match" && e.Text(unix.NFTA_MATCH_NAME) == "comment" { // as iptables-restore writes comments
				r.Comment = e.Text(unix.NFTA_MATCH_INFO)
				continue
			}
			r.Exprs = append(r.Exprs, e)
		}
		all = append(all, r)
	}
	return all, err
}

// comment checks the length itself, because any program can store any bytes there and userdata.Get trusts them.
func comment(data []byte) string {
	if len(data) < 2 || userdata.Type(data[0]) != userdata.TypeComment || len(data) < 2+int(data[1]) {
		return ""
	}
	return string(bytes.TrimRight(data[2:2+int(data[1])], "\x00"))
}

// Elements returns the elements of a set or map.
func (c *Conn) Elements(t Table, set string) (all []Attrs, err error) {
	objects, err := c.dump(unix.NFT_MSG_GETSETELEM, t.Family, t.Name, set)
	for _, o := range objects {
		all = append(all, o.list(unix.NFTA_SET_ELEM_LIST_ELEMENTS)...)
	}
	return all, err
}

// Mentions reports whether the rule compares with, or translates to, an IPv4 address or subnet inside p.
func (r Rule) Mentions(p netip.Prefix) bool {
	address := false // the last load was from the IP header
	for _, e := range r.Exprs {
		var data []byte
		switch e.Name {
		case "payload", "meta", "ct":
			address = e.Name == "payload" && e.Number(unix.NFTA_PAYLOAD_BASE) == unix.NFT_PAYLOAD_NETWORK_HEADER
		case "cmp":
			if address { // whole bytes of a prefix are compared without a mask
				data = append(bytes.Clone(e.Value(unix.NFTA_CMP_DATA)), 0, 0, 0, 0)[:4]
			}
		case "immediate":
			data = e.Value(unix.NFTA_IMMEDIATE_DATA)
		}
		if addr, ok := netip.AddrFromSlice(data); ok && p.Contains(addr) {
			return true
		}
	}
	return false
}
