package failover

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

func TestDecide(t *testing.T) {
	const s = time.Second
	well := func(name string) node {
		return node{name: name, ready: "True", promise: 12 * s, lease: 5 * s, contactKnown: true}
	}
	dead := func(name string, change ...func(*node)) node {
		n := node{name: name, ready: "Unknown", promise: 12 * s, lease: 30 * s, lan: 25 * s, contact: 28 * s, contactKnown: true}
		for _, c := range change {
			c(&n)
		}
		return n
	}
	ready := func(n *node) { n.ready = "True" }
	out := func(n *node) { n.out = true }
	off := func(n *node) { // an agent
		n.lease, n.lan, n.contact, n.contactKnown, n.promise = 10*time.Hour, 3*time.Minute, 0, false, 0
	}
	removed := func(n *node) { n.removed, n.contactKnown, n.promise = true, false, 0 }
	back := func(healthyFor time.Duration, spells int) node {
		return node{name: "c", ready: "True", marks: marks{out: true}, history: history{healthyFor: healthyFor, spells: spells}}
	}
	both := site{leading: true, quorum: true}
	for _, row := range []struct {
		name  string
		site  site
		nodes []node
		want  string // actions
		held  string // part of it
	}{
		{"all is well", both, []node{well("a"), well("b"), well("c")}, "", ""},
		{"silent everywhere", both, []node{well("a"), well("b"), dead("c", ready)}, "take out of service c", ""},
		{"the kubelet said not ready before it fell silent", both, []node{well("a"), well("b"), dead("c", func(n *node) { n.ready = "False" })}, "take out of service c", ""},
		{"not for long enough", both, []node{well("a"), well("b"), dead("c", ready, func(n *node) { n.lease, n.contact = 14*s-1, 17*s })}, "", ""},
		{"frozen, though its Lease is renewed through a third server", both, []node{well("a"), well("b"), dead("c", func(n *node) { n.lease = s })}, "take out of service c", ""},
		{"the machine answers: only the process has ended", both, []node{well("a"), well("b"), dead("c", ready, func(n *node) { n.lan = 0 })}, "", ""},
		{"the datastore hears it: the kubelet hangs", both, []node{well("a"), well("b"), dead("c", ready, func(n *node) { n.contact = s })}, "", ""},
		{"an agent is not in the datastore", both, []node{well("a"), well("b"), dead("c", ready, func(n *node) { n.contactKnown = false })}, "mark as silent c", ""},
		{"dead and fenced", both, []node{well("a"), well("b"), dead("c")}, "take out of service c", ""},
		{"the promise and the margin are not over", both, []node{well("a"), well("b"), dead("c", func(n *node) { n.contact = 18*s - 1 })}, "", ""},
		{"it promised nothing", both, []node{well("a"), well("b"), dead("c", func(n *node) { n.promise = 0 })}, "", ""},
		{"whether it is fenced is not known", both, []node{well("a"), well("b"), dead("c", func(n *node) { n.contactKnown = false })}, "", ""},
		{"a person has taken it out", both, []node{well("a"), well("b"), dead("c", func(n *node) { n.outByPerson = true })}, "", ""},
		{"out of service and silent: its pods go", both, []node{well("a"), well("b"), dead("c", out)}, "remove the pods of c", ""},
		{"back, but not for long", both, []node{well("a"), well("b"), back(9*s, 1)}, "", ""},
		{"back", both, []node{well("a"), well("b"), back(10*s, 1)}, "return to work c", ""},
		{"back for the third time in an hour", both, []node{well("a"), well("b"), back(39*s, 3)}, "", ""},
		{"and at last", both, []node{well("a"), well("b"), back(40*s, 3)}, "return to work c", ""},
		{"forty relapses do not mean weeks", both, []node{well("a"), well("b"), back(300*s, 40)}, "return to work c", ""},
		{"another leads", site{quorum: true}, []node{well("a"), well("b"), dead("c")}, "", ""},
		{"no majority", site{leading: true}, []node{well("a"), well("b"), dead("c")}, "", "no majority"},
		{"two of three", both, []node{well("a"), dead("b"), dead("c", ready)}, "", "2 of 3"},
		{"one is out, a second falls silent", both, []node{well("a"), dead("b", out), dead("c")}, "", "1 of 2"},
		{"one is out for long, another of four dies", both, []node{well("a"), well("b"), dead("c", out), dead("d")}, "remove the pods of c, take out of service d", ""},
		{"one is out, two of the other three die", both, []node{well("a"), dead("b"), dead("c", out), dead("d")}, "", "2 of 3"},
		{"two of five", both, []node{well("a"), well("b"), well("c"), dead("d"), dead("e", ready)}, "take out of service d, take out of service e", ""},
		{"one of two is no minority", both, []node{well("a"), dead("b")}, "", "1 of 2"},
		{"a dead agent, and a server dies", both, []node{well("a"), well("b"), dead("c"), dead("t", off)}, "take out of service c", ""},
		{"an agent and a server die together", both, []node{well("a"), well("b"), dead("c"), dead("t", off, func(n *node) { n.lan-- })}, "", "2 of 4"},
		{"all tills are off at night, and a server dies", both, []node{well("a"), well("b"), dead("c"), dead("t", off), dead("u", off), dead("v", off), dead("w", off)}, "take out of service c", ""},
		{"they do not count as being there either", both, []node{well("a"), dead("b"), dead("c"), dead("t", off), dead("u", off)}, "", "2 of 3"},
		{"two of three are given up by a recovery", both, []node{well("a"), dead("b", removed), dead("c", removed, ready)}, "take out of service b, take out of service c", ""},
		{"and then marked", both, []node{well("a"), dead("b", removed, out), dead("c", removed, out, ready)}, "remove the pods of b, mark as silent c", ""},
		{"a removed server that answers may be joining", both, []node{well("a"), dead("b", removed, func(n *node) { n.lan = 0 })}, "", ""},
		{"a removed server does not lift the limit for others", both, []node{well("a"), dead("b"), dead("c", removed)}, "take out of service c", "1 of 2"},
		{"nobody is heard", both, []node{dead("a"), dead("b"), dead("c")}, "", "this server's"},
		{"a third comes back while two are out", both, []node{dead("a", out), dead("b"), back(10*s, 1)}, "return to work c", "1 of 1"},
	} {
		tasks, held := decide(row.site, row.nodes)
		if got := describe(tasks, row.nodes); got != row.want || !strings.Contains(held, row.held) || (row.held == "") != (held == "") {
			t.Errorf("%s: %q, held %q; want %q, %q", row.name, got, held, row.want, row.held)
		}
	}
}

