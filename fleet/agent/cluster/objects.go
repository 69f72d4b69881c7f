package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	ssautils "github.com/fluxcd/pkg/ssa/utils"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// What people change by hand on objects of the fleet is taken back, also what they add: server-side apply alone would leave that, for it is somebody
// else's. So their tools lose their fields to the agent, which does not want them. Fields of controllers stay theirs: replicas of an autoscaler, the
// state that an operator notes in annotations.

// AnnotationDrift on an object, in the repository or at the site, says what becomes of changes: "merge" leaves what others add, "ignore" leaves the object as
// it is, whatever is released.
const AnnotationDrift = takeover.AnnotationDrift

var LeftAlone = map[string]string{AnnotationDrift: "ignore"}

// NeverDeleted marks protect an object from every deletion by the agent.
var NeverDeleted = map[string]string{takeover.LabelPrune: "never", wire.ResourcePolicyAnnotation: "keep"}

// Marked reports whether any of the objects has one of the marks as a label or an annotation.
func Marked(marks map[string]string, objects ...*unstructured.Unstructured) bool {
	return slices.ContainsFunc(objects, func(o *unstructured.Unstructured) bool { return ssautils.AnyInMetadata(o, marks) })
}

// Events returns an object's events, or none if they cannot be read: an event only adds detail.
func (c *Cluster) Events(ctx context.Context, o metav1.Object) []corev1.Event {
	var events corev1.EventList
	if c.Client.List(ctx, &events, client.InNamespace(o.GetNamespace()), client.MatchingFields{"involvedObject.uid": string(o.GetUID())}) != nil {
		return nil
	}
	return events.Items
}

// LastEvent returns the message of an object's newest event with one of the reasons; empty if there is none.
func (c *Cluster) LastEvent(ctx context.Context, o metav1.Object, reasons ...string) string {
	var last corev1.Event
	for _, e := range c.Events(ctx, o) {
		if slices.Contains(reasons, e.Reason) && !e.LastTimestamp.Before(&last.LastTimestamp) {
			last = e
		}
	}
	return last.Message
}

// DeleteExactly deletes an object, but never a later one of the same name.
func (c *Cluster) DeleteExactly(ctx context.Context, o client.Object, propagation metav1.DeletionPropagation) error {
	uid := o.GetUID()
	err := c.Client.Delete(ctx, o, client.Preconditions{UID: &uid}, client.PropagationPolicy(propagation))
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}

// PodsUsing lists the pods that mount a claim.
func (c *Cluster) PodsUsing(ctx context.Context, claim *unstructured.Unstructured) ([]corev1.Pod, error) {
	var pods corev1.PodList
	if err := c.Client.List(ctx, &pods, client.InNamespace(claim.GetNamespace())); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(pods.Items, func(p corev1.Pod) bool {
		return !slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
			return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == claim.GetName()
		})
	}), nil
}

// DeletionStatus says why an object that was deleted still exists.
func (c *Cluster) DeletionStatus(ctx context.Context, live *unstructured.Unstructured) string {
	r := RefOf(live)
	if IsJob(live) {
		return fmt.Sprintf("%s is being deleted, and its last run has not ended yet", r)
	}
	if r.IsClaim() {
		pods, _ := c.PodsUsing(ctx, live) // without them the finalizer is named
		if i := slices.IndexFunc(pods, func(p corev1.Pod) bool { return p.Spec.NodeName != "" }); i >= 0 {
			return fmt.Sprintf("%s is being deleted, and goes with its data when pod %s is gone", r, pods[i].Name)
		}
	}
	if finalizers := live.GetFinalizers(); len(finalizers) > 0 {
		return fmt.Sprintf("%s is being deleted, and waits for the finalizer %s", r, strings.Join(finalizers, ", "))
	}
	return fmt.Sprintf("%s is being deleted", r)
}

func (c *Cluster) Autoscalers(ctx context.Context, workload Ref, replicas int64) (scalers []Ref, err error) {
	targets := func(apiVersion, kind, name string) bool {
		return name == workload.Name && schema.FromAPIVersionAndKind(apiVersion, kind).GroupKind() == workload.GVK().GroupKind()
	}
	var list autoscalingv2.HorizontalPodAutoscalerList
	if err := c.Client.List(ctx, &list, client.InNamespace(workload.Namespace)); err != nil {
		return nil, fmt.Errorf("list autoscalers: %w", err)
	}
	for _, hpa := range list.Items {
		// A plain autoscaler never scales up from zero. One that an operator such as KEDA owns is at zero on purpose.
		if t := hpa.Spec.ScaleTargetRef; targets(t.APIVersion, t.Kind, t.Name) && (replicas > 0 || len(hpa.OwnerReferences) > 0) {
			scalers = append(scalers, Ref{Group: "autoscaling", Kind: "HorizontalPodAutoscaler", Namespace: hpa.Namespace, Name: hpa.Name})
		}
	}
	if len(scalers) > 0 {
		return scalers, nil
	}
	// KEDA deletes its HorizontalPodAutoscaler while a ScaledObject is paused, and goes on setting the replicas.
	var keda unstructured.UnstructuredList
	keda.SetGroupVersionKind(schema.GroupVersionKind{Group: "keda.sh", Version: "v1alpha1", Kind: "ScaledObjectList"})
	err = c.Site().Client.List(ctx, &keda, client.InNamespace(workload.Namespace))
	if err != nil && !meta.IsNoMatchError(err) && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list KEDA's ScaledObjects: %w", err)
	}
	for _, o := range keda.Items {
		if target, _ := ScaleTarget(&o); target.Is(workload) {
			scalers = append(scalers, RefOf(&o))
		}
	}
	return scalers, nil
}

// ScaleTarget returns the workload of a HorizontalPodAutoscaler or of KEDA's ScaledObject.
func ScaleTarget(o *unstructured.Unstructured) (workload Ref, scales bool) {
	if kind := RefOf(o).GroupKind(); kind != "autoscaling/HorizontalPodAutoscaler" && kind != "keda.sh/ScaledObject" {
		return Ref{}, false
	}
	field := func(name string) string {
		value, _, _ := unstructured.NestedString(o.Object, "spec", "scaleTargetRef", name)
		return value
	}
	gvk := schema.FromAPIVersionAndKind(cmp.Or(field("apiVersion"), "apps/v1"), cmp.Or(field("kind"), "Deployment"))
	return Ref{Group: gvk.Group, Kind: gvk.Kind, Namespace: o.GetNamespace(), Name: field("name")}, true
}

func AsClaim(live *unstructured.Unstructured) *corev1.PersistentVolumeClaim {
	claim := &corev1.PersistentVolumeClaim{}
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, claim) // the API server has validated it
	return claim
}
