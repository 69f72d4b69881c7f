package runsite

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/runs/podstart"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/contract/operation"
)

const (
	// stuckAfter is how long a pod may wait for a node, an image or a Secret that the site lacks.
	stuckAfter = 5 * time.Minute
	// slowAfter is when a start without any error is worth a message. Such a start may take wire.PullMost, as in a release.
	slowAfter = time.Minute
	// deadAfter is how long a pod may outlast its grace period before its node counts as dead.
	deadAfter = time.Minute

	cancelled = "the run was cancelled"
)

// newAttempt returns the record of the next attempt, whose pod the term with that ticket creates.
func newAttempt(rec record, ticket string) record {
	n := rec.Progress.Attempts + 1
	return record{
		Order: rec.Order, Begun: rec.Begun, Datastore: rec.Datastore, Progress: runapi.Progress{State: runapi.Running, Attempts: n},
		Pod: runapi.PodName(rec.Order.Name, rec.Order.ID, n), Creator: ticket,
	}
}

func newPod(rec record, now time.Time) *corev1.Pod {
	work := rec.Order.Work
	template := work.Template.DeepCopy()
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: work.Namespace, Name: rec.Pod, Labels: template.Labels, Annotations: template.Annotations},
		Spec:       template.Spec,
	}
	metav1.SetMetaDataLabel(&pod.ObjectMeta, operation.RunLabel, rec.Order.Name)
	if work.DeadlineSeconds > 0 {
		left := max(1, work.DeadlineSeconds-int64(now.Sub(rec.Begun).Seconds()))
		if own := pod.Spec.ActiveDeadlineSeconds; own == nil || *own > left {
			pod.Spec.ActiveDeadlineSeconds = &left
		}
	}
	return pod
}

func pastDeadline(rec record, now time.Time) bool {
	seconds := rec.Order.Work.DeadlineSeconds
	return seconds > 0 && now.Sub(rec.Begun) > time.Duration(seconds)*time.Second
}

func containerStatuses(pod *corev1.Pod) []corev1.ContainerStatus {
	return slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
}

func startedContainers(pod *corev1.Pod) (names []string) {
	for _, c := range containerStatuses(pod) {
		if c.State.Running != nil || c.State.Terminated != nil {
			names = append(names, c.Name)
		}
	}
	return names
}

// assess reads an attempt's progress from its pod.
func assess(pod *corev1.Pod, w wait, attempts int, now time.Time) runapi.Progress {
	p := runapi.Progress{State: runapi.Running, Node: pod.Spec.NodeName, Attempts: attempts}
	var code *int32
	var reason string
	for _, c := range containerStatuses(pod) {
		if running := c.State.Running; running != nil && p.Started.IsZero() {
			p.Started = running.StartedAt.UTC()
		}
		ended := c.State.Terminated
		if ended == nil {
			continue
		}
		p.Exits = append(p.Exits, runapi.Exit{Container: c.Name, Code: ended.ExitCode, Reason: ended.Reason})
		if p.Started.IsZero() && ended.StartedAt.Unix() > 0 { // a container that failed to start has the epoch
			p.Started = ended.StartedAt.UTC()
		}
		if ended.FinishedAt.After(p.Finished) {
			p.Finished = ended.FinishedAt.UTC()
		}
		if (code == nil || *code == 0) && !isSidecar(pod, c.Name) {
			code, reason = new(ended.ExitCode), explain(ended.Reason, ended.Message)
		}
	}
	failed := pod.Status.Phase == corev1.PodFailed
	switch {
	case pod.Status.Phase == corev1.PodSucceeded && disrupted(pod): // many programs exit with 0 on SIGTERM
		p.State, p.ExitCode, p.Message = runapi.Failed, code, "a drain or a shutdown stopped the pod, so its work may be incomplete"
	case pod.Status.Phase == corev1.PodSucceeded:
		p.State, p.ExitCode = runapi.Succeeded, code
	case failed && code != nil && *code != 0:
		p.State, p.ExitCode, p.Message = runapi.Failed, code, cmp.Or(explain(pod.Status.Reason, pod.Status.Message), reason)
	case failed && pod.Status.Reason != "": // the kubelet has refused or stopped the pod
		p.State, p.Message = runapi.Failed, explain(pod.Status.Reason, pod.Status.Message)
	case failed, pod.DeletionTimestamp != nil && now.Sub(pod.DeletionTimestamp.Time) > deadAfter:
		p.State, p.Message = runapi.Lost, "the pod's node stopped answering"
	case pod.DeletionTimestamp != nil:
		p.Message, p.Finished = "the pod is being deleted", time.Time{}
	default:
		p.Message, p.Finished = w.why, time.Time{}
	}
	return p
}

func disrupted(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.DisruptionTarget && c.Status == corev1.ConditionTrue
	})
}

// isSidecar reports whether a container is stopped by a signal when the work is done, so that its exit code is no result.
func isSidecar(pod *corev1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.InitContainers, func(c corev1.Container) bool {
		return c.Name == name && c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
	})
}

func explain(reason, message string) string {
	if reason == "Error" { // which says no more than the exit code
		reason = ""
	}
	return runapi.Line(strings.Trim(reason+": "+message, ": "))
}

// wait is why a pod has not started, and how long after its creation that is tolerated. It is zero for a pod that is on
// its way.
type wait struct {
	why   string
	limit time.Duration
}

func waitOf(pod *corev1.Pod, events []corev1.Event, now time.Time) wait {
	switch why := cmp.Or(fault.MissingDevice(pod), obstacle(pod), podstart.Failure(events)); {
	case why != "":
		return wait{runapi.Line(why), stuckAfter}
	case len(startedContainers(pod)) > 0 || now.Sub(pod.CreationTimestamp.Time) < slowAfter:
		return wait{}
	case pod.Spec.NodeName == "":
		return wait{"the scheduler " + pod.Spec.SchedulerName + " has not placed the pod", stuckAfter}
	case len(containerStatuses(pod)) == 0:
		return wait{"node " + pod.Spec.NodeName + " has not taken the pod", stuckAfter}
	}
	return wait{"node " + pod.Spec.NodeName + " is still mounting volumes or pulling images", wire.PullMost}
}

// obstacle returns the cause that a pod's own status gives, or "".
func obstacle(pod *corev1.Pod) string {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse {
			return explain(c.Reason, c.Message)
		}
	}
	for _, c := range containerStatuses(pod) {
		if w := c.State.Waiting; w != nil && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" {
			return explain(w.Reason, w.Message)
		}
	}
	return ""
}

// whyStop returns the result for a pod that has not ended and has to be deleted, or nil.
func whyStop(pod *corev1.Pod, w wait, rec record, cancel bool, now time.Time) *stop {
	expires := rec.Order.Expires
	switch why := w.why; {
	case cancel:
		return &stop{runapi.Cancelled, cancelled}
	case why != "" && pod.Status.Phase == corev1.PodPending && now.Sub(pod.CreationTimestamp.Time) > w.limit:
		return &stop{runapi.Failed, "the pod did not start: " + why}
	case len(startedContainers(pod)) > 0: // the kubelet enforces the deadline
		return nil
	case pastDeadline(rec, now):
		return &stop{runapi.Failed, strings.TrimSuffix("the pod did not start within activeDeadlineSeconds: "+why, ": ")}
	case rec.Progress.Attempts == 1 && !expires.IsZero() && now.After(expires):
		return &stop{runapi.Failed, strings.TrimSuffix("the pod did not start before the run expired: "+why, ": ")}
	}
	return nil
}
