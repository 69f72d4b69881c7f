package kubelet

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/cache"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	upstream "k8s.io/kubernetes/pkg/kubelet"
	"k8s.io/kubernetes/pkg/kubelet/lifecycle"
)

// signalAfter is the time that all nodes get to stop sending new connections to a pod that is deleted.
const signalAfter = 400 * time.Millisecond

// lastCall delays the stop signal of a serving pod. The kubelet learns of a deletion together with the nodes that route
// to the pod, and PostgreSQL answers the connections in between with an error.
//
// The kubelet asks ShouldEvict in the pod's own goroutine, at the start of the pod's termination.
type lastCall struct{ waited *cache.Expiring }

func delayStopSignals(deps *upstream.Dependencies) {
	deps.Options = append(deps.Options, func(kl *upstream.Kubelet) { kl.AddPodSyncHandler(lastCall{cache.NewExpiring()}) })
}

// ShouldEvict implements lifecycle.PodSyncHandler, and never evicts.
func (l lastCall) ShouldEvict(pod *corev1.Pod) lifecycle.ShouldEvictResponse {
	graceful := pod.DeletionGracePeriodSeconds != nil && *pod.DeletionGracePeriodSeconds > 0
	hooked := slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return c.Lifecycle != nil && c.Lifecycle.PreStop != nil })
	if !graceful || hooked || !podutil.IsPodReady(pod) {
		return lifecycle.ShouldEvictResponse{}
	}
	if _, waited := l.waited.Get(pod.UID); !waited {
		l.waited.Set(pod.UID, nil, time.Hour)
		time.Sleep(signalAfter)
	}
	return lifecycle.ShouldEvictResponse{}
}
