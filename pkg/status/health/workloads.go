package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade/podowner"
)

const (
	// unreadyGrace is how long a pod that shows no error may be unready before its workload counts as down.
	unreadyGrace = time.Minute
	// maxDown and maxCauseBytes keep a report readable, and within what status.Ask accepts.
	maxDown       = 20
	maxCauseBytes = 1000
)

// DownWorkloads lists workloads without a ready pod: of the whole site on a server, of this node on an agent.
// It returns nothing when the API does not answer, which Problems reports.
func (c Cluster) DownWorkloads(ctx context.Context) []status.Workload {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	client := c.Controller
	options := metav1.ListOptions{ResourceVersion: "0"}
	nodeOnly := client == nil
	if nodeOnly {
		client, options.FieldSelector = c.Kubelet, fields.OneTermEqualSelector("spec.nodeName", c.NodeName).String()
	}
	if client == nil {
		return nil
	}
	pods, err := client.CoreV1().Pods("").List(ctx, options)
	if err != nil {
		return nil
	}
	c.correct(pods.Items)
	return workloadsDown(pods.Items, nodeOnly, time.Now())
}

// workloadsDown groups pods by owner, and returns the owners that have no ready pod and at least one that is stuck.
func workloadsDown(pods []corev1.Pod, nodeOnly bool, now time.Time) []status.Workload {
	byOwner := map[status.Workload][]*corev1.Pod{}
	for i := range pods {
		pod := &pods[i]
		w := ownerOf(pod)
		finished := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if !finished && pod.DeletionTimestamp == nil && w.Kind != "Job" { // a Job serves nobody, so it is never down
			byOwner[w] = append(byOwner[w], pod)
		}
	}
	owners := slices.SortedFunc(maps.Keys(byOwner), func(a, b status.Workload) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
	var down []status.Workload
	for _, w := range owners {
		owned := byOwner[w]
		if slices.ContainsFunc(owned, podReady) {
			continue
		}
		// The newest pod first: older ones may belong to the previous version.
		slices.SortFunc(owned, func(a, b *corev1.Pod) int {
			return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
		})
		for _, pod := range owned {
			if cause := whyStuck(pod, now); cause != "" {
				w.Pod, w.Cause, w.NodeOnly = pod.Name, strings.ToValidUTF8(cause[:min(len(cause), maxCauseBytes)], ""), nodeOnly
				down = append(down, w)
				break
			}
		}
	}
	return down[:min(len(down), maxDown)]
}

func ownerOf(pod *corev1.Pod) status.Workload {
	kind, name := podowner.Of(pod)
	return status.Workload{Kind: kind, Namespace: pod.Namespace, Name: name}
}

// KnownFault returns why an unready pod does not become ready, if the kubelet or the scheduler has said so. Unlike a
// workload's cause, the text does not change with time.
func KnownFault(pod *corev1.Pod) string { return whyStuck(pod, time.Time{}) }

// whyStuck returns why an unready pod does not become ready, or "" while it may still be starting.
func whyStuck(pod *corev1.Pod, now time.Time) string {
	if missing := fault.MissingDevice(pod); missing != "" {
		return missing
	}
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		waiting, ended := c.State.Waiting, c.State.Terminated
		if waiting != nil && waiting.Reason == "CrashLoopBackOff" {
			ended = c.LastTerminationState.Terminated
		}
		switch {
		case ended != nil && (waiting != nil || (ended.ExitCode != 0 && c.RestartCount > 1)):
			return fmt.Sprintf("container %s keeps exiting (%s, exit code %d)", c.Name, cmp.Or(ended.Reason, "Error"), ended.ExitCode)
		case waiting == nil || slices.Contains([]string{"", "ContainerCreating", "PodInitializing"}, waiting.Reason):
		case strings.Contains(waiting.Reason, "Image"):
			return fmt.Sprintf("image %s cannot be pulled (%s)", c.Image, waiting.Reason)
		default:
			return fmt.Sprintf("container %s cannot start: %s", c.Name, cmp.Or(waiting.Message, waiting.Reason))
		}
	}
	since := pod.CreationTimestamp.Time
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable {
			return c.Message
		}
		if c.Type == corev1.PodReady && c.LastTransitionTime.After(since) {
			since = c.LastTransitionTime.Time
		}
	}
	if unready := now.Sub(since); unready > unreadyGrace {
		return fmt.Sprintf("not ready for %s", unready.Round(time.Second))
	}
	return ""
}
