// Package failover lets the pods of a dead node run elsewhere within 30 seconds, StatefulSet pods too.
//
// Upstream's node lifecycle controller waits 40 seconds for a silent node and 5 minutes more for its pods, and never lets go of StatefulSet
// pods, because it cannot know whether the node is dead. A Controller knows more: it asks on the LAN whether the machine still
// answers, and the datastore group whether it was heard. A node that is silent everywhere is marked so that upstream evicts at once
// (Upstream has the settings for that); when it is also fenced, it is taken out of service, which moves StatefulSet pods and volumes.
//
// Fenced means: the node has promised (Fence, an annotation on its Node object) to freeze such pods itself when it has lost contact with
// the majority for some seconds, and that time has passed. So a machine that lives on behind a pulled cable does not run a pod
// that now runs elsewhere; what it thaws when the cable is back, it has asked the API about. DESIGN.md beside this file has the reasons.
//
// A server that answers, but works worse than its peers, is set aside instead. UNFIT.md has those rules.
//
// Decide is pure. A Controller runs on every server, because what it observed before it leads counts; it acts only while it leads.
// Two that act at once do no harm. Nothing is on disk; what was done is in the Node object.
package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	coordinationlisters "k8s.io/client-go/listers/coordination/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// Names on Node objects.
const (
	// PromiseAnnotation says after how long without contact the node freezes pods that may run elsewhere: "12s" or "4s".
	PromiseAnnotation = "atoll.dev/freezes-after"
	taintValue        = "atoll" // of the out-of-service taint, where it is ours; a person's we leave alone
	serverLabel       = "node-role.kubernetes.io/control-plane"
)

const (
	tick         = time.Second
	paused       = 3 * time.Second        // a longer gap between two ticks: this process did not run, and what it believes is old
	probeTimeout = 900 * time.Millisecond // all are asked at once; a busy machine is late
	writeTimeout = 3 * time.Second
	relapseSpan  = time.Hour
)

// Config is what a Controller needs.
type Config struct {
	Client  kubernetes.Interface
	Factory informers.SharedInformerFactory // for nodes and pods; the caller starts it

	Leading func() bool // this server decides for the site; two at once do no harm
	Quorum  func() bool // the datastore group has a majority
	// Heard returns how long ago the datastore group heard of the member on a node; known is false when there is none, or when
	// this server cannot tell. A member whose contact (FenceConfig.Contact) succeeded was heard after it asked.
	Heard func(node *corev1.Node) (ago time.Duration, known bool)
	// Removed reports whether the node is a server that is no longer a member of the group; false when that is not
	// known. Nil: none is.
	Removed func(node *corev1.Node) bool
	// Answers asks the machine with this address on the LAN, below IP (ARP, neighbour discovery), and reports whether it is there.
	Answers func(ctx context.Context, addr netip.Addr) bool
	// Movable is as in FenceConfig. Nil: nobody is told what waits for a node.
	Movable func(node string) ([]types.UID, error)
	// Steady is this server's Fence.Steady. While it is false or nil, short promises count as long ones.
	Steady func() bool
	// Guarded allows the short margin; see the function of that name. Nil: never.
	Guarded func(node string) bool
	// Fitness lets the Controller set aside a server that works worse than its peers. Nil: only silent nodes lose work.
	Fitness *Fitness

	Settings Settings // zero: DefaultSettings
}

// New makes a Controller. It starts nothing.
func New(cfg Config, log *slog.Logger) *Controller {
	if cfg.Settings == (Settings{}) {
		cfg.Settings = DefaultSettings()
	}
	nodes := cfg.Factory.Core().V1().Nodes()
	return &Controller{cfg: cfg, log: log.With("component", "failover"), nodeInformer: nodes.Informer(), nodes: nodes.Lister(), pods: cfg.Factory.Core().V1().Pods().Lister()}
}

// Controller observes all nodes of the site.
type Controller struct {
	cfg          Config
	log          *slog.Logger
	nodeInformer cache.SharedIndexInformer
	nodes        corelisters.NodeLister
	pods         corelisters.PodLister

	mu       sync.Mutex
	decision Decision
	returned []string // nodes that are out of service, and renew their Lease again
}

