package health

import (
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/runs/podstart"
)

// Obstacle is what keeps the pods of an object from becoming ready.
type Obstacle int

// The obstacles, the clearest last.
const (
	// NoObstacle includes a container that runs and is not ready, as a database that recovers.
	NoObstacle Obstacle = iota
	// Faltering containers have exited once or twice, which Kubernetes answers with an immediate restart.
	Faltering
	Exiting
	LacksConfig // a Secret, a ConfigMap or one of their keys
	Unschedulable
	Refused // by the API, as for a quota
	// WrongProbe is a probe that the release has changed, and that fails although the pod accepts connections.
	WrongProbe
	Unstartable // for its image, its command or its sandbox
)

// MayClear reports whether the obstacle may go away when something else has started, as a database or a hook.
func (o Obstacle) MayClear() bool { return o >= Exiting && o <= Unschedulable }

// Start is how far an object has come that is not healthy yet. Pods that are being replaced do not count.
type Start struct {
	Object cluster.Ref
	// Data is set for what others commonly wait for: a workload with a claim, a Job, a custom resource or a claim.
	Data bool
	// Interrupts is set if the object may be out of service because of its update, or be migrating data.
	Interrupts bool
	Obstacle   Obstacle
	// Pod has the obstacle; it may be nil.
	Pod *corev1.Pod
	// Since is when the last failed run began if the pods are Exiting. For other obstacles, the caller notes here when
	// it first saw them.
	Since time.Time
	// Retry is the time within which Kubernetes tries again.
	Retry time.Duration
}

// kubeletRetry is the kubelet's first backoff of 10 s, with a margin.
const kubeletRetry = 12 * time.Second

// StartOf looks at an object that is not healthy. What cannot be read has no obstacle.
func StartOf(ctx context.Context, c *cluster.Cluster, r cluster.Ref) Start {
	live, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
	if err != nil {
		live = nil
	}
	s := Start{Object: r, Interrupts: interrupts(r, live), Retry: kubeletRetry}
	s.Data = (!r.Rolls() && s.Interrupts) || r.GroupKind() == "/PersistentVolumeClaim"
	if live == nil || (!r.HasPods() && r.GroupKind() != "/Pod") {
		return s
	}
	s.Data = s.Data || hasClaim(live)
	pods := podsOf(ctx, c, live)
	leaving := slices.ContainsFunc(pods, func(p corev1.Pod) bool { return p.DeletionTimestamp != nil })
	unready := slices.DeleteFunc(slices.Clone(pods), func(p corev1.Pod) bool {
		ready, _ := Readiness(&p)
		return ready || p.DeletionTimestamp != nil || (r.Rolls() && !isObserved(live)) || !isUpToDate(ctx, c, live, &p)
	})
	if len(unready) == 0 && refusalOf(ctx, c, live, len(pods)) != "" {
		s.Obstacle = Refused
	}
	earlierRuns := 0
	if cluster.IsJob(live) && len(unready) > 0 { // a Job's attempts are pods, and the newest counts
		earlierRuns = len(unready) - 1
		unready = []corev1.Pod{slices.MaxFunc(unready, func(a, b corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })}
	}
	for i := range unready {
		found := s
		found.Pod, found.Retry = &unready[i], kubeletRetry
		found.Obstacle, found.Since = obstacleOf(found.Pod, r.Rolls(), earlierRuns, time.Now())
		switch {
		case found.Obstacle == Unschedulable && leaving: // the pod that leaves may hold the room
			continue
		case found.Obstacle != NoObstacle:
		case podstart.SettingUp(found.Pod):
			found.Obstacle = setupObstacle(ctx, c, found.Pod)
		case r.Rolls():
			if probe := wrongProbe(ctx, c, live, found.Pod); probe != nil {
				found.Obstacle, found.Retry = WrongProbe, timeToPass(probe)
			}
		}
		if found.Obstacle > s.Obstacle {
			s = found
		}
	}
	return s
}

func hasClaim(workload *unstructured.Unstructured) bool {
	templates, _, _ := unstructured.NestedSlice(workload.Object, "spec", "volumeClaimTemplates")
	return len(templates) > 0 || slices.ContainsFunc(templateOf(workload.Object).Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil || v.HostPath != nil
	})
}

