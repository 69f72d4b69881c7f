package preflight

import (
	"cmp"
	"context"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/contract/operation"
)

// workload is a set of pods that are meant to keep running.
type workload struct {
	object   Object
	meta     *metav1.ObjectMeta
	template *corev1.PodTemplateSpec // nil for a bare pod, and for the pods of an operator
	replicas int32
	pods     []*corev1.Pod
	outdated bool // some pods are of an earlier template
	manual   bool // outdated pods stay until somebody deletes them
	lacking  bool // a reference is missing without which admission refuses the pod
}

func (w *workload) running() bool {
	return slices.ContainsFunc(w.pods, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodRunning })
}

func (w *workload) unneeded() bool {
	ofPods := ""
	if w.template != nil {
		ofPods = w.template.Labels[need.Label]
	}
	return need.Of(w.meta.Labels[need.Label], ofPods) == need.NotNeeded
}

func (s *scan) readWorkloads(ctx context.Context) error {
	if err := s.readControllers(ctx); err != nil {
		return err
	}
	// Pods are read second, so that an update which has just ended leaves no old pod in the list.
	pods, err := s.kube.CoreV1().Pods("").List(ctx, cached())
	if err != nil {
		return err
	}
	for i := range pods.Items {
		pod := &pods.Items[i]
		ended := pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if !ended && pod.Labels[operation.RunLabel] == "" && pod.Spec.RestartPolicy == corev1.RestartPolicyAlways {
			s.assign(pod)
		}
	}
	s.workloads = slices.DeleteFunc(s.workloads, func(w *workload) bool {
		return w.replicas == 0 || w.meta.DeletionTimestamp != nil || s.namespaces[w.meta.Namespace] == nil
	})
	slices.SortFunc(s.workloads, func(a, b *workload) int { return cmp.Compare(a.object, b.object) })
	return nil
}

func (s *scan) assign(pod *corev1.Pod) {
	owner := ptr.Deref(metav1.GetControllerOf(pod), metav1.OwnerReference{Kind: "Pod", Name: pod.Name})
	if name, found := strings.CutSuffix(owner.Name, "-"+pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]); found {
		owner.Kind, owner.Name = "Deployment", name
	}
	object := ObjectOf(owner.Kind, pod.Namespace, owner.Name)
	at := slices.IndexFunc(s.workloads, func(w *workload) bool { return w.object == object })
	if at < 0 {
		if owner.APIVersion == appsv1.SchemeGroupVersion.String() && owner.Kind != "ReplicaSet" {
			return // the workload has just been deleted, and the pod follows
		}
		at, s.workloads = len(s.workloads), append(s.workloads, &workload{object: object, meta: &pod.ObjectMeta})
	}
	w := s.workloads[at]
	w.pods = append(w.pods, pod)
	if w.template == nil {
		w.replicas++
	}
}

func (s *scan) readControllers(ctx context.Context) error {
	add := func(kind string, w *workload) {
		w.object = ObjectOf(kind, w.meta.Namespace, w.meta.Name)
		s.stamp(kind, w.meta, w.template)
		s.workloads = append(s.workloads, w)
	}
	deployments, err := s.kube.AppsV1().Deployments("").List(ctx, cached())
	if err != nil {
		return err
	}
	for _, o := range deployments.Items {
		add("Deployment", &workload{
			meta: &o.ObjectMeta, template: &o.Spec.Template, replicas: ptr.Deref(o.Spec.Replicas, 1), manual: o.Spec.Paused,
			outdated: o.Status.ObservedGeneration < o.Generation || o.Status.UpdatedReplicas < o.Status.Replicas,
		})
	}
	statefulSets, err := s.kube.AppsV1().StatefulSets("").List(ctx, cached())
	if err != nil {
		return err
	}
	for _, o := range statefulSets.Items {
		update := o.Spec.UpdateStrategy
		partitioned := update.RollingUpdate != nil && ptr.Deref(update.RollingUpdate.Partition, 0) > 0
		add("StatefulSet", &workload{
			meta: &o.ObjectMeta, template: withClaims(&o), replicas: ptr.Deref(o.Spec.Replicas, 1),
			manual:   partitioned || update.Type == appsv1.OnDeleteStatefulSetStrategyType,
			outdated: o.Status.ObservedGeneration < o.Generation || o.Status.UpdatedReplicas < o.Status.Replicas,
		})
	}
	daemonSets, err := s.kube.AppsV1().DaemonSets("").List(ctx, cached())
	if err != nil {
		return err
	}
	for _, o := range daemonSets.Items {
		add("DaemonSet", &workload{
			meta: &o.ObjectMeta, template: &o.Spec.Template, replicas: o.Status.DesiredNumberScheduled,
			manual:   o.Spec.UpdateStrategy.Type == appsv1.OnDeleteDaemonSetStrategyType,
			outdated: o.Status.ObservedGeneration < o.Generation || o.Status.UpdatedNumberScheduled < o.Status.CurrentNumberScheduled,
		})
	}
	return nil
}

// generatedClaim stands for the claims that a StatefulSet's controller creates as it needs them.
const generatedClaim = "atoll-preflight"

// withClaims adds the volumes that the controller adds. Without them, the pod's mounts would be invalid.
func withClaims(o *appsv1.StatefulSet) *corev1.PodTemplateSpec {
	spec := &o.Spec.Template.Spec
	for _, claim := range o.Spec.VolumeClaimTemplates {
		spec.Volumes = slices.DeleteFunc(spec.Volumes, func(v corev1.Volume) bool { return v.Name == claim.Name })
		spec.Volumes = append(spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: generatedClaim},
		}})
	}
	return &o.Spec.Template
}
