package podconn

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// TableName is the table of family ip that this package owns.
const TableName = "atoll-connections"

const nftTimeout = 5 * time.Second

// The sets whose content follows from the API's objects.
const (
	refusedSet      = "refused"       // pods that were given up
	divertedSet     = "diverted"      // pods to which kube-proxy may still translate, but should not
	closingSet      = "closing"       // pods whose refusals must not reach the client of a Service
	delayedSet      = "delayed"       // Services' addresses and ports
	delayedPortsSet = "delayed-ports" // their node ports
)

// layout can be applied to an existing table, and leaves the set ended as it is.
//
// The chain end sees packets before they are translated. A SYN there starts another connection with the same ports.
// The chain open sees them afterwards, so a Service's address only appears if kube-proxy has no endpoint and is about
// to reject the packet. A SYN that is dropped there leaves no conntrack entry, and its repetition is translated anew.
const layout = `table ip ` + TableName + ` {
	set ended { type ipv4_addr . inet_service . ipv4_addr . inet_service; flags dynamic, timeout; size 262144; }
	set refused { type ipv4_addr; flags timeout; }
	set diverted { type ipv4_addr; flags timeout; }
	set closing { type ipv4_addr; flags timeout; }
	set delayed { type ipv4_addr . inet_service; flags timeout; }
	set delayed-ports { type inet_service; flags timeout; }
	chain end {
		tcp flags & syn == syn delete @ended { ip saddr . tcp sport . ip daddr . tcp dport } accept
		ip saddr . tcp sport . ip daddr . tcp dport @ended reject with tcp reset
	}
	chain open {
		ct status assured accept
		ct status dnat ct direction reply ct reply ip saddr @closing tcp flags & rst == rst drop
		ct status dnat ct direction reply ct reply ip saddr @closing icmp type destination-unreachable drop
		meta l4proto != tcp accept
		tcp flags & (syn | ack) != syn accept
		ct status dnat ip daddr @diverted drop
		ip daddr @refused reject with tcp reset
		ct status dnat accept
		ip daddr . tcp dport @delayed drop
		tcp dport @delayed-ports fib daddr type local drop
	}
	chain end-prerouting { type filter hook prerouting priority raw; jump end; }
	chain end-output { type filter hook output priority raw; jump end; }
	chain open-input { type filter hook input priority filter - 10; jump open; }
	chain open-forward { type filter hook forward priority filter - 10; jump open; }
	chain open-output { type filter hook output priority filter - 10; jump open; }
}
`

const (
	addTable    = "add table ip " + TableName + "\n"
	flushTable  = "flush table ip " + TableName + "\n"
	deleteTable = "delete table ip " + TableName + "\n"
)

type element struct{ set, key string }

// elements has the time at which each one expires.
type elements map[element]time.Time

func (e elements) add(set, key string, until time.Time) {
	if at := (element{set, key}); until.After(e[at]) {
		e[at] = until
	}
}

// table runs nft only when an element is new, or has to go before its time.
type table struct {
	written  elements
	unsent   []connection // after a failure
	removeAt time.Time    // when the last element has expired; zero while there is no table
}

// write makes the sets hold rules, and has the packets of the ended connections answered with a reset.
func (t *table) write(ctx context.Context, rules elements, ended []connection, now time.Time) error {
	maps.DeleteFunc(t.written, func(_ element, until time.Time) bool { return !now.Before(until) })
	t.unsent = append(t.unsent, ended...)
	if len(t.unsent) == 0 && maps.EqualFunc(rules, t.written, time.Time.Equal) {
		if t.removeAt.IsZero() || now.Before(t.removeAt) {
			return nil
		}
		if err := nft(ctx, addTable+deleteTable); err != nil {
			return err
		}
		t.removeAt = time.Time{}
		return nil
	}
	var script strings.Builder
	script.WriteString(addTable + flushTable + layout)
	for _, set := range []string{refusedSet, divertedSet, closingSet, delayedSet, delayedPortsSet} {
		fmt.Fprintf(&script, "flush set ip %s %s\n", TableName, set)
	}
	for e, until := range rules {
		life := max(until.Sub(now).Milliseconds(), 10) // zero would mean for ever
		fmt.Fprintf(&script, "add element ip %s %s { %s timeout %dms }\n", TableName, e.set, e.key, life)
	}
	for batch := range slices.Chunk(t.unsent, 1000) { // nft is slow with one command for each
		keys := make([]string, len(batch))
		for i, c := range batch {
			keys[i] = fmt.Sprintf("%s . %d . %s . %d timeout %dms", c.living.Addr(), c.living.Port(), c.peer.Addr(), c.peer.Port(), window.Milliseconds())
		}
		fmt.Fprintf(&script, "add element ip %s ended { %s }\n", TableName, strings.Join(keys, ", "))
	}
	if err := nft(ctx, script.String()); err != nil {
		return err
	}
	t.written, t.unsent, t.removeAt = maps.Clone(rules), nil, now.Add(window)
	return nil
}

// nft is called directly, because knftables cannot give an element its own timeout.
func nft(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, nftTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		first, _, _ := bytes.Cut(out, []byte("\n"))
		return fmt.Errorf("write nftables table %s: %w: %s", TableName, err, first)
	}
	return nil
}