// Problems returns what a person should know.
func (c *Controller) Problems() []error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []error
	if c.decision.Held != "" {
		out = append(out, remedy.Wrap(errors.New(c.decision.Held), "look at the machines and the switch between them; `atoll kubectl get nodes` lists them"))
	}
	for _, name := range c.decision.Gone {
		node, err := c.nodes.Get(name)
		if err != nil {
			continue // deleted meanwhile
		}
		if c.cfg.Quorum() && slices.Contains(c.returned, name) {
			out = append(out, c.cfg.Settings.awaitsService(name))
			continue
		}
		var pods []*corev1.Pod
		if c.cfg.Quorum() { // otherwise the stored pods may be on nodes that have died since
			pods, _ = c.pods.List(labels.Everything()) // listers do not fail
		}
		out = append(out, remedy.Wrap(errors.New(describeDead(node, pods)), "switch it on again, or plug in a new node with the same token"))
	}
	for _, name := range c.decision.Away {
		if err := c.waiting(name); err != nil {
			out = append(out, err)
		}
	}
	return out
}

// waiting tells of pods that wait for a node which is not given up: it has promised nothing, is an agent, or something answers at its address.
func (c *Controller) waiting(name string) error {
	node, err := c.nodes.Get(name)
	if err != nil || c.cfg.Movable == nil {
		return nil //nolint:nilerr // it was deleted meanwhile
	}
	pods, err := c.cfg.Movable(name)
	if err != nil || len(pods) == 0 {
		return nil //nolint:nilerr // nothing is known to wait
	}
	forget := "atoll kubectl delete node " + name
	if _, server := node.Labels[serverLabel]; server {
		forget = "atoll member remove " + name
	}
	return remedy.Wrap(fmt.Errorf("node %s is silent, and its pods of StatefulSets or with replicated volumes (%d) wait for it", name, len(pods)),
		"switch it on, or start atoll on it; if it is lost for good, `%s` lets them run elsewhere", forget)
}

// Name implements run.Component.
func (*Controller) Name() string { return "failover" }

