package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/contract/annotation"
)

// annotationHealth with the value "off" leaves an object out of its app's health, for example an Ingress whose
// controller publishes no address.
const annotationHealth = "fleet.atoll.dev/health"

var unjudged = map[string]string{annotationHealth: "off"}

// conditionAddresses is the condition in which the built-in load balancer explains its decision about a Service.
const conditionAddresses = "atoll.dev/NodeAddresses"

// judgeKind corrects the verdict v of kstatus for the kinds where that is wrong or names no cause.
func judgeKind(ctx context.Context, c *cluster.Cluster, r cluster.Ref, o *unstructured.Unstructured, v Verdict) Verdict {
	if o.GetDeletionTimestamp() != nil {
		return Verdict{wire.StateProgressing, c.DeletionStatus(ctx, o)}
	}
	var problem string
	switch r.GroupKind() {
	case "/Pod":
		return judgePod(ctx, c, r, o, v)
	case "/PersistentVolumeClaim":
		return judgeClaim(ctx, c, r, o, v)
	case "/Service":
		problem = loadBalancerProblem(o)
	case "networking.k8s.io/Ingress":
		problem = ingressProblem(ctx, c, o)
	case "gateway.networking.k8s.io/GatewayClass", "gateway.networking.k8s.io/Gateway",
		"gateway.networking.k8s.io/HTTPRoute", "gateway.networking.k8s.io/GRPCRoute":
		problem = gatewayAPIProblem(ctx, c, o)
	case "snapshot.storage.k8s.io/VolumeSnapshot":
		problem = volumeSnapshotProblem(o)
	case mcs.Group + "/ServiceExport", mcs.Group + "/ServiceImport":
		problem = mcs.Problem(o)
	case "apiregistration.k8s.io/APIService":
		if available := conditionOf(o, "Available"); available.Status != corev1.ConditionTrue {
			problem = "not available: " + cmp.Or(available.Message, "the API server has not checked it yet")
		}
	case "apps/DaemonSet":
		return Judge(r, asUpdated(o))
	case "apps/StatefulSet": // with the strategy OnDelete, kstatus does not look at the pods
		want, _, _ := unstructured.NestedInt64(o.Object, "spec", "replicas")
		if ready, _, _ := unstructured.NestedInt64(o.Object, "status", "readyReplicas"); ready < want {
			problem = fmt.Sprintf("Ready: %d/%d", ready, want)
		}
	}
	if problem == "" {
		return v
	}
	return v.Worse(Verdict{wire.StateProgressing, fmt.Sprintf("%s: %s", r, problem)})
}

// asUpdated lets the pods of a DaemonSet with the strategy OnDelete count as updated. Nothing replaces them, so kstatus
// would wait for ever.
func asUpdated(set *unstructured.Unstructured) *unstructured.Unstructured {
	strategy, _, _ := unstructured.NestedString(set.Object, "spec", "updateStrategy", "type")
	desired, found, _ := unstructured.NestedInt64(set.Object, "status", "desiredNumberScheduled")
	if strategy != "OnDelete" || !found {
		return set
	}
	set = set.DeepCopy()
	_ = unstructured.SetNestedField(set.Object, desired, "status", "updatedNumberScheduled") // the status was just read
	return set
}

// conditionOf returns a status condition, or the zero value.
func conditionOf(o *unstructured.Unstructured, name string) status.BasicCondition {
	if with, err := status.GetObjectWithConditions(o.Object); err == nil {
		for _, c := range with.Status.Conditions {
			if c.Type == name {
				return c
			}
		}
	}
	return status.BasicCondition{}
}

func hasAddress(o *unstructured.Unstructured) bool {
	addresses, _, _ := unstructured.NestedSlice(o.Object, "status", "loadBalancer", "ingress")
	return len(addresses) > 0
}

func loadBalancerProblem(service *unstructured.Unstructured) string {
	if kind, _, _ := unstructured.NestedString(service.Object, "spec", "type"); kind != string(corev1.ServiceTypeLoadBalancer) || hasAddress(service) {
		return ""
	}
	if message := conditionOf(service, conditionAddresses).Message; message != "" {
		return "no address: " + message
	}
	if class, _, _ := unstructured.NestedString(service.Object, "spec", "loadBalancerClass"); class != "" {
		return fmt.Sprintf("no address from a load balancer of class %s; install one, or remove loadBalancerClass to use the built-in one", class)
	}
	return "no load balancer has assigned an address yet; if servicelb is disabled at this site, install another or use type NodePort"
}

func ingressProblem(ctx context.Context, c *cluster.Cluster, ingress *unstructured.Unstructured) string {
	if hasAddress(ingress) {
		return ""
	}
	if why := c.LastEvent(ctx, ingress, annotation.ReasonNotServed); why != "" {
		return "not served: " + why
	}
	var classes networkingv1.IngressClassList
	if err := c.Site().Client.List(ctx, &classes); err != nil {
		return "no address"
	}
	var names []string
	for _, class := range classes.Items {
		names = append(names, class.Name)
	}
	class, _, _ := unstructured.NestedString(ingress.Object, "spec", "ingressClassName")
	class = cmp.Or(class, ingress.GetAnnotations()[annotation.LegacyClass])
	switch {
	case len(names) == 0:
		return "no address, because this site has no IngressClass; remove ingress and traefik from the servers' --disable, or add a controller as an app"
	case slices.Contains(names, annotation.Class) && (class == annotation.Class || (annotation.Adoptable(class) && len(names) == 1)):
		return "no address yet; if that lasts, `atoll status` on the nodes says why"
	case !slices.Contains(names, class):
		return "no address; set ingressClassName to a class of this site: " + strings.Join(names, ", ")
	}
	return fmt.Sprintf("no address from the controller of class %s; check that controller, or set %s: \"off\" if it publishes none", class, annotationHealth)
}

