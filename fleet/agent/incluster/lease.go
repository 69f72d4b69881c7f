package incluster

import (
	"context"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/atollhq/atoll/fleet/internal/agentpod"
)

// Longer than Kubernetes' own 15 s, 10 s and 2 s: every renewal is a write to the disk of a small cluster, and a
// restart of its API server should not end the term.
const (
	leaseDuration = 30 * time.Second
	renewDeadline = 20 * time.Second
	retryPeriod   = 5 * time.Second
)

// election chooses the pod that works. The Lease only keeps two pods from competing; the agent's epoch in the Store is
// what stops a former leader from undoing its successor's work.
type election struct {
	leases coordinationclient.LeasesGetter
	pod    string

	current atomic.Pointer[term]
}

// term is one period of leadership.
type term struct {
	number uint64
	ended  <-chan struct{}
}

// Name implements run.Component.
func (e *election) Name() string { return "lease" }

// Run implements run.Component.
func (e *election) Run(ctx context.Context, ready func()) error {
	ready()
	for number := uint64(1); ctx.Err() == nil; number++ {
		elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
			Lock: &resourcelock.LeaseLock{
				LeaseMeta: metav1.ObjectMeta{Namespace: agentpod.Namespace, Name: agentpod.Name}, Client: e.leases,
				LockConfig: resourcelock.ResourceLockConfig{Identity: e.pod},
			},
			LeaseDuration: leaseDuration, RenewDeadline: renewDeadline, RetryPeriod: retryPeriod, ReleaseOnCancel: true,
			Callbacks: leaderelection.LeaderCallbacks{
				OnStartedLeading: func(leading context.Context) { e.current.Store(&term{number, leading.Done()}) },
				OnStoppedLeading: func() {},
			},
		})
		if err != nil {
			return err
		}
		elector.Run(ctx)
	}
	return nil
}

// leading is agent.Config.Leading.
func (e *election) leading() (number uint64, ok bool) {
	t := e.current.Load()
	if t == nil {
		return 0, false
	}
	select {
	case <-t.ended:
		return 0, false
	default:
		return t.number, true
	}
}
