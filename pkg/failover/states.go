package failover

import (
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// state is where a server stands with the site. DESIGN.md has the picture.
type state string

const (
	serving   state = "serving"
	shunned   state = "shunned"   // gets no traffic that others can take, and keeps its pods
	stopping  state = "stopping"  // has an order to stop its stateful pods
	vacated   state = "vacated"   // has lost the pods that can run elsewhere
	lost      state = "lost"      // is silent, and has lost all pods
	returning state = "returning" // was lost, and must stay healthy for a while
)

func (n node) state() state {
	switch {
	case n.out && n.present():
		return returning
	case n.out:
		return lost
	case n.vacated:
		return vacated
	case n.mark.Order.ID != "":
		return stopping
	case n.aside || n.quiet:
		return shunned
	}
	return serving
}

// others is what a transition needs to know of the rest of the site.
type others struct {
	lost, unfit, aside bool // true of at least one other server
	mayGiveUp          bool // few enough nodes are silent
	orderID            string
}

// transition leads out of the states in from. If it applies, next returns the new marks and a reason.
type transition struct {
	action string
	from   []state
	next   func(node, others) (to marks, why string)
}

// transitions are tried in this order, and the first that applies is taken.
var transitions = []transition{
	{"take out of service", []state{serving, shunned, stopping, vacated}, takeOut},
	{"return to work", []state{shunned, stopping, vacated, returning}, restore},
	{"set aside", []state{serving, shunned, returning}, setAside},
	{"order to stop its pods", []state{shunned, stopping}, order},
	{"release its volumes", []state{stopping}, vacate},
	{"name another cause", []state{shunned, stopping, vacated}, reword},
	{"shun", []state{serving}, shun},
	{"stop shunning", []state{shunned}, readmit},
	{"give it new pods", []state{serving}, trust},
}

// step is a transition that applies. The zero value changes nothing.
type step struct {
	action, why string
	to          marks
}

func (n node) step(o others) step {
	for _, t := range transitions {
		if !slices.Contains(t.from, n.state()) {
			continue
		}
		if to, why := t.next(n, o); why != "" {
			return step{t.action, why, to}
		}
	}
	return step{}
}

func shun(n node, _ others) (marks, string) {
	if !n.unheard() {
		return marks{}, ""
	}
	return marks{quiet: true}, "no server has heard it for " + rounded(n.heartbeat)
}

func readmit(n node, _ others) (marks, string) {
	if n.aside || n.lan > 0 {
		return marks{}, ""
	}
	return marks{}, "it answers again"
}

func trust(n node, _ others) (marks, string) {
	if !n.poor || n.healthyFor < afterSickness.first {
		return marks{}, ""
	}
	return marks{}, "healthy for " + rounded(n.healthyFor)
}

func takeOut(n node, o others) (marks, string) {
	to := marks{out: true}
	if n.mark.Order.ID != "" { // otherwise the silence for which it was set aside has turned out to be its death
		to.aside, to.mark, to.vacated = true, n.mark, n.vacated
	}
	switch {
	case n.outByPerson:
	case n.removed && n.silent():
		return to, "it is silent, and no longer a member of the datastore"
	case o.mayGiveUp && n.fenced():
		return to, fmt.Sprintf("silent for %s; it freezes its stateful pods after %s", rounded(max(n.heartbeat, n.contact)), n.promise)
	}
	return marks{}, ""
}

// setAside takes at most one server, and none while another is lost. A server that has just come back is still unfit for
// its absence, which is no sickness.
func setAside(n node, o others) (marks, string) {
	sick := n.standing.Impaired || (n.standing.Unfit && !n.out)
	if !sick || n.aside || n.outByPerson || o.aside || o.lost {
		return marks{}, ""
	}
	to := marks{aside: true, out: n.out, mark: n.currentMark()}
	return to, "it works worse than its peers: " + to.mark.Cause
}

// order waits while only atoll is absent, because pods outlive it. In the end they move even so, since nobody would
// restart one that ends.
func order(n node, o others) (marks, string) {
	to, ordered := n.marks, n.mark.Order.ID != ""
	losesPods := n.aside && (n.standing.Impaired || (n.standing.Unfit && n.asideFor >= fitness.RestartPatience))
	switch {
	case n.plan.held == "" && ((losesPods && !ordered) || (ordered && !n.orderCoversAll())):
		to.mark = n.currentMark()
		to.mark.Order, to.mark.Leaving, to.mark.Held = fitness.Order{ID: o.orderID, Pods: n.plan.stop}, n.plan.leave, ""
		return to, "the other servers can take them"
	case losesPods && !ordered && n.plan.held != n.mark.Held:
		to.mark.Held = n.plan.held
		return to, "withheld, because " + n.plan.held
	}
	return marks{}, ""
}

// vacate also takes a server that answers too seldom to confirm its order, and too often to count as silent. The
// volumes' epochs then keep its pods from committing.
func vacate(n node, _ others) (marks, string) {
	to := n.marks
	to.vacated = true
	switch {
	case !n.orderCoversAll():
	case len(n.mark.Order.Pods) == 0 || slices.Contains(n.standing.Stopped, n.mark.Order.ID):
		return to, "it has stopped its pods"
	case n.standing.Unfit && n.guarded && n.promise > 0 && n.orderAge >= n.promise+patient.margin:
		return to, "it has not confirmed for " + rounded(n.orderAge) + " that its pods have stopped"
	}
	return marks{}, ""
}

// rewordAfter keeps a sickness with two faces from rewriting its Node every second.
const rewordAfter = 15 * time.Second

func reword(n node, _ others) (marks, string) {
	to := n.marks
	to.mark = n.currentMark()
	if !n.aside || n.markAge < rewordAfter || to.mark.Encode() == n.mark.Encode() {
		return marks{}, ""
	}
	return to, to.mark.Cause
}

func (n node) currentMark() unfit.Mark {
	m := n.mark
	if trouble := n.standing.Trouble; n.standing.Unfit && trouble.Exists() {
		m.Cause, m.Remedy = trouble.Cause, trouble.Remedy
	}
	return m
}

func restore(n node, o others) (marks, string) {
	wait := afterSilence
	if n.aside {
		wait = afterSickness
	}
	switch {
	case !n.aside && !n.out && n.vacated:
		return marks{}, "its taint was removed"
	case !n.aside && !n.out:
		return marks{}, ""
	case n.aside && n.standing.Exempt:
		return marks{}, "the servers can no longer be compared"
	case o.lost:
		return marks{poor: n.aside && !n.standing.Sound}, "another server is lost, and a poor server is better than none"
	case o.unfit && n.standing.Sound:
		return marks{}, "another server is worse"
	case n.healthyFor >= retry.Exact(wait.first, wait.most, n.spells-1):
		return marks{}, "healthy for " + rounded(n.healthyFor)
	}
	return marks{}, ""
}

func rounded(d time.Duration) string { return d.Round(100 * time.Millisecond).String() }
