package report

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/retry"
)

// Nodes are the nodes of the site as the site itself sees them. Whoever leads tells the hub about all: of a box that is dead its neighbours know
// within seconds, and the hub would otherwise not know it from a cut line.
//
// What they use is told seldom and in steps, so that a site that idles sends nothing.
type Nodes struct {
	cfg     Config
	changed func()

	mu    sync.Mutex
	nodes map[string]wire.Node // as they are now
	sent  []wire.Node          // that the hub has confirmed
	at    time.Time            // when

	synced func() bool // whether nodes is complete; nil before Run

	reserved map[string]int64 // bytes of each node's memory that are not allocatable

	tainted time.Time // when a node's taints have last changed

	retired, sentRetired []wire.RetiredNode
}

const usageSteps = 20 // of what a box has

func NewNodes(cfg Config, changed func()) *Nodes {
	return &Nodes{cfg: cfg, changed: changed, nodes: map[string]wire.Node{}, reserved: map[string]int64{}}
}

// Run watches until ctx ends.
func (b *Nodes) Run(ctx context.Context) {
	config := rest.CopyConfig(b.cfg.Kube)
	config.UserAgent = takeover.FieldManager
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		b.cfg.Log.Error("nodes of the site are not told to the hub", "err", err)
		return
	}
	pods, err := metadata.NewForConfig(config)
	if err != nil {
		b.cfg.Log.Error("nodes of the site are not told to the hub", "err", err)
		return
	}
	factory := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(slim))
	informer := factory.Core().V1().Nodes().Informer()
	handler, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { b.set(o) },
		UpdateFunc: b.update,
		DeleteFunc: b.gone,
	})
	if err != nil {
		return
	}
	b.mu.Lock()
	b.synced = handler.HasSynced
	b.mu.Unlock()
	factory.Start(ctx.Done())
	defer factory.Shutdown()
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { b.watchRetired(ctx, client) })
	watching.Go(func() { b.watchLocked(ctx, informer.GetStore()) })
	for attempts, known := 0, false; retry.Sleep(ctx, measurePause(b.cfg.Pace.Usage, attempts, known)); attempts++ {
		known = b.measure(ctx, client, pods) || known
	}
}

// measurePause is short at first, because the metrics API has no figures until it has scraped a node twice. The quick
// attempts are limited, since a site may have that API disabled.
func measurePause(period time.Duration, attempts int, known bool) time.Duration {
	const quickAttempts = 10
	if known || attempts >= quickAttempts {
		return period
	}
	return period / quickAttempts
}

// versionAnnotation is where a box says which version of atoll it runs (pkg/upgrade/rolling).
const versionAnnotation = "atoll.dev/version"

// slim drops what is long in a node and not looked at here.
func slim(o any) (any, error) {
	if n, ok := o.(*corev1.Node); ok {
		n.ManagedFields, n.Status.Images, n.Status.VolumesInUse = nil, nil, nil
		maps.DeleteFunc(n.Annotations, func(key, _ string) bool {
			return key != versionAnnotation && key != diskAnnotation && key != fault.Disk && key != diskkey.ModeAnnotation && key != diskkey.IDAnnotation &&
				key != hosts.RebootAnnotation && key != hosts.OlderRuncAnnotation && key != rootAnnotation && key != bootAnnotation &&
				key != lan.DroppedAnnotation
		})
	}
	return o, nil
}

func (b *Nodes) update(old, o any) {
	before, _ := old.(*corev1.Node)
	after, _ := o.(*corev1.Node)
	if before != nil && after != nil && !equality.Semantic.DeepEqual(before.Spec.Taints, after.Spec.Taints) {
		b.mu.Lock()
		b.tainted = time.Now()
		b.mu.Unlock()
	}
	b.set(o)
}

