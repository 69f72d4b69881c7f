package kubelet

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/cache"
)

func TestOnlyAServingPodsStopSignalWaitsAndOnlyOnce(t *testing.T) {
	for _, row := range []struct {
		name   string
		change func(*corev1.Pod)
		want   time.Duration
	}{
		{"deleted", func(*corev1.Pod) {}, signalAfter},
		{"not deleted", func(p *corev1.Pod) { p.DeletionGracePeriodSeconds = nil }, 0},
		{"deleted by force", func(p *corev1.Pod) { p.DeletionGracePeriodSeconds = new(int64(0)) }, 0},
		{"unready", func(p *corev1.Pod) { p.Status.Conditions = nil }, 0},
		{"with a hook", func(p *corev1.Pod) {
			p.Spec.Containers = []corev1.Container{{Lifecycle: &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{}}}}
		}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			pod := &corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}}
			pod.DeletionGracePeriodSeconds = new(int64(30))
			row.change(pod)
			handler, began := lastCall{cache.NewExpiring()}, time.Now()
			first, second := handler.ShouldEvict(pod), handler.ShouldEvict(pod)
			if waited := time.Since(began); waited != row.want || first.Evict || second.Evict {
				t.Errorf("%s: waited %s, with the answers %v and %v", row.name, waited, first, second)
			}
		})
	}
}
