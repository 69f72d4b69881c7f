package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// yieldReplicas leaves spec.replicas to an autoscaler that targets the object. Otherwise it states the default where the
// manifest has no value, because server-side apply repairs only the fields that it is given.
func (c *cluster) yieldReplicas(ctx context.Context, wanted, live *unstructured.Unstructured, p policy) error {
	have, found, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
	if !found || live.GetNamespace() == "" {
		return nil
	}
	want, asked := takeover.Replicas(wanted, live)
	if !asked || want == 0 || want == have { // a manifest with 0 replicas stops the workload
		return nil
	}
	scaled, err := c.autoscaled(ctx, refOf(live), have, p)
	if err != nil {
		return err
	}
	if scaled {
		if dropIfOwned(wanted, live, "spec", "replicas") {
			return nil
		}
		want = have // dropping a field that only the agent manages would reset the workload to one replica
	}
	return unstructured.SetNestedField(wanted.Object, want, "spec", "replicas")
}

// autoscaled reports whether an autoscaler that outlasts the apply decides a workload's replicas.
func (c *cluster) autoscaled(ctx context.Context, workload ref, replicas int64, p policy) (bool, error) {
	scalers, err := c.autoscalers(ctx, workload, replicas)
	if err != nil || len(scalers) == 0 {
		return false, err
	}
	pruned, err := p.prunes()
	return slices.ContainsFunc(scalers, func(r ref) bool { return !slices.ContainsFunc(pruned, r.is) }), err
}

func (c *cluster) autoscalers(ctx context.Context, workload ref, replicas int64) (scalers []ref, err error) {
	targets := func(apiVersion, kind, name string) bool {
		return name == workload.Name && schema.FromAPIVersionAndKind(apiVersion, kind).GroupKind() == workload.gvk().GroupKind()
	}
	var list autoscalingv2.HorizontalPodAutoscalerList
	if err := c.client.List(ctx, &list, client.InNamespace(workload.Namespace)); err != nil {
		return nil, fmt.Errorf("list autoscalers: %w", err)
	}
	for _, hpa := range list.Items {
		// A plain autoscaler never scales up from zero. One that an operator such as KEDA owns is at zero on purpose.
		if t := hpa.Spec.ScaleTargetRef; targets(t.APIVersion, t.Kind, t.Name) && (replicas > 0 || len(hpa.OwnerReferences) > 0) {
			scalers = append(scalers, ref{Group: "autoscaling", Kind: "HorizontalPodAutoscaler", Namespace: hpa.Namespace, Name: hpa.Name})
		}
	}
	if len(scalers) > 0 {
		return scalers, nil
	}
	// KEDA deletes its HorizontalPodAutoscaler while a ScaledObject is paused, and goes on setting the replicas.
	var keda unstructured.UnstructuredList
	keda.SetGroupVersionKind(schema.GroupVersionKind{Group: "keda.sh", Version: "v1alpha1", Kind: "ScaledObjectList"})
	err = c.client.List(ctx, &keda, client.InNamespace(workload.Namespace))
	if err != nil && !meta.IsNoMatchError(err) && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list KEDA's ScaledObjects: %w", err)
	}
	for _, o := range keda.Items {
		field := func(name string) string {
			value, _, _ := unstructured.NestedString(o.Object, "spec", "scaleTargetRef", name)
			return value
		}
		if targets(cmp.Or(field("apiVersion"), "apps/v1"), cmp.Or(field("kind"), "Deployment"), field("name")) {
			scalers = append(scalers, refOf(&o))
		}
	}
	return scalers, nil
}

// scaledToZero judges the workloads that have no replicas although their manifests ask for some. To kstatus they are
// current. What cannot be read is left to objectHealth to report.
func (c *cluster) scaledToZero(ctx context.Context, refs []ref, manifests map[ref]*unstructured.Unstructured) (all []verdict) {
	for _, r := range refs {
		wanted := manifests[r.same()]
		if kind := r.groupKind(); wanted == nil || kind != "apps/Deployment" && kind != "apps/StatefulSet" {
			continue
		}
		live, err := c.get(ctx, r.gvk(), r.Namespace, r.Name)
		if err != nil || live == nil || marked(unjudged, live) {
			continue
		}
		have, _, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
		want, asked := takeover.Replicas(wanted, live)
		if have > 0 || !asked || want == 0 {
			continue
		}
		if scaled, err := c.autoscaled(ctx, r, have, policy{}); scaled || err != nil {
			continue
		}
		text := fmt.Sprintf("%s is scaled to 0, and its manifest asks for %d", r, want)
		if marked(leftAlone, wanted, live) {
			text += fmt.Sprintf("; remove %s: ignore to start it", annotationDrift)
		}
		all = append(all, verdict{wire.StateProgressing, text})
	}
	return all
}