func (b *Nodes) set(o any) {
	n, ok := o.(*corev1.Node)
	if !ok {
		return
	}
	now := NodeOf(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	was, known := b.nodes[now.Name]
	now.UsedCPU, now.UsedMemory, now.Pods = was.UsedCPU, was.UsedMemory, was.Pods
	now.Locked = was.Locked && !now.Ready
	b.nodes[now.Name] = now
	b.reserved[now.Name] = max(0, n.Status.Capacity.Memory().Value()-now.Memory)
	if !known || now != was {
		b.changed()
	}
}

func (b *Nodes) gone(o any) {
	if last, ok := o.(cache.DeletedFinalStateUnknown); ok {
		o = last.Obj
	}
	if n, ok := o.(*corev1.Node); ok {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.nodes, n.Name)
		delete(b.reserved, n.Name)
		b.changed()
	}
}

// All lists the nodes in no order, or none until all are known.
func (b *Nodes) All() []wire.Node {
	b.mu.Lock()
	synced := b.synced
	b.mu.Unlock()
	if synced == nil || !synced() {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Values(b.nodes))
}

// Down names the nodes that are not ready, in order.
func (b *Nodes) Down() (names []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, node := range b.nodes {
		if !node.Ready {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// LastTransition returns when a node has last become ready or ceased to be, or its taints have changed. A server that is
// set aside or drained loses its pods, and stays ready.
func (b *Nodes) LastTransition() (last time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	last = b.tainted
	for _, node := range b.nodes {
		if node.Since.After(last) {
			last = node.Since
		}
	}
	return last
}

// NodeOf is what a Node says about readiness and size.
func NodeOf(n *corev1.Node) wire.Node {
	box := wire.Node{
		Name: n.Name, Role: "agent", CPU: n.Status.Allocatable.Cpu().MilliValue(), Memory: n.Status.Allocatable.Memory().Value(), Kubelet: n.Status.NodeInfo.KubeletVersion,
		Atoll: n.Annotations[versionAnnotation], Since: n.CreationTimestamp.UTC(), Arch: n.Status.NodeInfo.Architecture,
		Encryption: n.Annotations[diskkey.ModeAnnotation], DiskID: n.Annotations[diskkey.IDAnnotation], Kernel: n.Status.NodeInfo.KernelVersion,
	}
	box.RebootPending = n.Annotations[hosts.RebootAnnotation] != ""
	box.OlderRuncPods, _ = strconv.Atoi(n.Annotations[hosts.OlderRuncAnnotation]) // none without the annotation
	box.Taints = lastingTaints(n)
	takeDisks(&box, n)
	box.DiskFault = wire.OneLine(n.Annotations[fault.Disk])
	box.Dropped = wire.OneLine(n.Annotations[lan.DroppedAnnotation])
	if _, server := n.Labels["node-role.kubernetes.io/control-plane"]; server {
		box.Role = "server"
	}
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady {
			box.Ready, box.Since = c.Status == corev1.ConditionTrue, c.LastTransitionTime.UTC()
		}
	}
	return box
}

// lastingTaints leaves out the taints of a node that is down or cordoned, because the capacity plan counts such a node.
func lastingTaints(n *corev1.Node) string {
	var taints []string
	for _, t := range n.Spec.Taints {
		if t.Effect != corev1.TaintEffectPreferNoSchedule && !strings.HasPrefix(t.Key, "node.kubernetes.io/") {
			taints = append(taints, t.ToString())
		}
	}
	slices.Sort(taints)
	return strings.Join(taints, ",")
}

// usage is what the metrics API says of one node.
type usage struct {
	Metadata struct{ Name string }
	Usage    struct{ CPU, Memory resource.Quantity }
}

// podMemory returns the bytes that each pod uses, or nothing while the metrics API has no figures.
func (b *Nodes) podMemory(ctx context.Context, client kubernetes.Interface) map[cache.ObjectName]int64 {
	var list struct {
		Items []struct {
			Metadata   cache.ObjectName
			Containers []usage
		}
	}
	data, err := client.Discovery().RESTClient().Get().AbsPath("/apis/metrics.k8s.io/v1beta1/pods").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(data, &list)
	}
	if err != nil {
		b.cfg.Log.Debug("pod metrics cannot be read", "err", err)
	}
	used := map[cache.ObjectName]int64{}
	for _, pod := range list.Items {
		for _, c := range pod.Containers {
			used[pod.Metadata] += c.Usage.Memory.Value()
		}
	}
	return used
}

// measure reads what the nodes use, and reports whether the metrics API had figures.
func (b *Nodes) measure(ctx context.Context, client kubernetes.Interface, pods metadata.Interface) bool {
	ctx, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
	defer cancel()
	var list struct{ Items []usage }
	if data, err := client.Discovery().RESTClient().Get().AbsPath("/apis/metrics.k8s.io/v1beta1/nodes").DoRaw(ctx); err == nil {
		err = json.Unmarshal(data, &list)
		if err != nil {
			b.cfg.Log.Debug("what nodes use cannot be read", "err", err)
		}
	}
	b.mu.Lock()
	names := make([]string, 0, len(b.nodes))
	for name := range b.nodes {
		names = append(names, name)
	}
	b.mu.Unlock()
	counts := map[string]int{}
	byPod, podsByNode := b.podMemory(ctx, client), map[string]int64{}
	for _, name := range names {
		found, err := pods.Resource(corev1.SchemeGroupVersion.WithResource("pods")).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + name, ResourceVersion: "0"})
		if err == nil {
			counts[name] = len(found.Items)
			for _, pod := range found.Items {
				podsByNode[name] += byPod[cache.NewObjectName(pod.Namespace, pod.Name)]
			}
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range list.Items {
		if n, ok := b.nodes[u.Metadata.Name]; ok {
			// The hub subtracts this from the allocatable memory, so the system counts only beyond its reservation.
			memory := max(podsByNode[n.Name], u.Usage.Memory.Value()-b.reserved[n.Name])
			n.UsedCPU, n.UsedMemory = step(n.UsedCPU, u.Usage.CPU.MilliValue(), n.CPU), step(n.UsedMemory, memory, n.Memory)
			b.nodes[n.Name] = n
		}
	}
	for name, count := range counts {
		if n, ok := b.nodes[name]; ok {
			n.Pods = count
			b.nodes[name] = n
		}
	}
	if len(b.pending(false, time.Now())) > 0 {
		b.changed()
	}
	return len(list.Items) > 0
}

// step rounds a figure, and keeps the one that was told while it is near enough.
func step(told, now, of int64) int64 {
	size := max(of/usageSteps, 1)
	if told > 0 && max(told-now, now-told) <= size {
		return told
	}
	return max((now+size/2)/size, 1) * size
}

// Unsent returns all boxes when there is something to tell about them.
func (b *Nodes) Unsent(everything bool, now time.Time) []wire.Node {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pending(everything, now)
}

// pending is called with b.mu held.
func (b *Nodes) pending(everything bool, now time.Time) []wire.Node {
	all := make([]wire.Node, 0, len(b.nodes))
	for _, n := range b.nodes {
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, c wire.Node) int { return strings.Compare(a.Name, c.Name) })
	if everything || !slices.Equal(without(all), without(b.sent)) {
		return all
	}
	if !slices.Equal(all, b.sent) && (now.Sub(b.at) >= 2*b.cfg.Pace.Usage || !anyUsage(b.sent)) {
		return all
	}
	return nil
}

// anyUsage tells whether it is known what some box uses.
func anyUsage(nodes []wire.Node) bool {
	return slices.ContainsFunc(nodes, func(n wire.Node) bool { return n.UsedMemory > 0 })
}

// without leaves out what is used.
func without(nodes []wire.Node) []wire.Node {
	out := slices.Clone(nodes)
	for i := range out {
		out[i].UsedCPU, out[i].UsedMemory, out[i].Pods = 0, 0, 0
	}
	return out
}

// Confirm notes what the hub has received.
func (b *Nodes) Confirm(nodes []wire.Node, now time.Time) {
	if len(nodes) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sent, b.at = nodes, now
}