// Run implements run.Component.
func (c *Controller) Run(ctx context.Context, ready func()) error {
	// Leases of nodes are in a namespace of their own, and few; the shared factory watches other things.
	own := informers.NewSharedInformerFactoryWithOptions(c.cfg.Client, 0, informers.WithNamespace(corev1.NamespaceNodeLease))
	leases := own.Coordination().V1().Leases()
	synced := []cache.InformerSynced{c.nodeInformer.HasSynced, leases.Informer().HasSynced}
	own.Start(ctx.Done())
	defer own.Shutdown()
	if !cache.WaitForCacheSync(ctx.Done(), synced...) {
		return nil
	}
	ready()
	o := newObserver(c.cfg.Settings)
	for {
		began := time.Now()
		next, err := c.round(ctx, o, leases.Lister())
		if err != nil && ctx.Err() == nil {
			c.log.Warn("fail-over is not complete, trying again", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(next - time.Since(began)): // the next round's probes take as long as this one's
		}
	}
}

// round observes, decides and acts once. It returns how long after this decision the next one is due.
func (c *Controller) round(ctx context.Context, o *observer, leases coordinationlisters.LeaseLister) (time.Duration, error) {
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil {
		return tick, fmt.Errorf("list nodes: %w", err)
	}
	now := time.Now()
	o.begin(now, nodes)
	o.steady = c.cfg.Steady != nil && c.cfg.Steady()
	for _, n := range nodes {
		if lease, err := leases.Leases(corev1.NamespaceNodeLease).Get(n.Name); err == nil {
			o.lease(n.Name, lease.ResourceVersion)
		}
		c.noteContact(o, n)
	}
	standings := c.standings()
	c.probe(ctx, o, nodes, standings)
	for _, n := range nodes {
		if o.suspect(n) { // its probe has taken time
			c.noteContact(o, n)
		}
	}
	seen := o.view(nodes)
	for i, n := range nodes {
		if o.suspect(n) {
			seen[i].Removed = c.cfg.Removed != nil && c.cfg.Removed(n)
			seen[i].Guarded = seen[i].Quick && c.guarded(n.Name)
			c.log.Debug("node is suspected", "node", n.Name, "lease", seen[i].Lease, "lan", seen[i].LAN, "contact", seen[i].Contact, "known", seen[i].ContactKnown)
		}
	}
	site := Site{Leading: c.cfg.Leading(), Quorum: c.cfg.Quorum()}
	for i, n := range nodes {
		seen[i].health = c.healthOf(o, n, standings, site.Leading)
	}
	d := c.cfg.Settings.Decide(site, seen)
	c.mu.Lock()
	if d.Held != "" && d.Held != c.decision.Held {
		c.log.Warn("no fail-over", "why", d.Held)
	}
	c.decision, c.returned = d, c.cfg.Settings.returned(seen)
	c.mu.Unlock()
	var errs []error
	for _, a := range d.Actions {
		// The version on which the decision rests, so that a takeover fails if the node has resumed its pods since.
		i := slices.IndexFunc(nodes, func(n *corev1.Node) bool { return n.Name == a.Node })
		if err := c.do(ctx, a, nodes[i], seen[i].health, o); err != nil {
			errs = append(errs, fmt.Errorf("%s node %s: %w", a.Kind, a.Node, err))
		}
	}
	for _, node := range nodes {
		if slices.Contains(d.Unrouted, node.Name) {
			errs = append(errs, c.unroute(ctx, node))
		}
	}
	return c.cfg.Settings.nextDecision(seen), errors.Join(errs...)
}

func (c *Controller) noteContact(o *observer, n *corev1.Node) {
	if c.cfg.Heard != nil {
		if ago, known := c.cfg.Heard(n); known {
			o.contact(n.Name, ago)
		}
	}
}

// probe asks on the LAN for those that may be dead, all at once.
func (c *Controller) probe(ctx context.Context, o *observer, nodes []*corev1.Node, standings map[string]fitness.Standing) {
	if c.cfg.Answers == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := map[string]bool{}
	for _, n := range nodes {
		if !o.suspect(n) {
			continue
		}
		addr := internalAddress(n)
		if !addr.IsValid() {
			continue // cannot be asked: never silent
		}
		// After a power cut the router may give the address of a dead machine to another one of the site, which would answer in its place for ever.
		taken := o.silentFor(n) >= c.cfg.Settings.LongSilence && slices.ContainsFunc(nodes, func(other *corev1.Node) bool {
			return other != n && !o.suspect(other) && internalAddress(other) == addr
		})
		hung := c.hangs(n.Name, standings)
		wg.Go(func() {
			yes := !taken && !hung && c.cfg.Answers(ctx, addr)
			mu.Lock()
			defer mu.Unlock()
			answers[n.Name] = yes
		})
	}
	wg.Wait()
	for name, yes := range answers {
		o.answered(name, yes, time.Now())
	}
}

func internalAddress(n *corev1.Node) netip.Addr {
	for _, a := range n.Status.Addresses {
		if a.Type == corev1.NodeInternalIP {
			addr, _ := netip.ParseAddr(a.Address)
			return addr
		}
	}
	return netip.Addr{}
}

// do carries one action out. Everything may be done twice.
func (c *Controller) do(ctx context.Context, a Action, node *corev1.Node, h *health, o *observer) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if a.Kind != Sweep && a.Kind != evacuate {
		c.log.Info("fail-over", "action", string(a.Kind), "node", a.Node, "why", a.Why)
	}
	switch a.Kind {
	case MarkUnknown:
		return c.markUnknown(ctx, node, a.Why)
	case TakeOut:
		taints := append(taintsWithout(node), outOfService())
		if unfit.Of(node).Order.ID == "" { // the silence for which the server was set aside has turned out to be its death
			taints = withoutAside(taints)
		}
		if err := c.setTaints(ctx, node, taints); err != nil {
			return err
		}
		o.tookOut(a.Node, time.Now())
		if !o.quick(node) || readiness(node) == "Unknown" {
			return c.sweep(ctx, node)
		}
		// Side by side, because a webhook can hold up a deletion, and the pods must leave their Services even so.
		swept := make(chan error)
		go func() { swept <- c.sweep(ctx, node) }()
		return errors.Join(c.markUnknown(ctx, node, a.Why), <-swept)
	case Sweep:
		return c.sweep(ctx, node)
	case BringBack:
		return c.setTaints(ctx, node, taintsWithout(node))
	}
	return c.doAside(ctx, a.Kind, node, h)
}

// markUnknown does what upstream does with a node that is silent for too long: the node controller takes it from there.
func (c *Controller) markUnknown(ctx context.Context, node *corev1.Node, why string) error {
	var conditions []map[string]any
	for _, t := range []corev1.NodeConditionType{corev1.NodeReady, corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure} {
		// Without lastHeartbeatTime: a new one would count as a sign of life.
		conditions = append(conditions, map[string]any{
			"type": t, "status": corev1.ConditionUnknown, "reason": "NodeStatusUnknown", "message": why, "lastTransitionTime": metav1.Now(),
		})
	}
	patch, err := json.Marshal(map[string]any{"status": map[string]any{"conditions": conditions}})
	if err != nil {
		return err
	}
	if _, err := c.cfg.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status"); err != nil {
		return err
	}
	return c.forPods(ctx, node, func(p *corev1.Pod) error { return c.markPodNotReady(ctx, p) })
}