// describe names the chief thing that each task does.
func describe(tasks []task, nodes []node) string {
	var all []string
	for i, t := range tasks {
		switch {
		case t.step.action != "":
			all = append(all, t.step.action+" "+t.node)
		case t.giveUp && t.unroute:
			all = append(all, "mark as silent "+t.node)
		case t.giveUp && nodes[i].out:
			all = append(all, "remove the pods of "+t.node)
		}
	}
	return strings.Join(all, ", ")
}

func TestTooManySilentNodesKeepTheirPodsButGetNoTraffic(t *testing.T) {
	const s = time.Second
	nodes := []node{
		{name: "a", ready: "True", contactKnown: true},
		{name: "b", ready: "True", contactKnown: true},
		{name: "c", ready: "True", lease: 30 * s, lan: 25 * s, contact: 28 * s, contactKnown: true},
		{name: "marked", ready: "Unknown", lease: 30 * s, lan: 25 * s},
		{name: "not-yet-silent", ready: "True", lease: 12 * s, lan: s},
	}
	for quorum, want := range map[bool]string{true: "c", false: ""} {
		tasks, _ := decide(site{leading: true, quorum: quorum}, nodes)
		unrouted := ""
		for _, t := range tasks {
			if t.unroute {
				unrouted += t.node
			}
		}
		if describe(tasks, nodes) != "" || unrouted != want {
			t.Errorf("with quorum %t: %+v", quorum, tasks)
		}
	}
}

