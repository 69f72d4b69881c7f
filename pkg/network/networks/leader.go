package networks

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

const (
	// takeoverChecks in a row, a second apart, give the leader time to label itself and a cable time to be replugged.
	takeoverChecks = 5
	// takeoverPause follows a request, because writes wait during a handover.
	takeoverPause = 30 * time.Second
)

// Takeover describes a server to the component of that name.
type Takeover struct {
	Leader  func(context.Context) string // the name of the datastore's leader, or ""
	Ready   func(context.Context) bool   // this server's API and Service rules work
	Request func()                       // asks for the leadership
	// Forwards reports whether this server passes the pod network probe and the leader does not.
	Forwards func(context.Context) bool
}

// Takeover returns the component that asks for the leadership while this server could hold the virtual IPs of more
// networks than the leader. The follower asks, because a leader that yields cannot choose its successor. Each such
// move raises the leader's count, so the leadership comes to rest even if no server has every network.
// A working pod network outranks that count: Ready must be false on a server whose own fails.
func (f *Filter) Takeover(t Takeover) run.Component {
	return run.Func("networks-takeover", func(ctx context.Context, ready func()) error {
		ready()
		checks := 0
		for range loop.Every(ctx, time.Second) {
			reason := f.takeoverReason(ctx, t)
			if checks++; reason == "" {
				checks = 0
			}
			if checks >= takeoverChecks && t.Ready(ctx) {
				f.cfg.Log.Warn("asking for the leadership", "reason", reason)
				t.Request()
				checks = 0
				retry.Sleep(ctx, takeoverPause)
			}
		}
		return nil
	})
}

func (f *Filter) takeoverReason(ctx context.Context, t Takeover) string {
	switch {
	case t.Forwards(ctx):
		return "the leader's pod network fails"
	case f.outdoesLeader(ctx, t.Leader):
		return "the leader lacks a network that this server has, or is tainted"
	}
	return ""
}

// outdoesLeader compares networks first. Among equals, a server that its owner has tainted leads only when it must.
func (f *Filter) outdoesLeader(ctx context.Context, leaderName func(context.Context) string) bool {
	networks := f.cfg.Settings().Accepted.Spec.Networks
	all, _ := f.cfg.Core.Nodes().Lister().List(labels.Everything()) // listers do not fail
	if len(networks) == 0 && !slices.ContainsFunc(all, unfit.Spare) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	nodes := f.cfg.Core.Nodes().Lister()
	self, selfErr := nodes.Get(f.cfg.NodeName)
	leader, err := nodes.Get(leaderName(ctx))
	// A cordoned server has passed the leadership on in order to reboot or retire.
	if selfErr != nil || err != nil || self.Spec.Unschedulable {
		return false
	}
	more := served(networks, self) - served(networks, leader)
	return more > 0 || (more == 0 && unfit.Spare(leader) && !unfit.Spare(self))
}

// served counts the networks whose virtual IPs a server could hold.
func served(networks settings.Networks, server *corev1.Node) (count int) {
	for _, n := range networks {
		if len(n.VirtualIPs) > 0 && n.AttachedTo(server) {
			count++
		}
	}
	return count
}