// unroute takes a node's pods out of their Services, and evicts none. The kubelet undoes that when it is back.
func (c *Controller) unroute(ctx context.Context, node *corev1.Node) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if err := c.forPods(ctx, node, func(p *corev1.Pod) error { return c.markPodNotReady(ctx, p) }); err != nil {
		return fmt.Errorf("stop traffic to node %s: %w", node.Name, err)
	}
	return nil
}

// markPodNotReady takes a pod out of its Services.
func (c *Controller) markPodNotReady(ctx context.Context, p *corev1.Pod) error {
	for _, cond := range p.Status.Conditions {
		if cond.Type != corev1.PodReady || cond.Status != corev1.ConditionTrue {
			continue
		}
		patch := fmt.Sprintf(`{"metadata":{"uid":%q},"status":{"conditions":[{"type":"Ready","status":"False","reason":"NodeSilent","lastTransitionTime":%q}]}}`,
			p.UID, time.Now().UTC().Format(time.RFC3339))
		_, err := c.cfg.Client.CoreV1().Pods(p.Namespace).Patch(ctx, p.Name, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "status")
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			return nil // another pod of that name by now
		}
		return err
	}
	return nil
}

// sweep removes the objects of pods that ran on a node out of service. Upstream's pod collector does the same every 20 seconds.
func (c *Controller) sweep(ctx context.Context, node *corev1.Node) error {
	taint, now := outOfService(), int64(0)
	return c.forPods(ctx, node, func(p *corev1.Pod) error {
		if _, static := p.Annotations[corev1.MirrorPodAnnotationKey]; static {
			return nil
		}
		for _, t := range p.Spec.Tolerations {
			if t.ToleratesTaint(klog.FromContext(ctx), &taint, false) {
				return nil
			}
		}
		err := c.cfg.Client.CoreV1().Pods(p.Namespace).Delete(ctx, p.Name, metav1.DeleteOptions{GracePeriodSeconds: &now, Preconditions: metav1.NewUIDPreconditions(string(p.UID))})
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			return nil
		}
		if err == nil {
			c.log.Info("pod of a dead node removed", "namespace", p.Namespace, "pod", p.Name, "node", node.Name)
		}
		return err
	})
}

func (c *Controller) forPods(ctx context.Context, node *corev1.Node, f func(*corev1.Pod) error) error {
	pods, err := c.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node.Name).String()})
	if err != nil {
		return fmt.Errorf("list its pods: %w", err)
	}
	var here []*corev1.Pod
	for i := range pods.Items {
		if p := &pods.Items[i]; p.Spec.NodeName == node.Name {
			here = append(here, p)
		}
	}
	return eachPod(here, f)
}

// eachPod calls f for all pods at once, so that a request that waits for a webhook does not use up the others' time.
func eachPod(pods []*corev1.Pod, f func(*corev1.Pod) error) error {
	errs := make([]error, len(pods))
	var wg sync.WaitGroup
	for i, p := range pods {
		wg.Go(func() {
			err := f(p)
			if err != nil {
				errs[i] = fmt.Errorf("pod %s/%s: %w", p.Namespace, p.Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func outOfService() corev1.Taint {
	return corev1.Taint{Key: corev1.TaintNodeOutOfService, Value: taintValue, Effect: corev1.TaintEffectNoExecute}
}

// isOurs tells whether a taint is the one that we set.
func isOurs(t corev1.Taint) bool {
	return t.Key == corev1.TaintNodeOutOfService && t.Value == taintValue && t.Effect == corev1.TaintEffectNoExecute
}

func taintsWithout(node *corev1.Node) []corev1.Taint {
	out := []corev1.Taint{}
	for _, t := range node.Spec.Taints {
		if !isOurs(t) {
			out = append(out, t)
		}
	}
	return out
}

// setTaints replaces all taints, unless the node has changed since it was looked at.
func (c *Controller) setTaints(ctx context.Context, node *corev1.Node, taints []corev1.Taint) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": node.ResourceVersion}, "spec": map[string]any{"taints": taints}})
	if err != nil {
		return err
	}
	_, err = c.cfg.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}
