package siteobjects

import (
	"fmt"
	"slices"
	"strings"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/internal/prose"
)

// The values of dashboard.Object.State.
const (
	stateReady       = "ready"
	stateProgressing = "progressing"
	stateFailed      = "failed"
	stateTerminating = "terminating"
	stateMissing     = "missing"
	stateUnread      = "unread"
)

// stateOf judges an object by kstatus, on which the agent's health check also builds.
func stateOf(o *unstructured.Unstructured) (state, detail string) {
	if o.GetDeletionTimestamp() != nil {
		return stateTerminating, strings.Join(o.GetFinalizers(), ", ")
	}
	if metadataOnly(o.GroupVersionKind()) || o.GroupVersionKind().GroupKind() == pods.GroupKind() { // see podState
		return stateReady, ""
	}
	computed, err := status.Compute(o)
	completed, _, _ := unstructured.NestedString(o.Object, "status", "completionTime")
	switch {
	case err != nil:
		return stateUnread, err.Error()
	case computed.Status == status.FailedStatus:
		return stateFailed, computed.Message
	case computed.Status != status.CurrentStatus, o.GroupVersionKind() == jobs && completed == "":
		return stateProgressing, computed.Message
	case lacksAddress(o):
		return stateProgressing, "no address yet"
	case strings.HasPrefix(computed.Message, "Resource is "), o.GroupVersionKind() == services: // repeats the state
		return stateReady, ""
	}
	return stateReady, computed.Message
}

func lacksAddress(o *unstructured.Unstructured) bool {
	kind := o.GroupVersionKind()
	serviceType, _, _ := unstructured.NestedString(o.Object, "spec", "type")
	addresses, _, _ := unstructured.NestedSlice(o.Object, "status", "loadBalancer", "ingress")
	return len(addresses) == 0 && (kind == ingresses || (kind == services && serviceType == "LoadBalancer"))
}

// podState replaces kstatus, which calls a failed pod current, does not say why a container waits, and panics at a
// malformed status.
func podState(pod *corev1.Pod) (state, detail string) {
	st := &pod.Status
	restarts := 0
	for _, c := range slices.Concat(st.InitContainerStatuses, st.ContainerStatuses) {
		restarts += int(c.RestartCount)
		if w := c.State.Waiting; w != nil && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" {
			return stateFailed, strings.TrimSuffix(w.Reason+": "+w.Message, ": ")
		}
		if t := c.State.Terminated; t != nil && t.ExitCode != 0 && st.Phase != corev1.PodSucceeded {
			return stateFailed, fmt.Sprintf("%s: container %s exited with code %d", t.Reason, c.Name, t.ExitCode)
		}
	}
	switch st.Phase {
	case corev1.PodSucceeded:
		return stateReady, "Completed"
	case corev1.PodFailed:
		return stateFailed, st.Message
	}
	state, detail = stateProgressing, string(st.Phase)
	if pod.Spec.NodeName != "" {
		detail += " on " + pod.Spec.NodeName
	}
	if restarts > 0 {
		detail += ", " + prose.Count(restarts, "restart")
	}
	for _, c := range st.Conditions {
		switch {
		case c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue:
			state = stateReady
		case c.Message != "" && (c.Type == corev1.PodReady || c.Type == corev1.PodScheduled):
			detail += ": " + c.Message
		}
	}
	return state, detail
}
