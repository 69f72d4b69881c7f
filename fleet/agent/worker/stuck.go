package worker

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/records"
)

// replaceStuckPods deletes the pods that keep a StatefulSet from reaching its wanted revision. Kubernetes waits for an
// unready pod to become ready before it replaces that pod, so neither a rollback nor a fix would ever take effect.
func (w *Worker) replaceStuckPods(ctx context.Context, app string, s *appState) {
	for _, r := range s.objects {
		if r.GroupKind() != "apps/StatefulSet" {
			continue
		}
		if err := w.unstick(ctx, app, r, s); err != nil && ctx.Err() == nil {
			w.log.Warn("stuck pods not replaced", "app", app, "object", r.String(), "err", err)
		}
	}
}

func (w *Worker) unstick(ctx context.Context, app string, r cluster.Ref, s *appState) error {
	var set appsv1.StatefulSet
	if err := s.c.Client.Get(ctx, client.ObjectKey{Namespace: r.Namespace, Name: r.Name}, &set); err != nil {
		return client.IgnoreNotFound(err)
	}
	if slices.Contains(s.alone, r.String()) {
		return nil
	}
	selector, err := metav1.LabelSelectorAsSelector(set.Spec.Selector)
	if err != nil {
		return err
	}
	var pods corev1.PodList
	if err := s.c.Client.List(ctx, &pods, client.InNamespace(r.Namespace), client.MatchingLabelsSelector{Selector: selector}); err != nil {
		return err
	}
	for _, pod := range stuckPods(&set, pods.Items, time.Now().Add(-w.cfg.Pace.Steady)) {
		// The controller may recreate a pod with a low ordinal at the old revision, and that pod needs time to start.
		// So each pod is deleted only once for each pair of revisions.
		once := strings.Join([]string{pod.Namespace, pod.Name, pod.Labels[appsv1.StatefulSetRevisionLabel], set.Status.UpdateRevision}, "/")
		if s.replaced.Has(once) {
			continue
		}
		if err := records.Fence(ctx, w.cfg.KV, app, w.epoch); err != nil {
			return err
		}
		if err := s.c.DeleteExactly(ctx, &pod, metav1.DeletePropagationBackground); err != nil {
			return err
		}
		s.replaced = s.replaced.Union(sets.New(once))
		w.log.Info("unready pod of an unwanted revision deleted", "app", app, "pod", pod.Namespace+"/"+pod.Name)
	}
	return nil
}

// stuckPods returns the unready pods of a StatefulSet that run a revision which is no longer wanted.
//
// A pod of the revision that the set ran before this update is spared if it became unready after recent, or while a pod
// of the new revision is unready: the new revision may be the bad one, and must not spread.
func stuckPods(set *appsv1.StatefulSet, pods []corev1.Pod, recent time.Time) (stuck []corev1.Pod) {
	strategy, status := set.Spec.UpdateStrategy, set.Status
	if strategy.Type == appsv1.OnDeleteStatefulSetStrategyType || status.ObservedGeneration != set.Generation || status.UpdateRevision == "" {
		return nil
	}
	first := 0 // the lowest ordinal that the update is for
	if set.Spec.Ordinals != nil {
		first = int(set.Spec.Ordinals.Start)
	}
	if strategy.RollingUpdate != nil && strategy.RollingUpdate.Partition != nil {
		first += int(*strategy.RollingUpdate.Partition)
	}
	unready := slices.DeleteFunc(slices.Clone(pods), func(p corev1.Pod) bool {
		ready, _ := health.Readiness(&p)
		return ready || !metav1.IsControlledBy(&p, set)
	})
	newIsUnready := slices.ContainsFunc(unready, func(p corev1.Pod) bool { return p.Labels[appsv1.StatefulSetRevisionLabel] == status.UpdateRevision })
	for _, p := range unready {
		ordinal, err := strconv.Atoi(strings.TrimPrefix(p.Name, set.Name+"-"))
		revision := p.Labels[appsv1.StatefulSetRevisionLabel]
		_, since := health.Readiness(&p)
		switch {
		case err != nil || ordinal < first || p.DeletionTimestamp != nil || revision == status.UpdateRevision:
		case revision == status.CurrentRevision && (newIsUnready || since.After(recent)):
		default:
			stuck = append(stuck, p)
		}
	}
	return stuck
}
