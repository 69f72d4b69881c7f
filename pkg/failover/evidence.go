package failover

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/failover/fitness"
)

// node is what has been observed of a node. Durations are by this server's monotonic clock.
type node struct {
	name string
	marks
	ready       corev1.ConditionStatus
	outByPerson bool
	// removed is a server that is no longer a member of the datastore. A person has given it up already.
	removed bool
	promise time.Duration // 0: none
	steady  bool          // this server may go by the node's quick promise
	guarded bool          // see Guarded

	lease        time.Duration // since its Lease was seen renewed
	lan          time.Duration // for which it has not answered on the LAN; 0: it answers, or was not asked
	contact      time.Duration // since the datastore's leader has heard it
	contactKnown bool
	heartbeat    time.Duration // in which no voter has heard it; 0 if that is not known

	standing fitness.Standing
	compared bool // it has a standing
	plan     plan // only on the leader, and only while it is set aside

	history
}

// silent means that nobody hears of the node in any way. One that has frozen its pods must lose them, even if it renews
// its Lease through a third server.
func (n node) silent() bool {
	return n.fenced() || (n.lease >= silentLease && n.lan >= silentLAN && (!n.contactKnown || n.contact >= silentContact))
}

// fenced means that the server's stateful pods do not run, whether the machine is dead or only cut off.
func (n node) fenced() bool {
	outlasts := func(silence time.Duration, t timing) bool {
		if !n.guarded {
			t.margin = patient.margin
		}
		// Where only the kernel still works, nothing can freeze the pods, and the volumes' epochs must fence them.
		hangs := n.guarded && n.standing.Hung >= hungAfter
		return silence >= t.promise+t.margin && (n.lan >= t.lan || hangs)
	}
	return (n.promise == quick.promise && n.steady && outlasts(n.heartbeat, quick)) ||
		(n.promise > 0 && n.contactKnown && outlasts(n.contact, patient))
}

// unheard is the first second of a server's silence, and all that follow.
func (n node) unheard() bool { return n.lan > 0 && n.heartbeat >= shunAfter }

// missing means that a node may be about to be silent: those that die together renewed their Leases at different times.
func (n node) missing() bool {
	return n.unheard() || (n.lan > 0 && (!n.contactKnown || n.contact >= suspectContact))
}

// off is an agent that has been silent for so long that it has nothing to do with a silence that begins now.
func (n node) off() bool { return !n.contactKnown && n.silent() && min(n.lease, n.lan) >= longSilence }

// present needs the LAN too, because a node that has just died is still Ready and has a fresh Lease.
func (n node) present() bool {
	return n.ready == corev1.ConditionTrue && n.lease < freshLease && n.lan == 0 && !n.silent()
}

func (n node) healthy() bool {
	if n.aside || (n.poor && !n.standing.Exempt) {
		return n.ready == corev1.ConditionTrue && n.standing.Sound
	}
	return n.present() && !n.standing.Unfit
}

// orderCoversAll is false once a stateful pod has reached the server after its order.
func (n node) orderCoversAll() bool {
	return !slices.ContainsFunc(n.plan.stop, func(uid string) bool { return !slices.Contains(n.mark.Order.Pods, uid) })
}

// history says how long a node has been as it is. Every server keeps it, so that a new leader knows of earlier relapses.
type history struct {
	asideFor, markAge, orderAge, healthyFor time.Duration
	spells                                  int // of being set aside or lost within relapseSpan, with the present one
}
