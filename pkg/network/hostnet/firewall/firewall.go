// Package firewall finds the chains of the host that drop a node's traffic, and admits that traffic where doing so
// overrides no decision of the host's owner.
//
// An accept in atoll's own tables cannot undo another table's drop, so the rules go into the chain that drops:
//
//   - Traffic inside the cluster is accepted directly before a default verdict, which is a policy or an unconditional
//     last rule. Every other rule of the owner keeps precedence.
//   - The policy of iptables' FORWARD chain on a host that does not filter its input is Docker's doing. All traffic of
//     pods is accepted before that policy.
//   - Everything else is reported as a Block.
//
// The rules are evaluated for classes of packets. A condition that cannot be decided may match or not, and traffic is
// reported only if it is dropped in either case. A firewall that admits only some clients therefore raises no alarm.
package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
	"github.com/atollhq/atoll/pkg/network/ports"
)

// Config describes the node.
type Config struct {
	PodRange netip.Prefix // of the cluster
	NodeIP   netip.Addr   // may be zero
	APIPort  int
	Server   bool
}

// Block is traffic that only the host's owner can admit.
type Block struct {
	Chain, Traffic, Remedy string
	Need                   Need
}

// Explain returns one error for each remedy, which names the chains and their traffic.
func Explain(blocks []Block) (errs []error) {
	var remedies []string
	texts, last := map[string]string{}, ""
	for _, b := range blocks {
		remedies = appendNew(remedies, b.Remedy)
		if b.Chain == last {
			texts[b.Remedy] += ", and " + b.Traffic
		} else {
			texts[b.Remedy] += "; " + b.Chain + " drops traffic " + b.Traffic
		}
		last = b.Chain
	}
	for _, r := range remedies {
		errs = append(errs, remedy.Wrap(errors.New(texts[r][2:]), "%s", r))
	}
	return errs
}

// OfHost reports whether a table belongs to other software than atoll.
func OfHost(t ruleset.Table) bool {
	return t.Name != "kube-proxy" && t.Name != "atoll" && !strings.HasPrefix(t.Name, "atoll-")
}

// Inspect returns what stays blocked beside a running node. It changes nothing.
func (c Config) Inspect() (blocks []Block, err error) {
	conn, err := ruleset.Open()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	tables, err := read(conn)
	if err != nil {
		return nil, err
	}
	_, blocks = c.plan(tables, c.lanLink())
	legacy, err := readLegacy(c.PodRange)
	return append(blocks, c.legacyBlocks(legacy)...), err
}

// Reconcile updates atoll's accept rules in nftables. It returns the chains that got a rule, and what stays blocked.
func (c Config) Reconcile(conn *ruleset.Conn) (opened []string, blocks []Block, err error) {
	tables, err := read(conn)
	if len(tables) == 0 {
		return nil, nil, err
	}
	grants, blocks := c.plan(tables, c.lanLink())
	for _, t := range tables {
		chains, failed := t.write(grants[t])
		if failed != nil {
			err = remedy.Wrap(failed, "%s", c.remedy(t, t.bases[0], c.lanLink()))
		}
		opened = append(opened, chains...)
	}
	return opened, blocks, err
}

func read(conn *ruleset.Conn) (tables []*table, err error) {
	flags, err := conn.Tables()
	if err != nil {
		return nil, err
	}
	bases, err := conn.BaseChains()
	if err != nil {
		return nil, err
	}
	byName := map[ruleset.Table]*table{}
	for _, base := range bases {
		if base.Type != "filter" || !OfHost(base.Table) || flags[base.Table].Dormant {
			continue
		}
		t := byName[base.Table]
		if t == nil {
			t = &table{Table: base.Table, Flags: flags[base.Table]}
			if err := t.read(conn); err != nil {
				return nil, err
			}
			byName[base.Table], tables = t, append(tables, t)
		}
		t.bases = append(t.bases, base)
	}
	return tables, nil
}

func (t *table) read(conn *ruleset.Conn) error {
	t.chains, t.sets = map[string][]ruleset.Rule{}, map[string][]ruleset.Attrs{}
	rules, err := conn.Rules(t.Table)
	for _, rule := range rules {
		t.chains[rule.Chain] = append(t.chains[rule.Chain], rule)
		for _, e := range rule.Exprs {
			if set := e.Text(unix.NFTA_LOOKUP_SET); err == nil && e.Name == "lookup" && strings.HasPrefix(set, "__") {
				t.sets[set], err = conn.Elements(t.Table, set)
			}
		}
	}
	return err
}

func (c Config) plan(tables []*table, lan link) (grants map[*table][]placed, blocks []Block) {
	grants = map[*table][]placed{}
	flows := c.flows(lan)
	for _, t := range tables {
		for _, base := range t.bases {
			docker := t.ofIPTables() && base.Name == "FORWARD" && !t.hasOwner(lan, c.PodRange)
			for _, flow := range flows {
				if flow.packets[0].hook != base.Hook {
					continue
				}
				f := t.trace(base, flow.packets[0])
				passes := func(p packet) bool { return t.trace(base, p).mayPass }
				switch {
				case f.dropped == place{}:
				case docker && f.dropped.handle == 0:
					grants[t] = appendNew(grants[t], placed{grant{from: c.PodRange}, f.dropped})
					grants[t] = appendNew(grants[t], placed{grant{to: c.PodRange}, f.dropped})
				case flow.grant != nil && !f.explicit && !t.Owned:
					grants[t] = appendNew(grants[t], placed{*flow.grant, f.dropped})
				case flow.name != "" && !slices.ContainsFunc(flow.packets, passes):
					blocks = append(blocks, Block{t.describe(f.dropped.chain), flow.name, c.remedy(t, base, lan), flow.need})
				}
			}
		}
	}
	return grants, blocks
}

// hasOwner reports whether a person has chosen what the table admits: it closes unused ports, or has rules for pods.
func (t *table) hasOwner(lan link, pods netip.Prefix) bool {
	const unusedPort = 9
	for _, base := range t.bases {
		if base.Hook == unix.NF_INET_LOCAL_IN && t.trace(base, inbound(lan, unusedPort)).dropped != (place{}) {
			return true
		}
	}
	for _, rules := range t.chains {
		for _, rule := range rules {
			accepts := t.apply(rule, packet{}).verdict == accept
			if accepts && !strings.HasPrefix(rule.Comment, commentPrefix) && rule.Mentions(pods) {
				return true
			}
		}
	}
	return false
}

func (t *table) describe(chain string) string { return fmt.Sprintf("chain %s of table %s", chain, t) }

func (c Config) remedy(t *table, base ruleset.BaseChain, lan link) string {
	const run = "allow the ports of your Gateways, and run as root: "
	commands := ports.Firewall{APIPort: c.APIPort, PodRange: c.PodRange, Interface: lan.name}
	input := base.Hook == unix.NF_INET_LOCAL_IN
	switch {
	case t.Name == "firewalld":
		return run + commands.Firewalld()
	case len(t.chains["ufw-before-input"]) > 0 && base.Hook == unix.NF_INET_LOCAL_OUT:
		return "run as root: ufw allow out to " + c.PodRange.String()
	case len(t.chains["ufw-before-input"]) > 0:
		return run + commands.UFW()
	case t.ofIPTables():
		return runAndSave + commands.IPTables("iptables -t "+t.Name, base.Name, input)
	}
	return runAndSave + commands.NFT(t.String()+" "+base.Name, input)
}

const runAndSave = "add these rules to the firewall's configuration, and run as root: "
