package kubelet

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	"k8s.io/kubernetes/pkg/apis/scheduling"
	upstream "k8s.io/kubernetes/pkg/kubelet"
	"k8s.io/kubernetes/pkg/kubelet/eviction"
	kubetypes "k8s.io/kubernetes/pkg/kubelet/types"
)

// Evictions keeps upstream's thresholds, node conditions and limits, and decides only which pods upstream may evict when
// the node is short of a resource.
//
// Upstream's eviction manager gets copies of the pods. In each round it enforces the pods' own limits, records an event
// that names the scarce resource, and then evicts the first pod in its ranking that is not critical. At that event, the
// copies of the pods to spare become critical. A real priority would not do: it is immutable, and also changes admission
// and the grace period at shutdown.
type Evictions struct {
	// Spared reports whether a pod is needed to trade. It must not block.
	Spared func(*corev1.Pod) bool
	// Leaked is called on the eviction of a pod that has clearly caused a shortage of memory, pids, inodes or
	// ephemeral-storage. It must not block.
	Leaked func(pod *corev1.Pod, resource corev1.ResourceName, used int64)

	running atomic.Pointer[runningKubelet]

	mu       sync.Mutex
	round    []*corev1.Pod // the copies of the current round
	resource corev1.ResourceName
	leak     *consumer
}

type runningKubelet struct {
	*upstream.Kubelet
	workers  upstream.PodWorkers
	recorder record.EventRecorder
}

// attach uses the two hooks that upstream has: an option that sees the new kubelet, and the event recorder.
func (e *Evictions) attach(ctx context.Context, deps *upstream.Dependencies) error {
	if manager, workers := internalsOf(&upstream.Kubelet{}); manager == nil || workers == nil {
		return errors.New("the kubelet's eviction manager or pod workers have moved: adapt pkg/kube/kubelet to this Kubernetes")
	}
	recorder := deps.Recorder
	deps.Recorder = evictionRecorder{recorder, e.evicting, func(resource corev1.ResourceName) {
		e.choose(resource, func(all []consumer) int64 { return measure(ctx, e.running.Load().Kubelet, resource, all) })
	}}
	deps.Options = append(deps.Options, func(kl *upstream.Kubelet) {
		manager, workers := internalsOf(kl)
		*manager = copyingManager{*manager, e}
		e.running.Store(&runningKubelet{kl, *workers, recorder})
	})
	return nil
}

// internalsOf returns two fields whose interfaces upstream exports, but not the fields themselves.
func internalsOf(kl *upstream.Kubelet) (*eviction.Manager, *upstream.PodWorkers) {
	return fieldOf[eviction.Manager](kl, "evictionManager"), fieldOf[upstream.PodWorkers](kl, "podWorkers")
}

func fieldOf[T any](kl *upstream.Kubelet, name string) *T {
	field := reflect.ValueOf(kl).Elem().FieldByName(name)
	if !field.IsValid() || field.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(field.Addr().UnsafePointer())
}

type copyingManager struct {
	eviction.Manager
	evictions *Evictions
}

func (m copyingManager) Start(
	ctx context.Context, disks eviction.DiskInfoProvider, active eviction.ActivePodsFunc, gone eviction.PodCleanedUpFunc, every time.Duration,
) {
	m.Manager.Start(ctx, disks, func() []*corev1.Pod { return m.evictions.beginRound(active()) }, gone, every)
}

func (e *Evictions) beginRound(pods []*corev1.Pod) []*corev1.Pod {
	copies := make([]*corev1.Pod, len(pods))
	for i, pod := range pods {
		copies[i] = new(*pod) // shallow, since only the pointer to the priority changes
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.round, e.leak = copies, nil
	return copies
}

// choose runs in the eviction manager's goroutine, before the ranking.
func (e *Evictions) choose(resource corev1.ResourceName, measure func([]consumer) (capacity int64)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []consumer
	for _, pod := range e.round {
		if !kubetypes.IsCriticalPod(pod) {
			all = append(all, consumer{pod: pod, spared: e.Spared(pod)})
		}
	}
	e.resource, e.leak = resource, findLeak(resource, measure(all), all)
	for _, c := range all {
		if !c.evictable(e.leak) {
			c.pod.Spec.Priority = new(int32(scheduling.SystemCriticalPriority))
		}
	}
}

func (e *Evictions) evicting(pod *corev1.Pod) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leak != nil && e.leak.pod == pod {
		e.Leaked(pod, e.resource, e.leak.used)
	}
}

// evictionRecorder tells of the eviction manager's two events.
type evictionRecorder struct {
	record.EventRecorderLogger
	evicting func(*corev1.Pod)
	short    func(corev1.ResourceName)
}

func (r evictionRecorder) Eventf(object runtime.Object, kind, reason, format string, args ...any) {
	r.EventRecorderLogger.Eventf(object, kind, reason, format, args...) //nolint:forbidigo // passed on
	if reason == "EvictionThresholdMet" && len(args) == 1 {
		r.short(corev1.ResourceName(fmt.Sprint(args[0])))
	}
}

func (r evictionRecorder) AnnotatedEventf(object runtime.Object, notes map[string]string, kind, reason, format string, args ...any) {
	r.EventRecorderLogger.AnnotatedEventf(object, notes, kind, reason, format, args...) //nolint:forbidigo // passed on
	if pod, ok := object.(*corev1.Pod); ok && reason == eviction.Reason {
		r.evicting(pod)
	}
}

// Stopping reports whether the kubelet has begun to stop a pod for good, for whatever reason.
func (e *Evictions) Stopping(pod types.UID) bool {
	kl := e.running.Load()
	return kl != nil && kl.workers.IsPodTerminationRequested(pod)
}

// Evict begins to stop a pod for good, as the kubelet does under pressure: the pod fails with the reason Evicted, and its
// controller replaces the pod. Evict needs neither the API nor the disk, and does not wait.
func (e *Evictions) Evict(ctx context.Context, pod *corev1.Pod, graceSeconds int64, message string) error {
	kl := e.running.Load()
	if kl == nil {
		return errors.New("the kubelet has not started")
	}
	own, found := kl.GetPodByName(pod.Namespace, pod.Name)
	if !found || own.UID != pod.UID {
		return errors.New("the kubelet does not run that pod")
	}
	kl.recorder.Event(own, corev1.EventTypeWarning, eviction.Reason, message)
	kl.workers.UpdatePod(ctx, upstream.UpdatePodOptions{Pod: own, UpdateType: kubetypes.SyncPodKill, KillPodOptions: &upstream.KillPodOptions{
		Evict: true, PodTerminationGracePeriodSecondsOverride: &graceSeconds,
		PodStatusFunc: func(status *corev1.PodStatus) {
			status.Phase, status.Reason, status.Message = corev1.PodFailed, eviction.Reason, message
			podutil.UpdatePodCondition(status, &corev1.PodCondition{
				Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: corev1.PodReasonTerminationByKubelet, Message: message,
			})
		},
	}})
	return nil
}
