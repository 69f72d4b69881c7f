// Package podconn ends the TCP connections of pods that are given up, and delays new connections to a Service whose
// only pod is being replaced. It also ends the connections of a virtual IP's former holder.
//
// Every node decides for itself from the API's objects, and stores nothing. The nftables table exists only while it
// has work, and each of its elements expires in the kernel, so a crash blocks nothing for long. DESIGN.md has the rules.
package podconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	// window is the longest life of a rule, and so the longest delay of a connection.
	window = 15 * time.Second
	// busyTick paces the loop while it has work. It bounds how long a delayed pod waits after kube-proxy is done.
	busyTick = 100 * time.Millisecond
	// retryAfter paces the loop after a failure.
	retryAfter = time.Second
)

// Config is what a Keeper needs from the node.
type Config struct {
	Factory  informers.SharedInformerFactory // the caller starts it
	PodRange netip.Prefix                    // of the cluster
}

// Keeper is the component. It may run again after a failure.
type Keeper struct {
	cfg       Config
	log       *slog.Logger
	informers []cache.SharedIndexInformer
}

// New asks the factory for its informers, and starts nothing.
func New(cfg Config, log *slog.Logger) *Keeper {
	core, apps := cfg.Factory.Core().V1(), cfg.Factory.Apps().V1()
	return &Keeper{cfg: cfg, log: log.With("component", "pod-connections"), informers: []cache.SharedIndexInformer{
		core.Pods().Informer(), core.Nodes().Informer(), core.Services().Informer(),
		apps.Deployments().Informer(), apps.StatefulSets().Informer(),
	}}
}

// Name implements run.Component.
func (*Keeper) Name() string { return "pod-connections" }

// Run implements run.Component. The component is ready at once, because an agent must come up without a server.
func (k *Keeper) Run(ctx context.Context, ready func()) error {
	changed := make(chan struct{}, 1)
	var synced []cache.DoneChecker
	for _, informer := range k.informers {
		handler, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(any) { loop.Wake(changed) },
			UpdateFunc: func(any, any) { loop.Wake(changed) },
			DeleteFunc: func(any) { loop.Wake(changed) },
		})
		if err != nil {
			return fmt.Errorf("watch the site: %w", err)
		}
		defer func() { _ = informer.RemoveEventHandler(handler) }() // fails only for another informer's handler
		synced = append(synced, informer.HasSyncedChecker())
	}
	ready()
	if !cache.WaitFor(ctx, "", synced...) {
		return nil
	}
	w := worker{log: k.log, podRange: k.cfg.PodRange, table: table{removeAt: time.Now().Add(window)}}
	defer w.replayer.close()
	var failure string
	for {
		var next <-chan time.Time
		err := w.reconcile(ctx, k.site(), time.Now())
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			if err.Error() != failure {
				k.log.Warn("connections to pods that are gone may hang", "err", err)
			}
			failure, next = err.Error(), time.After(retryAfter)
		case w.busy():
			failure, next = "", time.After(busyTick)
		case !w.table.removeAt.IsZero():
			failure, next = "", time.After(time.Until(w.table.removeAt))
		}
		if !loop.WaitUntil(ctx, changed, next) {
			return nil
		}
	}
}

func (k *Keeper) site() (s site) {
	core, apps, all := k.cfg.Factory.Core().V1(), k.cfg.Factory.Apps().V1(), labels.Everything()
	s.pods, _ = core.Pods().Lister().List(all) // listers do not fail
	s.nodes, _ = core.Nodes().Lister().List(all)
	s.services, _ = core.Services().Lister().List(all)
	s.deployments, _ = apps.Deployments().Lister().List(all)
	s.statefulSets, _ = apps.StatefulSets().Lister().List(all)
	return s
}

// worker is the state of one run. All its calls to the kernel come from one goroutine.
type worker struct {
	log      *slog.Logger
	podRange netip.Prefix

	ledger   ledger
	delays   delays
	table    table
	resetter resetter
	replayer replayer
}

func (w *worker) busy() bool { return w.resetter.busy() || w.replayer.busy() }

func (w *worker) reconcile(ctx context.Context, s site, now time.Time) error {
	gone, news := w.ledger.update(s, now)
	plan := w.delays.update(s, now)
	for _, service := range plan.begun {
		w.log.Info("delaying new connections while a pod is replaced", "service", service)
	}
	if news || plan.rebind {
		w.resetter.begin(now)
	}
	rules := plan.rules
	for addr, until := range gone.addresses {
		rules.add(refusedSet, addr.String(), until)
		rules.add(divertedSet, addr.String(), until)
	}
	// The rules come before the sweep, so that no SYN is bound to a pod after it.
	errs := []error{w.replayer.listen(plan.clusterIPs), w.table.write(ctx, rules, nil, now)}
	if w.resetter.due(now) {
		found, err := sweep(func(f flow) fate { return fateOf(f, gone, plan.replaced, w.podRange) })
		if len(found) > 0 {
			w.log.Info("resetting connections of pods that were given up", "connections", len(found))
		}
		open := w.resetter.round(found, now)
		errs = append(errs, err, w.table.write(ctx, rules, found, now), provoke(open))
	}
	if !w.resetter.busy() {
		w.table.unsent = nil // nobody would provoke them any more
	}
	w.replayer.replay(plan.clusterIPs, w.podRange)
	return errors.Join(errs...)
}
