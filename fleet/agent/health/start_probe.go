package health

import (
	"context"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// To Kubernetes, a mistyped probe looks like a database that recovers: both run, and are not ready. The site tells them
// apart by what the release has changed, and by whether the pod listens.

// notYet matches the kubelet's event about a probe that has reached a server which is busy or says so.
var notYet = regexp.MustCompile(`statuscode: 5\d\d|deadline exceeded|timed out|i/o timeout`)

// wrongProbe returns the probe of a WrongProbe, or nil. A startup probe with a command is exempt: that is how a
// database which listens during its recovery asks for time.
func wrongProbe(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured, p *corev1.Pod) *corev1.Probe {
	for _, status := range p.Status.ContainerStatuses {
		named := func(c corev1.Container) bool { return c.Name == status.Name }
		i := slices.IndexFunc(p.Spec.Containers, named)
		if i < 0 || status.Ready || status.State.Running == nil {
			continue
		}
		container := &p.Spec.Containers[i]
		probe := awaitedProbe(container, &status)
		if probe == nil || (probe == container.StartupProbe && probe.Exec != nil) ||
			time.Since(status.State.Running.StartedAt.Time) < time.Duration(probe.InitialDelaySeconds)*time.Second {
			continue
		}
		before := earlierTemplate(ctx, c, workload).Containers
		j := slices.IndexFunc(before, named)
		if j >= 0 && !hasProbe(&before[j], probe) && !notYet.MatchString(c.LastEvent(ctx, p, "Unhealthy")) && listens(ctx, c, p) {
			return probe
		}
	}
	return nil
}

// awaitedProbe returns the probe that a running container has to pass next, or nil.
func awaitedProbe(c *corev1.Container, status *corev1.ContainerStatus) *corev1.Probe {
	if c.StartupProbe != nil && (status.Started == nil || !*status.Started) {
		return c.StartupProbe
	}
	return c.ReadinessProbe
}

// hasProbe ignores times and thresholds.
func hasProbe(c *corev1.Container, like *corev1.Probe) bool {
	return slices.ContainsFunc([]*corev1.Probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe}, func(p *corev1.Probe) bool {
		return p != nil && equality.Semantic.DeepEqual(p.ProbeHandler, like.ProbeHandler)
	})
}

// timeToPass is how long a correct probe may take once the pod listens.
func timeToPass(p *corev1.Probe) time.Duration {
	return max(time.Duration(p.PeriodSeconds*p.SuccessThreshold+p.TimeoutSeconds+2)*time.Second, kubeletRetry)
}

func templateOf(workload wire.Manifest) (spec corev1.PodSpec) {
	content, _, _ := unstructured.NestedMap(workload, "spec", "template", "spec")
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(content, &spec) // the API server has accepted it
	return spec
}

// earlierTemplate returns the pods of a workload's last revision but one. It is empty if that is not known.
func earlierTemplate(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured) corev1.PodSpec {
	history := map[int64]corev1.PodSpec{}
	var sets appsv1.ReplicaSetList
	var revisions appsv1.ControllerRevisionList
	var list client.ObjectList = &revisions
	if workload.GetKind() == "Deployment" {
		list = &sets
	}
	if c.Client.List(ctx, list, client.InNamespace(workload.GetNamespace())) != nil {
		return corev1.PodSpec{}
	}
	for _, set := range sets.Items {
		if n, err := strconv.ParseInt(set.Annotations[deploymentRevision], 10, 64); err == nil && metav1.IsControlledBy(&set, workload) {
			history[n] = set.Spec.Template.Spec
		}
	}
	for _, revision := range revisions.Items {
		var patch struct{ Spec appsv1.DaemonSetSpec } // a StatefulSet's has the same form
		if metav1.IsControlledBy(&revision, workload) && json.Unmarshal(revision.Data.Raw, &patch) == nil {
			history[revision.Revision] = patch.Spec.Template.Spec
		}
	}
	numbers := slices.Sorted(maps.Keys(history))
	if len(numbers) < 2 {
		return corev1.PodSpec{}
	}
	return history[numbers[len(numbers)-2]]
}

// listens reports whether a pod is behind a Service, and accepts connections on all TCP ports of its Services.
func listens(ctx context.Context, c *cluster.Cluster, p *corev1.Pod) bool {
	var list discoveryv1.EndpointSliceList
	if c.Client.List(ctx, &list, client.InNamespace(p.Namespace)) != nil {
		return false
	}
	var ports []int32
	for _, s := range list.Items {
		if !slices.ContainsFunc(s.Endpoints, func(e discoveryv1.Endpoint) bool { return e.TargetRef != nil && e.TargetRef.UID == p.UID }) {
			continue
		}
		for _, port := range s.Ports {
			if port.Port != nil && ptr.Deref(port.Protocol, corev1.ProtocolTCP) == corev1.ProtocolTCP && !slices.Contains(ports, *port.Port) {
				ports = append(ports, *port.Port)
			}
		}
	}
	refuses := func(port int32) bool { return !podPort{c.Config, p.Namespace, p.Name, port}.accepts(ctx) }
	return len(ports) > 0 && !slices.ContainsFunc(ports, refuses)
}
