package health

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/internal/contract/fault"
)

// PodTrouble says why the pods of a workload do not run; nothing when they do not say. The newest pod that has trouble counts: those of the release
// before may still be there. pulls tells that one waits for its image.
func PodTrouble(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured) (text string, pulls bool) {
	pods, ok := selectedPods(ctx, c, workload)
	if !ok {
		return "", false
	}
	slices.SortFunc(pods.Items, func(a, b corev1.Pod) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	var image string
	for i := range pods.Items {
		if trouble := TroubleOf(&pods.Items[i]); text == "" && trouble != "" {
			text = cmp.Or(livenessCause(ctx, c, &pods.Items[i]), trouble)
		}
		image = cmp.Or(image, PullOf(&pods.Items[i]))
	}
	switch {
	case text != "":
		return text, image != ""
	case image != "":
		return fmt.Sprintf("a container is starting, or image %s is being pulled", image), true
	}
	for i := range pods.Items {
		if cause := unreadyCause(ctx, c, &pods.Items[i]); cause != "" {
			return cause, false
		}
	}
	if message := refusalOf(ctx, c, workload, len(pods.Items)); message != "" {
		return "its pods cannot be made: " + message, false
	}
	return "", false
}

// refusalOf says why the API refuses the pods of a workload that has so many, or returns "".
func refusalOf(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured, pods int) string {
	if failure := conditionOf(workload, string(appsv1.DeploymentReplicaFailure)); failure.Status == corev1.ConditionTrue {
		return cmp.Or(failure.Message, failure.Type)
	}
	if pods == 0 { // the other workloads have no condition for this
		return c.LastEvent(ctx, workload, "FailedCreate")
	}
	return ""
}

// selectedPods lists the pods of a workload. ok is false if they cannot be listed.
func selectedPods(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured) (pods corev1.PodList, ok bool) {
	var spec struct {
		Selector *metav1.LabelSelector `json:"selector"`
	}
	content, _, _ := unstructured.NestedMap(workload.Object, "spec")
	if runtime.DefaultUnstructuredConverter.FromUnstructured(content, &spec) != nil || spec.Selector == nil {
		return pods, false
	}
	selector, err := metav1.LabelSelectorAsSelector(spec.Selector)
	if err != nil {
		return pods, false
	}
	err = c.Client.List(ctx, &pods, client.InNamespace(workload.GetNamespace()), client.MatchingLabelsSelector{Selector: selector})
	return pods, err == nil
}

// PullOf names the image for which a pod waits; nothing when it waits for something else, or the pull has failed. What the kubelet says is that the
// pod has its volumes and its network, and a container is still to be made.
func PullOf(p *corev1.Pod) string {
	ready := func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReadyToStartContainers && c.Status == corev1.ConditionTrue
	}
	if p.DeletionTimestamp != nil || !slices.ContainsFunc(p.Status.Conditions, ready) {
		return ""
	}
	goesOn := map[string]bool{} // init containers that others do not wait for the end of
	for _, c := range p.Spec.InitContainers {
		goesOn[c.Name] = c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
	}
	for i, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil {
			if w.Reason == "ContainerCreating" || w.Reason == "PodInitializing" {
				return c.Image
			}
			return ""
		}
		if i < len(p.Status.InitContainerStatuses) && c.State.Running != nil && !goesOn[c.Name] {
			return ""
		}
	}
	return ""
}

// imageFailures are the reasons with which a container waits for an image that the node cannot get.
var imageFailures = []string{
	"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError", "RegistryUnavailable", "SignatureValidationFailed",
}

// TroubleOf says why a pod does not run, in words that stay the same from one try of the kubelet to the next; nothing when it runs or may soon.
func TroubleOf(p *corev1.Pod) string {
	if p.DeletionTimestamp != nil {
		return ""
	}
	if missing := fault.MissingDevice(p); missing != "" {
		return missing
	}
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		ended := c.State.Terminated
		if w := c.State.Waiting; w != nil {
			if slices.Contains(imageFailures, w.Reason) {
				return fmt.Sprintf("image %s cannot be pulled: %s", c.Image, cmp.Or(pullCause(w.Message), w.Reason))
			}
			switch w.Reason {
			case "CreateContainerConfigError", "CreateContainerError", "RunContainerError":
				return fmt.Sprintf("container %s cannot be started: %s", c.Name, cmp.Or(w.Message, w.Reason))
			case "CrashLoopBackOff":
				ended = c.LastTerminationState.Terminated
			}
		}
		// What the program has said stays here: it may hold secrets.
		if ended != nil && (ended.ExitCode != 0 || c.State.Waiting != nil) {
			return describeCrash(c.Name, ended)
		}
	}
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable {
			return "no node takes its pods: " + c.Message
		}
	}
	return ""
}

// wrapping is what kubelet and containerd put around the cause of a failed pull.
var wrapping = regexp.MustCompile(`^(?:Back-off pulling image "[^"]*"(?:: |$)|ErrImagePull: |rpc error: code = \w+ desc = |failed to pull (?:and unpack )?image "[^"]*": |` +
	`failed to resolve (?:image|reference)(?: "[^"]*")?: |failed to do request: \w+ "[^"]*": |\S+/\S+: )+`)

// ends is a connection with its ports, which are others at each try.
var ends = regexp.MustCompile(`(?:read|write) (?:tcp|udp) \S+->\S+: `)

func pullCause(message string) string {
	return ends.ReplaceAllString(wrapping.ReplaceAllString(message, ""), "")
}

// Readiness reports whether a pod is ready, and since when that has been so.
func Readiness(p *corev1.Pod) (ready bool, since time.Time) {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue, c.LastTransitionTime.Time
		}
	}
	return false, p.CreationTimestamp.Time
}
