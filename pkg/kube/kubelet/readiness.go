package kubelet

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"
	upstream "k8s.io/kubernetes/pkg/kubelet"
	"k8s.io/kubernetes/pkg/kubelet/events"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	// earlyProbesFor ends the extra probes of a pod that stays unready.
	earlyProbesFor = time.Minute
	// A pod is probed at each tick for its first seconds without readiness, and then once a second.
	probeTick        = 100 * time.Millisecond
	hurriedProbesFor = 5 * time.Second
	// earlyProbesPerSecond bounds the cost for the whole node, since an exec probe starts several processes.
	earlyProbesPerSecond = 12
	// sameFailureEvery is the default period of a probe.
	sameFailureEvery = 10 * time.Second
)

// probeEarly repeats a failing readiness probe ahead of its period. After a failover, a database and then its clients
// would each wait for their next period, while the shop is closed.
//
// The kubelet probes every unready container whenever it syncs the pod. A sync waits for a new listing of the pod.
func probeEarly(ctx context.Context, deps *upstream.Dependencies) {
	deps.Options = append(deps.Options, func(kl *upstream.Kubelet) {
		go func() { // ends with ctx, as the kubelet's own goroutines do
			probes := newEarlyProbes()
			for range loop.Every(ctx, probeTick) {
				due := probes.due(kl.GetPods())
				kl.HandlePodSyncs(ctx, due)
				for _, pod := range due {
					kl.RequestPodRelist(klog.FromContext(ctx), pod.UID)
				}
			}
		}()
	})
	if deps.Recorder != nil {
		deps.Recorder = probeRecorder{deps.Recorder, cache.NewExpiring()}
	}
}

type earlyProbes struct {
	budget *rate.Limiter
	ticks  time.Duration
}

func newEarlyProbes() *earlyProbes {
	return &earlyProbes{budget: rate.NewLimiter(earlyProbesPerSecond, earlyProbesPerSecond/2)}
}

// due returns the pods to probe at this tick. They come in a map's order, so no pod always finds the budget spent.
func (e *earlyProbes) due(pods []*corev1.Pod) []*corev1.Pod {
	e.ticks += probeTick
	return slices.DeleteFunc(pods, func(pod *corev1.Pod) bool {
		waited, awaits := awaitsReadiness(pod, time.Now())
		return !awaits || (waited >= hurriedProbesFor && e.ticks%time.Second != 0) || !e.budget.Allow()
	})
}

// awaitsReadiness reports whether only readiness probes keep the pod unready, and have done so for a short time.
func awaitsReadiness(pod *corev1.Pod, now time.Time) (waited time.Duration, awaits bool) {
	if pod.DeletionTimestamp != nil {
		return 0, false
	}
	var since time.Time
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.ContainersReady {
			since = c.LastTransitionTime.Time
		}
	}
	due, lasts := false, earlyProbesFor
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) // with the sidecars
	for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if status.Ready {
			continue
		}
		i := slices.IndexFunc(containers, func(c corev1.Container) bool { return c.Name == status.Name })
		if i < 0 || status.State.Running == nil || status.Started == nil || !*status.Started {
			return 0, false
		}
		probe := containers[i].ReadinessProbe
		// With a threshold, the owner asks for a time of good answers, which more probes would shorten.
		if probe == nil || probe.SuccessThreshold > 1 {
			return 0, false
		}
		first := status.State.Running.StartedAt.Add(time.Duration(probe.InitialDelaySeconds) * time.Second)
		if first.After(since) {
			since = first
		}
		due = true
		lasts = max(lasts, earlyProbesFor+startupAllowance(containers[i].StartupProbe))
	}
	waited = now.Sub(since)
	return waited, due && waited >= 0 && waited < lasts
}

// startupAllowance is the longest time that a startup probe may take. The status does not say when the probe has passed.
func startupAllowance(p *corev1.Probe) time.Duration {
	if p == nil {
		return 0
	}
	const most = 3600 // also keeps the product from overflowing
	return time.Duration(min(most, int64(p.InitialDelaySeconds)+int64(p.PeriodSeconds)*int64(p.FailureThreshold))) * time.Second
}

// probeRecorder drops quick repeats of a readiness failure. client-go passes only 25 warnings about a pod and then one
// in five minutes, so the extra probes would hide the pod's later warnings.
type probeRecorder struct {
	record.EventRecorderLogger
	recent *cache.Expiring
}

var varying = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)

type probeFailure struct {
	container corev1.ObjectReference
	message   string
}

func (r probeRecorder) WithLogger(logger klog.Logger) record.EventRecorderLogger {
	return probeRecorder{r.EventRecorderLogger.WithLogger(logger), r.recent}
}

func (r probeRecorder) Eventf(object runtime.Object, kind, reason, format string, args ...any) {
	ref, isRef := object.(*corev1.ObjectReference)
	if isRef && reason == events.ContainerUnhealthy {
		// Ports, exec IDs and times differ in each message of one failure.
		message := varying.ReplaceAllString(fmt.Sprintf(format, args...), "")
		failure := probeFailure{corev1.ObjectReference{UID: ref.UID, FieldPath: ref.FieldPath}, message}
		_, repeated := r.recent.Get(failure)
		if repeated {
			return
		}
		if strings.HasPrefix(failure.message, "Readiness") {
			r.recent.Set(failure, nil, sameFailureEvery-time.Second) // a probe at the default period may come early
		}
	}
	r.EventRecorderLogger.Eventf(object, kind, reason, format, args...)
}
