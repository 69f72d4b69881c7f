package failover_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/failover"
)

const s = time.Second

func TestDecide(t *testing.T) {
	well := func(name string) failover.Node {
		return failover.Node{Name: name, Ready: "True", ReadyFor: time.Hour, Promise: 12 * s, Lease: 5 * s, ContactKnown: true}
	}
	dead := func(name string, change ...func(*failover.Node)) failover.Node {
		n := failover.Node{Name: name, Ready: "Unknown", Promise: 12 * s, Lease: 30 * s, LAN: 25 * s, Contact: 28 * s, ContactKnown: true}
		for _, c := range change {
			c(&n)
		}
		return n
	}
	ready := func(n *failover.Node) { n.Ready = "True" }
	out := func(n *failover.Node) { n.Out = true }
	off := func(n *failover.Node) { // an agent
		n.Lease, n.LAN, n.Contact, n.ContactKnown, n.Promise = 10*time.Hour, 3*time.Minute, 0, false, 0
	}
	removed := func(n *failover.Node) { n.Removed, n.ContactKnown, n.Promise = true, false, 0 }
	both := failover.Site{Leading: true, Quorum: true}
	for _, row := range []struct {
		name  string
		site  failover.Site
		nodes []failover.Node
		want  string // actions
		held  string // part of it
	}{
		{"all is well", both, []failover.Node{well("a"), well("b"), well("c")}, "", ""},
		{"silent everywhere", both, []failover.Node{well("a"), well("b"), dead("c", ready)}, "mark as silent c", ""},
		{"the kubelet said not ready before it fell silent", both, []failover.Node{well("a"), well("b"), dead("c", func(n *failover.Node) { n.Ready = "False" })}, "mark as silent c", ""},
		{"not for long enough", both, []failover.Node{well("a"), well("b"), dead("c", ready, func(n *failover.Node) { n.Lease, n.Contact = 14*s-1, 17*s })}, "", ""},
		{"frozen, though its Lease is renewed through a third server", both, []failover.Node{well("a"), well("b"), dead("c", func(n *failover.Node) { n.Lease = s })}, "take out of service c", ""},
		{"the machine answers: only the process has ended", both, []failover.Node{well("a"), well("b"), dead("c", ready, func(n *failover.Node) { n.LAN = 0 })}, "", ""},
		{"the datastore hears it: the kubelet hangs", both, []failover.Node{well("a"), well("b"), dead("c", ready, func(n *failover.Node) { n.Contact = s })}, "", ""},
		{"an agent is not in the datastore", both, []failover.Node{well("a"), well("b"), dead("c", ready, func(n *failover.Node) { n.ContactKnown = false })}, "mark as silent c", ""},
		{"dead and fenced", both, []failover.Node{well("a"), well("b"), dead("c")}, "take out of service c", ""},
		{"the promise and the margin are not over", both, []failover.Node{well("a"), well("b"), dead("c", func(n *failover.Node) { n.Contact = 18*s - 1 })}, "", ""},
		{"it promised nothing", both, []failover.Node{well("a"), well("b"), dead("c", func(n *failover.Node) { n.Promise = 0 })}, "", ""},
		{"whether it is fenced is not known", both, []failover.Node{well("a"), well("b"), dead("c", func(n *failover.Node) { n.ContactKnown = false })}, "", ""},
		{"a person has taken it out", both, []failover.Node{well("a"), well("b"), dead("c", func(n *failover.Node) { n.OutOther = true })}, "", ""},
		{"out of service and silent: its pods go", both, []failover.Node{well("a"), well("b"), dead("c", out)}, "remove the pods of c", ""},
		{"back, but not for long", both, []failover.Node{well("a"), well("b"), {Name: "c", Ready: "True", ReadyFor: 9 * s, Out: true}}, "", ""},
		{"back", both, []failover.Node{well("a"), well("b"), {Name: "c", Ready: "True", ReadyFor: 10 * s, Out: true}}, "bring back c", ""},
		{"back for the third time in an hour", both, []failover.Node{well("a"), well("b"), {Name: "c", Ready: "True", ReadyFor: 39 * s, Out: true, Relapses: 3}}, "", ""},
		{"and at last", both, []failover.Node{well("a"), well("b"), {Name: "c", Ready: "True", ReadyFor: 40 * s, Out: true, Relapses: 3}}, "bring back c", ""},
		{"forty relapses do not mean weeks", both, []failover.Node{well("a"), well("b"), {Name: "c", Ready: "True", ReadyFor: 300 * s, Out: true, Relapses: 40}}, "bring back c", ""},
		{"another leads", failover.Site{Quorum: true}, []failover.Node{well("a"), well("b"), dead("c")}, "", ""},
		{"no majority", failover.Site{Leading: true}, []failover.Node{well("a"), well("b"), dead("c")}, "", "no majority"},
		{"two of three", both, []failover.Node{well("a"), dead("b"), dead("c", ready)}, "", "2 of 3"},
		{"one is out, a second falls silent", both, []failover.Node{well("a"), dead("b", out), dead("c")}, "", "1 of 2"},
		{"one is out for long, another of four dies", both, []failover.Node{well("a"), well("b"), dead("c", out), dead("d")}, "remove the pods of c, take out of service d", ""},
		{"one is out, two of the other three die", both, []failover.Node{well("a"), dead("b"), dead("c", out), dead("d")}, "", "2 of 3"},
		{"two of five", both, []failover.Node{well("a"), well("b"), well("c"), dead("d"), dead("e", ready)}, "take out of service d, mark as silent e", ""},
		{"one of two is no minority", both, []failover.Node{well("a"), dead("b")}, "", "1 of 2"},
		{"a dead agent, and a server dies", both, []failover.Node{well("a"), well("b"), dead("c"), dead("t", off)}, "take out of service c", ""},
		{"an agent and a server die together", both, []failover.Node{well("a"), well("b"), dead("c"), dead("t", off, func(n *failover.Node) { n.LAN-- })}, "", "2 of 4"},
		{"all tills are off at night, and a server dies", both, []failover.Node{well("a"), well("b"), dead("c"), dead("t", off), dead("u", off), dead("v", off), dead("w", off)}, "take out of service c", ""},
		{"they do not count as being there either", both, []failover.Node{well("a"), dead("b"), dead("c"), dead("t", off), dead("u", off)}, "", "2 of 3"},
		{"two of three are given up by a recovery", both, []failover.Node{well("a"), dead("b", removed), dead("c", removed, ready)}, "take out of service b, take out of service c", ""},
		{"and then marked", both, []failover.Node{well("a"), dead("b", removed, out), dead("c", removed, out, ready)}, "remove the pods of b, mark as silent c", ""},
		{"a removed server that answers may be joining", both, []failover.Node{well("a"), dead("b", removed, func(n *failover.Node) { n.LAN = 0 })}, "", ""},
		{"a removed server does not lift the limit for others", both, []failover.Node{well("a"), dead("b"), dead("c", removed)}, "take out of service c", "1 of 2"},
		{"nobody is heard", both, []failover.Node{dead("a"), dead("b"), dead("c")}, "", "this server's"},
		{"a third comes back while two are out", both, []failover.Node{dead("a", out), dead("b"), {Name: "c", Ready: "True", ReadyFor: 10 * s, Out: true}}, "bring back c", "1 of 1"},
	} {
		d := failover.DefaultSettings().Decide(row.site, row.nodes)
		var got []string
		for _, a := range d.Actions {
			got = append(got, fmt.Sprint(a.Kind, " ", a.Node))
		}
		if strings.Join(got, ", ") != row.want || !strings.Contains(d.Held, row.held) || (row.held == "") != (d.Held == "") {
			t.Errorf("%s: %q, held %q; want %q, %q", row.name, got, d.Held, row.want, row.held)
		}
	}
}