func judgePod(ctx context.Context, c *cluster.Cluster, r cluster.Ref, o *unstructured.Unstructured, v Verdict) Verdict {
	var pod corev1.Pod
	if runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &pod) != nil {
		return v
	}
	if pod.Status.Phase == corev1.PodFailed { // to kstatus a pod that has ended is current, however it ended
		return Verdict{wire.StateDegraded, fmt.Sprintf("%s has failed: %s; delete the pod to run it again", r, FailureOf(&pod))}
	}
	if v.State != wire.StateHealthy {
		if cause := cmp.Or(TroubleOf(&pod), unreadyCause(ctx, c, &pod)); cause != "" {
			v.Text = fmt.Sprintf("%s: %s", r, cause)
		}
	}
	return v
}

func judgeClaim(ctx context.Context, c *cluster.Cluster, r cluster.Ref, claim *unstructured.Unstructured, v Verdict) Verdict {
	if phase, _, _ := unstructured.NestedString(claim.Object, "status", "phase"); phase != string(corev1.ClaimPending) {
		return v.Worse(judgeResize(r, cluster.AsClaim(claim)))
	}
	name, _, _ := unstructured.NestedString(claim.Object, "spec", "storageClassName")
	volume, _, _ := unstructured.NestedString(claim.Object, "spec", "volumeName")
	if name != "" && volume == "" {
		var class storagev1.StorageClass
		err := c.Site().Client.Get(ctx, client.ObjectKey{Name: name}, &class)
		if apierrors.IsNotFound(err) {
			v.Text = fmt.Sprintf("%s: this site has no StorageClass %s; leave storageClassName out to use the default class", r, name)
			return v
		}
		if err == nil && class.VolumeBindingMode != nil && *class.VolumeBindingMode == storagev1.VolumeBindingWaitForFirstConsumer {
			if pods, err := c.PodsUsing(ctx, claim); err == nil && len(pods) == 0 {
				return Verdict{State: wire.StateHealthy}
			}
		}
	}
	if message := c.LastEvent(ctx, claim, "ProvisioningFailed", "FailedBinding"); message != "" {
		v.Text = fmt.Sprintf("%s has no volume: %s", r, message)
	}
	return v
}

// volumeSnapshotProblem keeps an app that depends on a snapshot, such as a migration, waiting until the snapshot is
// taken. The kind has no conditions, so kstatus calls every snapshot current.
func volumeSnapshotProblem(o *unstructured.Unstructured) string {
	if ready, _, _ := unstructured.NestedBool(o.Object, "status", "readyToUse"); ready {
		return ""
	}
	cause, _, _ := unstructured.NestedString(o.Object, "status", "error", "message")
	return "not ready: " + cmp.Or(cause, "the content is being copied")
}

// ScaledToZero judges the workloads that have no replicas although their manifests ask for some. To kstatus they are
// current. What cannot be read is left to OfObject to report.
func ScaledToZero(ctx context.Context, c *cluster.Cluster, refs []cluster.Ref, manifests map[cluster.Ref]*unstructured.Unstructured) (all []Verdict) {
	for _, r := range refs {
		wanted := manifests[r.Same()]
		if kind := r.GroupKind(); wanted == nil || (kind != "apps/Deployment" && kind != "apps/StatefulSet") {
			continue
		}
		live, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		if err != nil || live == nil || cluster.Marked(unjudged, live) {
			continue
		}
		have, _, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
		want, asked := takeover.Replicas(wanted, live)
		if have > 0 || !asked || want == 0 {
			continue
		}
		if scalers, err := c.Autoscalers(ctx, r, have); len(scalers) > 0 || err != nil {
			continue
		}
		text := fmt.Sprintf("%s is scaled to 0, and its manifest asks for %d", r, want)
		if cluster.Marked(cluster.LeftAlone, wanted, live) {
			text += fmt.Sprintf("; remove %s: ignore to start it", cluster.AnnotationDrift)
		}
		all = append(all, Verdict{wire.StateProgressing, text})
	}
	return all
}

// isOrder reports whether the site's leader carries an object out step by step, in the site's windows.
func isOrder(r cluster.Ref) bool {
	return r.GroupKind() == "atoll.dev/ClusterVersion" || r.GroupKind() == "atoll.dev/VolumeMigration"
}

// reasonPostponed is on the conditions of an order while UpgradeGate is closed.
const reasonPostponed = "Postponed"

// Postponed reports whether one of the objects is a ClusterVersion or a VolumeMigration that waits for UpgradeGate.
func Postponed(ctx context.Context, c *cluster.Cluster, objects []cluster.Ref) bool {
	i := slices.IndexFunc(objects, isOrder)
	if i < 0 {
		return false
	}
	live, err := c.Get(ctx, objects[i].GVK(), "", objects[i].Name)
	if err != nil || live == nil || !isObserved(live) {
		return false
	}
	o, err := status.GetObjectWithConditions(live.Object)
	return err == nil && slices.ContainsFunc(o.Status.Conditions, func(c status.BasicCondition) bool { return c.Reason == reasonPostponed })
}