// obstacleOf reads a pod's status. The containers of a service must not end at all. began is Start.Since.
func obstacleOf(p *corev1.Pod, service bool, earlierRuns int, now time.Time) (worst Obstacle, began time.Time) {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable && p.Status.NominatedNodeName == "" {
			return Unschedulable, began
		}
	}
	for i, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		mayEnd := !service || i < len(p.Status.InitContainerStatuses)
		if found, at := containerObstacle(&c, mayEnd, earlierRuns, now); found > worst {
			worst, began = found, at
		}
	}
	return worst, began
}

func containerObstacle(c *corev1.ContainerStatus, mayEnd bool, earlierRuns int, now time.Time) (Obstacle, time.Time) {
	const moment = 10 * time.Second
	if w := c.State.Waiting; w != nil {
		switch {
		case w.Reason == "CreateContainerConfigError":
			return LacksConfig, time.Time{}
		case slices.Contains(imageFailures, w.Reason), w.Reason == "CreateContainerError", w.Reason == "RunContainerError":
			return Unstartable, time.Time{}
		}
	}
	last, exits := c.State.Terminated, earlierRuns+int(c.RestartCount)+1
	if last == nil {
		last = c.LastTerminationState.Terminated
	}
	if last == nil || (mayEnd && last.ExitCode == 0) || strings.HasSuffix(last.Reason, "Unknown") { // as after a power cut
		return NoObstacle, time.Time{}
	}
	lasted := last.FinishedAt.Sub(last.StartedAt.Time)
	switch running := c.State.Running; {
	case running == nil && last.Reason == "StartError":
		return Unstartable, time.Time{}
	case running != nil && (last.Reason == "StartError" || now.Sub(running.StartedAt.Time) > lasted+moment): // it has come further
		return NoObstacle, time.Time{}
	case running != nil:
		exits--
	}
	// Either way, the container has failed for over ten seconds.
	if exits >= 3 || (exits == 2 && lasted > moment/2) {
		return Exiting, last.StartedAt.Time
	}
	return Faltering, time.Time{}
}

// BacksOff reports whether the kubelet pauses before it restarts a container of the pod, and has done so several times.
func BacksOff(p *corev1.Pod) bool {
	return slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), func(c corev1.ContainerStatus) bool {
		ended := c.State.Terminated
		return c.RestartCount >= 3 && (c.State.Waiting != nil || (ended != nil && ended.ExitCode != 0))
	})
}

// setupObstacle is for a pod without containers. A volume that is slow to attach is no obstacle.
func setupObstacle(ctx context.Context, c *cluster.Cluster, p *corev1.Pod) Obstacle {
	if slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return lacksSource(ctx, c, p.Namespace, &v) }) {
		return LacksConfig
	}
	if c.LastEvent(ctx, p, "FailedCreatePodSandBox") != "" {
		return Unstartable
	}
	return NoObstacle
}

// lacksSource reports whether a volume needs a Secret, a ConfigMap or a key that does not exist.
func lacksSource(ctx context.Context, c *cluster.Cluster, namespace string, v *corev1.Volume) bool {
	lacks := func(kind, name string, items []corev1.KeyToPath, optional *bool) bool {
		if optional != nil && *optional {
			return false
		}
		live, err := c.Get(ctx, corev1.SchemeGroupVersion.WithKind(kind), namespace, name)
		return err == nil && (live == nil || slices.ContainsFunc(items, func(item corev1.KeyToPath) bool {
			_, text, _ := unstructured.NestedString(live.Object, "data", item.Key)
			_, binary, _ := unstructured.NestedString(live.Object, "binaryData", item.Key)
			return !text && !binary
		}))
	}
	switch {
	case v.Secret != nil:
		return lacks("Secret", v.Secret.SecretName, v.Secret.Items, v.Secret.Optional)
	case v.ConfigMap != nil:
		return lacks("ConfigMap", v.ConfigMap.Name, v.ConfigMap.Items, v.ConfigMap.Optional)
	}
	return v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, func(s corev1.VolumeProjection) bool {
		return (s.Secret != nil && lacks("Secret", s.Secret.Name, s.Secret.Items, s.Secret.Optional)) ||
			(s.ConfigMap != nil && lacks("ConfigMap", s.ConfigMap.Name, s.ConfigMap.Items, s.ConfigMap.Optional))
	})
}
