// Package podguard keeps other pods from taking the disk or the room that sales need.
//
// Package diskqueue is enough for nearly all bulk work. Where flushes stay slow, as above dm-crypt, which has a queue of
// its own, the guard limits the busiest pods' writes to that disk until flushes are quick again. It evicts no pod for
// its I/O: what the I/O controller can attribute to a pod and a disk, it can also slow.
//
// The guard keeps the replacement of a pod that filled the disk from starting for a while, and names the pod in the
// status, an event and an annotation of the Node. It also carries out the scheduler's requests for an eviction.
// No decision waits for the API or the disk, and a restart forgets all.
package podguard

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/host/diskqueue"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

// Kubelet is what the guard needs of the node's kubelet. Neither method blocks.
type Kubelet interface {
	Evict(ctx context.Context, pod *corev1.Pod, graceSeconds int64, message string) error
	Stopping(pod types.UID) bool
}

// Config is what a Guard needs from the node.
type Config struct {
	Node    string
	Server  bool
	Disks   []diskqueue.Disk
	Core    coreinformers.Interface
	Needed  *needed.Index // the guard starts the index
	Kubelet Kubelet
	Client  kubernetes.Interface // may annotate the Node and record events
	Log     *slog.Logger
}

// Guard is the component.
type Guard struct {
	cfg         Config
	pods        corelisters.PodLister
	nodes       corelisters.NodeLister
	relievingAt atomic.Pointer[time.Time]

	mu        sync.Mutex
	recorder  record.EventRecorder
	offenders map[revision]offender
}

// New must be called before the informers start.
func New(cfg Config) *Guard {
	return &Guard{cfg: cfg, pods: cfg.Core.Pods().Lister(), nodes: cfg.Core.Nodes().Lister(), offenders: map[revision]offender{}}
}

// Name implements run.Component.
func (*Guard) Name() string { return "pod-guard" }

// Run implements run.Component.
func (g *Guard) Run(ctx context.Context, ready func()) error {
	events := record.NewBroadcaster(record.WithContext(ctx))
	defer events.Shutdown()
	events.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: g.cfg.Client.CoreV1().Events("")})
	g.mu.Lock()
	g.recorder = events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: g.Name(), Host: g.cfg.Node})
	g.mu.Unlock()
	g.cfg.Needed.Start(ctx, 0)
	_, err := g.cfg.Core.Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(pod any) { g.evictOnRequest(ctx, pod) },
		UpdateFunc: func(_, pod any) { g.evictOnRequest(ctx, pod) },
	})
	if err != nil {
		return err
	}
	ready()
	var watching sync.WaitGroup
	defer watching.Wait()
	for _, disk := range g.cfg.Disks {
		watching.Go(func() { g.watchDisk(ctx, newMachine(disk, disk.Number(), "/sys/fs/cgroup")) })
	}
	for range loop.Every(ctx, publishEvery) {
		g.publish(ctx)
	}
	return nil
}

// event is dropped before Run, and never blocks.
func (g *Guard) event(pod *corev1.Pod, kind, reason, message string) {
	g.mu.Lock()
	recorder := g.recorder
	g.mu.Unlock()
	if recorder != nil {
		recorder.Event(pod, kind, reason, message)
	}
}

func (g *Guard) evictOnRequest(ctx context.Context, object any) {
	pod, ok := object.(*corev1.Pod)
	if !ok || !g.runsHere(pod) || g.cfg.Kubelet.Stopping(pod.UID) {
		return
	}
	message, _ := needed.EvictionRequest(pod, time.Now())
	if message == "" {
		return
	}
	grace := min(ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, needed.VictimGraceSeconds), needed.VictimGraceSeconds)
	err := g.cfg.Kubelet.Evict(ctx, pod, grace, message)
	if err != nil {
		g.cfg.Log.Warn("cannot evict a pod for the scheduler", "pod", nameOf(pod), "err", err)
	}
}

func (g *Guard) runsHere(pod *corev1.Pod) bool {
	return pod.Spec.NodeName == g.cfg.Node && !finished(pod)
}

func (g *Guard) allPods() []*corev1.Pod {
	pods, _ := g.pods.List(labels.Everything()) // listing a cache does not fail
	return pods
}

func finished(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

func nameOf(pod *corev1.Pod) string { return pod.Namespace + "/" + pod.Name }