func TestWhenAPromiseEnds(t *testing.T) {
	for _, row := range []struct {
		name   string
		change func(*node)
		out    time.Duration
	}{
		{"replicated volumes only", func(*node) {}, 3500 * time.Millisecond},
		{"other storage", func(n *node) { n.guarded = false }, 8 * time.Second},
		{"quorum has just returned", func(n *node) { n.steady = false }, 18 * time.Second},
		{"another voter hears it", func(n *node) { n.heartbeat = 0 }, 18 * time.Second},
		{"the promise of 0.6, which needs no heartbeats", func(n *node) { n.promise = 4 * time.Second }, 18 * time.Second},
		{"the machine answers", func(n *node) { n.lan = 0 }, time.Minute},
		{"only its kernel works", func(n *node) { n.lan, n.standing.Hung = 0, n.contact-2*time.Second }, 2*time.Second + hungAfter},
		{"and its pods have other storage", func(n *node) { n.lan, n.standing.Hung, n.guarded = 0, n.contact, false }, time.Minute},
	} {
		var silence time.Duration
		for ; silence < time.Minute; silence += 100 * time.Millisecond {
			n := node{
				ready: "True", promise: quick.promise, steady: true, guarded: true,
				contactKnown: true, contact: silence, heartbeat: silence, lease: silence, lan: max(0, silence-time.Second),
			}
			row.change(&n)
			if n.step(others{mayGiveUp: true}).to.out {
				break
			}
		}
		if silence != row.out {
			t.Errorf("%s: out of service after %s, want %s", row.name, silence, row.out)
		}
	}
}

// Each scenario changes the evidence step by step. The marks go through a Node, as they do between two rounds.
func TestWaysThroughTheStates(t *testing.T) {
	type change = func(*node)
	dies := func(n *node) { n.lan, n.heartbeat = 3*time.Second, 4*time.Second }
	fades := func(n *node) { n.lan, n.heartbeat = time.Second, time.Second }
	answers := func(n *node) { n.lan, n.heartbeat = 0, 0 }
	sickens := func(n *node) {
		n.standing = fitness.Standing{Unfit: true, Impaired: true, Trouble: fitness.Trouble{Cause: "its disk hangs"}}
	}
	confirms := func(n *node) { n.standing.Stopped = []string{"order"} }
	heals := func(n *node) { n.standing, n.healthyFor = fitness.Standing{Sound: true}, time.Minute }
	for _, row := range []struct {
		want    string
		changes []change
	}{
		{"shunned serving", []change{fades, answers}},
		{"shunned lost returning serving", []change{fades, dies, answers, heals}},
		{"shunned stopping vacated serving", []change{sickens, confirms, heals}},
		{"shunned stopping vacated", []change{sickens, func(n *node) { n.orderAge = 8 * time.Second }}},
		{"shunned stopping lost returning serving", []change{sickens, dies, answers, heals}},
		{"shunned", []change{func(n *node) { n.plan = plan{held: "no room"} }, sickens}},
		{"shunned", []change{func(n *node) { n.standing.Unfit = true }}},
	} {
		object := &corev1.Node{}
		n := node{ready: "True", promise: quick.promise, steady: true, guarded: true, plan: plan{stop: []string{"db"}}}
		seen := []string{string(serving)}
		for _, c := range row.changes {
			c(&n)
			for range 5 {
				if now := string(n.state()); now != seen[len(seen)-1] {
					seen = append(seen, now)
				}
				if next := n.step(others{mayGiveUp: true, orderID: "order"}); next.action != "" {
					patch := next.to.patch(object)
					object.Spec.Taints, object.Annotations = patch.Spec.Taints, map[string]string{}
					for _, key := range []string{unfit.Key, unfit.SilentKey} {
						if value := patch.Metadata.Annotations[key]; value != nil {
							object.Annotations[key] = *value
						}
					}
					n.marks = marksOf(object)
				}
			}
		}
		if got := strings.Join(seen[1:], " "); got != row.want {
			t.Errorf("%s, want %s", got, row.want)
		}
	}
}
