package nodetelemetry

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	coreinformers "k8s.io/client-go/informers/core/v1"

	"github.com/atollhq/atoll/pkg/telemetry/collect"
	"github.com/atollhq/atoll/pkg/trade/podowner"
)

// Pods returns a collect.Config.Pods. Call Pods before the shared informers start.
func Pods(pods coreinformers.PodInformer, nodeName string) func() ([]collect.Pod, bool) {
	synced, lister := pods.Informer().HasSynced, pods.Lister()
	return func() (own []collect.Pod, known bool) {
		if !synced() {
			return nil, false
		}
		all, _ := lister.List(labels.Everything()) // listers do not fail
		for _, pod := range all {
			if pod.Spec.NodeName == nodeName {
				own = append(own, podOf(pod))
			}
		}
		return own, true
	}
}

// AnyPodShipsLogs returns a function that reports whether a pod of the site has opted in to log shipping. Without such a
// pod the hub may have no receiver for logs. A pod counts for an hour after its end, because events explain why its
// successor is missing. Call AnyPodShipsLogs before the shared informers start, and the function from one goroutine.
func AnyPodShipsLogs(pods coreinformers.PodInformer) func() bool {
	lister := pods.Lister()
	var seen time.Time
	return func() bool {
		all, _ := lister.List(labels.Everything()) // listers do not fail
		if slices.ContainsFunc(all, func(pod *corev1.Pod) bool { return pod.Annotations[collect.AnnotationLogs] == "true" }) {
			seen = time.Now()
		}
		return time.Since(seen) < time.Hour
	}
}

// scheduledJob matches the name of a CronJob's Job, which ends in the minutes since 1970.
var scheduledJob = regexp.MustCompile(`^(.+)-[23]\d{7}$`)

// workloadOf keeps each run of a CronJob from becoming new series.
func workloadOf(pod *corev1.Pod) (kind, name string) {
	kind, name = podowner.Of(pod)
	if match := scheduledJob.FindStringSubmatch(name); kind == "Job" && match != nil {
		return "CronJob", match[1]
	}
	if kind == "Node" { // a static pod
		return "Pod", pod.Name
	}
	return kind, name
}

func podOf(pod *corev1.Pod) collect.Pod {
	p := collect.Pod{
		Namespace: pod.Namespace, Name: pod.Name, Annotations: pod.Annotations,
		// The kubelet knows a static pod by another UID than the API does.
		UID:     cmp.Or(pod.Annotations[corev1.MirrorPodAnnotationKey], string(pod.UID)),
		Running: pod.Status.Phase == corev1.PodRunning && pod.DeletionTimestamp == nil,
		Ended:   pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed,
	}
	p.OwnerKind, p.Owner = workloadOf(pod)
	p.Address, _ = netip.ParseAddr(pod.Status.PodIP) // a pod without one is not scraped
	for _, c := range pod.Status.Conditions {
		p.Ready = p.Ready || (c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue)
	}
	for _, c := range pod.Status.ContainerStatuses {
		p.Restarts += int(c.RestartCount)
	}
	return p
}