// Who is silent for long and not given up keeps pods that nobody else runs. That is told on every server, but not by one that hears nobody.
func TestWhoIsAwayIsTold(t *testing.T) {
	well, away := failover.Node{Name: "a", Ready: "True", Lease: 5 * s}, failover.Node{Name: "c", Ready: "Unknown", Lease: 3 * time.Minute}
	for _, row := range []struct {
		name   string
		change func(a, c *failover.Node)
		want   string
	}{
		{"it has promised nothing", func(_, _ *failover.Node) {}, "[c]"},
		{"not for long", func(_, c *failover.Node) { c.Lease-- }, "[]"},
		{"given up", func(_, c *failover.Node) { c.Out = true }, "[]"},
		{"given up by a person", func(_, c *failover.Node) { c.OutOther = true }, "[]"},
		{"nobody is heard", func(a, _ *failover.Node) { a.Lease = time.Minute }, "[]"},
	} {
		a, c := well, away
		row.change(&a, &c)
		if d := failover.DefaultSettings().Decide(failover.Site{}, []failover.Node{a, c}); fmt.Sprint(d.Away) != row.want {
			t.Errorf("%s: %v, want %s", row.name, d.Away, row.want)
		}
	}
}

func TestTooManySilentNodesKeepTheirPodsButGetNoTraffic(t *testing.T) {
	nodes := []failover.Node{
		{Name: "a", Ready: "True", ContactKnown: true},
		{Name: "b", Ready: "True", ContactKnown: true},
		{Name: "c", Ready: "True", Lease: 30 * s, LAN: 25 * s, Contact: 28 * s, ContactKnown: true},
		{Name: "marked", Ready: "Unknown", Lease: 30 * s, LAN: 25 * s},
		{Name: "not-yet-silent", Ready: "True", Lease: 12 * s, LAN: s},
	}
	for quorum, want := range map[bool]string{true: "c", false: ""} {
		d := failover.DefaultSettings().Decide(failover.Site{Leading: true, Quorum: quorum}, nodes)
		if len(d.Actions) > 0 || strings.Join(d.Unrouted, " ") != want {
			t.Errorf("with quorum %t: %+v", quorum, d)
		}
	}
}
