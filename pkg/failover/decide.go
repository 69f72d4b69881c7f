package failover

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// site is what a decision depends on besides the nodes.
type site struct {
	leading, quorum bool
	orderID         string // for a new order; never used twice
}

// task is what to do about one node in this round.
type task struct {
	node string
	step step
	// unroute takes the node's pods out of their Services. giveUp also has Kubernetes evict them.
	unroute, giveUp bool
	// overdue ends the wait for the pods that were asked to leave a sick server.
	overdue bool
}

// decide returns the tasks, and why nothing is done about nodes that look dead. Nothing is done without the lead and a
// majority, or while this server's own view may be stale.
func decide(s site, nodes []node) (tasks []task, held string) {
	if !s.leading {
		return nil, ""
	}
	nodes = slices.SortedFunc(slices.Values(nodes), byName)
	switch {
	case !s.quorum:
		return nil, holding(nodes, "the datastore has no majority")
	case !hearsAny(nodes):
		return nil, holding(nodes, "no node at all is heard here, so the fault may be this server's")
	}
	tooMany := tooManyMissing(nodes)
	for i, n := range nodes {
		o := others{mayGiveUp: tooMany == "", orderID: s.orderID}
		for _, other := range nodes {
			if other.name != n.name && other.compared {
				o.lost = o.lost || other.out || other.outByPerson || other.silent()
				o.unfit, o.aside = o.unfit || other.standing.Unfit, o.aside || other.aside
			}
		}
		t := task{node: n.name, step: n.step(o), unroute: n.silent() && n.ready != corev1.ConditionUnknown}
		t.overdue = n.mark.Order.ID != "" && n.orderAge >= leaveWithin
		t.giveUp = n.silent() && (o.mayGiveUp || n.removed)
		nodes[i].aside = n.aside || t.step.to.aside // or the next server could be set aside in the same round
		tasks = append(tasks, t)
	}
	return tasks, holding(nodes, tooMany)
}

func byName(a, b node) int { return strings.Compare(a.name, b.name) }

func hearsAny(nodes []node) bool {
	return slices.ContainsFunc(nodes, func(n node) bool { return n.lease < freshLease })
}

// tooManyMissing says why if more than a minority would be given up at once. Nodes that are lost already or switched off
// do not count: a server that is away for a day, or tills at night, must not keep the pods of the next one that dies.
func tooManyMissing(nodes []node) string {
	inService, missing := 0, 0
	for _, n := range nodes {
		if n.removed || n.out || n.off() {
			continue
		}
		inService++
		if n.silent() || n.missing() {
			missing++
		}
	}
	most := max(0, inService-1) / 2
	if missing <= most {
		return ""
	}
	return fmt.Sprintf("that would be %d of %d nodes, and more than %d are never given up at once", missing, inService, most)
}

func holding(nodes []node, why string) string {
	var silent []string
	for _, n := range nodes {
		if n.silent() && !n.removed {
			silent = append(silent, n.name)
		}
	}
	if len(silent) == 0 || why == "" {
		return ""
	}
	return fmt.Sprintf("nothing is done about silent nodes (%s): %s", strings.Join(silent, ", "), why)
}
