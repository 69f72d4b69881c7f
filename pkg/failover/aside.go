package failover

import (
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

const (
	// A server returns after soundFirst, doubled for each relapse within relapseSpan.
	soundFirst = 30 * time.Second
	soundMost  = 16 * time.Minute
	// rewordAfter keeps a sickness with two faces from rewriting its Node every second.
	rewordAfter = 15 * time.Second
)

// health is what the decision needs to know of a server's fitness.
type health struct {
	fitness.Standing
	aside, vacated bool
	mark           unfit.Mark
	asideFor       time.Duration
	markAge        time.Duration
	orderAge       time.Duration
	soundFor       time.Duration
	relapses       int
	plan           plan // only on the leader, and only for a server that is unfit or set aside
	guarded        bool // likewise; see Guarded
}

// aboutUnfit decides on the servers that work worse than their peers. At most one is set aside.
func (s Settings) aboutUnfit(nodes []Node) (actions []Action) {
	servers := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return n.health == nil })
	taken := slices.ContainsFunc(servers, func(n Node) bool { return n.health.aside })
	for _, n := range servers {
		h := n.health
		others := slices.DeleteFunc(slices.Clone(servers), func(other Node) bool { return other.Name == n.Name })
		otherLost := slices.ContainsFunc(others, func(other Node) bool { return other.Out || other.OutOther || s.silent(other) })
		otherUnfit := slices.ContainsFunc(others, func(other Node) bool { return other.health.Unfit })
		switch {
		case n.Out && otherUnfit && n.Ready == "True" && h.Sound && n.LAN == 0:
			actions = append(actions, Action{BringBack, n.Name, "another server is unfit"})
		case h.vacated && !h.aside:
			actions = append(actions, Action{restore, n.Name, "its taint was removed"})
		case h.aside:
			actions = append(actions, s.aboutAside(n, otherLost, otherUnfit)...)
		case !taken && !otherLost && !n.OutOther && (h.Impaired || (h.Unfit && !n.Out)):
			taken = true
			actions = append(actions, Action{setAside, n.Name, h.Trouble.Cause})
		}
	}
	return actions
}

func (s Settings) aboutAside(n Node, otherLost, otherUnfit bool) []Action {
	h := n.health
	act := func(kind Kind, why string) []Action { return []Action{{kind, n.Name, why}} }
	switch {
	case h.Exempt:
		return act(restore, "the servers can no longer be compared")
	case otherLost:
		return act(restore, "another server is lost, and a poor server is better than none")
	case otherUnfit && h.Sound:
		return act(restore, "another server is worse")
	case h.soundFor >= retry.Exact(soundFirst, soundMost, h.relapses-1) && n.Ready == "True":
		return act(restore, fmt.Sprintf("healthy for %s", round(h.soundFor)))
	case h.needsOrder(), h.needsRewording():
		return act(setAside, h.nextMark("").Cause)
	case h.mark.Order.ID == "":
		return nil
	case !h.vacated && h.stopped():
		return act(vacate, "it has stopped its pods")
	case !h.vacated && s.cannotConfirm(n):
		return act(vacate, fmt.Sprintf("it has not confirmed for %s that its pods have stopped", round(h.orderAge)))
	}
	return act(evacuate, "")
}

// cannotConfirm is true for a server that answers too seldom to confirm its order, and too often to count as silent.
// The wait is that for a silent server's fence. After it, the volumes' epochs keep the pods from committing.
func (s Settings) cannotConfirm(n Node) bool {
	h := n.health
	return h.Unfit && h.guarded && h.orderCoversAll() && n.Promise > 0 && h.orderAge >= n.Promise+s.FenceMargin
}

// losesPods is false while only atoll is absent. Pods outlive atoll, but nobody would restart one that ends.
func (h *health) losesPods() bool {
	return h.Impaired || (h.Unfit && h.asideFor >= fitness.RestartPatience)
}

// needsOrder is also true if a pod has reached the server since its order.
func (h *health) needsOrder() bool {
	switch {
	case h.vacated || h.plan.held != "":
		return false
	case h.mark.Order.ID == "":
		return h.losesPods()
	}
	return !h.orderCoversAll()
}

func (h *health) orderCoversAll() bool {
	return !slices.ContainsFunc(h.plan.stop, func(uid string) bool { return !slices.Contains(h.mark.Order.Pods, uid) })
}

func (h *health) stopped() bool {
	return h.orderCoversAll() && (len(h.mark.Order.Pods) == 0 || slices.Contains(h.Stopped, h.mark.Order.ID))
}

func (h *health) needsRewording() bool {
	return h.markAge >= rewordAfter && h.nextMark("").Encode() != h.mark.Encode()
}

// nextMark returns the server's mark as it should be now. A new order gets orderID.
func (h *health) nextMark(orderID string) unfit.Mark {
	m := h.mark
	if h.Unfit && h.Trouble.Exists() {
		m.Cause, m.Remedy = h.Trouble.Cause, h.Trouble.Remedy
	}
	switch {
	case h.needsOrder():
		m.Order, m.Leaving, m.Held = fitness.Order{ID: orderID, Pods: h.plan.stop}, h.plan.leave, ""
	case m.Order.ID == "" && h.losesPods():
		m.Held = h.plan.held
	}
	return m
}

// asideHistory is kept on every server, so that a new leader knows of earlier relapses.
type asideHistory struct {
	since      time.Time // zero unless the server is set aside
	mark       string
	markAt     time.Time
	order      string
	orderAt    time.Time
	soundSince time.Time // zero unless the server is sound
	times      []time.Time
}

// note takes one round's observation, and fills in the durations of h.
func (a *asideHistory) note(now time.Time, h *health) {
	switch {
	case !h.aside:
		a.since = time.Time{}
	case a.since.IsZero():
		a.since, a.soundSince, a.times = now, time.Time{}, append(a.times, now)
	}
	// The present spell counts however long ago it began.
	a.times = slices.DeleteFunc(a.times, func(t time.Time) bool { return !h.aside && now.Sub(t) > relapseSpan })
	if text := h.mark.Encode(); text != a.mark {
		a.mark, a.markAt = text, now
	}
	if h.mark.Order.ID != a.order {
		a.order, a.orderAt = h.mark.Order.ID, now
	}
	switch {
	case !h.Sound:
		a.soundSince = time.Time{}
	case a.soundSince.IsZero():
		a.soundSince = now
	}
	since := func(t time.Time) time.Duration {
		if t.IsZero() {
			return 0
		}
		return now.Sub(t)
	}
	h.asideFor, h.markAge, h.soundFor, h.relapses = since(a.since), since(a.markAt), since(a.soundSince), len(a.times)
	h.orderAge = since(a.orderAt)
}
