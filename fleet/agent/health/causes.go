package health

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/runs/podstart"
)

// unreadyCause says why a pod is not ready although none of its containers is down; empty if that is not known.
func unreadyCause(ctx context.Context, c *cluster.Cluster, p *corev1.Pod) string {
	if ready, _ := Readiness(p); ready || p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
		return ""
	}
	if crash := betweenCrashes(p, time.Now()); crash != "" {
		return crash
	}
	if probe := failingProbe(p); probe != "" {
		if result := probeResult.FindString(c.LastEvent(ctx, p, "Unhealthy")); result != "" {
			return probe + ": " + result
		}
		return probe
	}
	for _, status := range p.Status.InitContainerStatuses {
		if status.State.Running != nil && !status.Ready {
			return fmt.Sprintf("init container %s has not finished", status.Name)
		}
	}
	if message := SetupFailure(ctx, c, p); message != "" {
		return "its pods cannot start: " + message
	}
	return ""
}

// betweenCrashes names a container that crashed at its start and has just been restarted. Its probes fail too, but are
// not the cause.
func betweenCrashes(p *corev1.Pod, now time.Time) string {
	const moment = 10 * time.Second
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		running, last := c.State.Running, c.LastTerminationState.Terminated
		if c.Ready || running == nil || last == nil || last.ExitCode == 0 {
			continue
		}
		if now.Sub(running.StartedAt.Time) < moment && last.FinishedAt.Sub(last.StartedAt.Time).Abs() < moment {
			return describeCrash(c.Name, last)
		}
	}
	return ""
}

// missingCommand matches the part of the runtime's error that says why a command did not start.
var missingCommand = regexp.MustCompile(`exec: "[^"\s]{1,100}": .{1,200}`)

func describeCrash(container string, end *corev1.ContainerStateTerminated) string {
	text := fmt.Sprintf("container %s ends again and again: %s, exit code %d", container, cmp.Or(end.Reason, "Error"), end.ExitCode)
	if cause := missingCommand.FindString(end.Message); end.Reason == "StartError" && cause != "" {
		text += ": " + cause
	}
	return text
}

// SetupFailure says why a pod does not get its volumes, its devices or its network; empty if that is not known.
func SetupFailure(ctx context.Context, c *cluster.Cluster, p *corev1.Pod) string {
	if !podstart.SettingUp(p) {
		return ""
	}
	return podstart.Failure(c.Events(ctx, p))
}

// probeResult matches the parts of a probe's event that are safe to send to the hub. The rest may quote the output of a
// command or the body of a response, and those may hold secrets.
var probeResult = regexp.MustCompile(`statuscode: \d{3}|connection refused|context deadline exceeded|i/o timeout|timed out`)

// failingProbe names the probe that keeps a running container from being ready; empty if there is none.
func failingProbe(p *corev1.Pod) string {
	containers := slices.Concat(p.Spec.InitContainers, p.Spec.Containers)
	for _, status := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		i := slices.IndexFunc(containers, func(c corev1.Container) bool { return c.Name == status.Name })
		if i < 0 || status.Ready || status.State.Running == nil {
			continue
		}
		name, probe := "readiness", awaitedProbe(&containers[i], &status)
		if probe == containers[i].StartupProbe {
			name = "startup"
		}
		if probe != nil {
			return fmt.Sprintf("container %s does not pass its %s probe (%s)", status.Name, name, describeProbe(probe))
		}
	}
	return ""
}

// describeProbe leaves out queries and command lines, which may hold credentials.
func describeProbe(p *corev1.Probe) string {
	switch {
	case p.HTTPGet != nil:
		path, _, _ := strings.Cut(p.HTTPGet.Path, "?")
		return fmt.Sprintf("GET %s on port %s", cmp.Or(path, "/"), p.HTTPGet.Port.String())
	case p.TCPSocket != nil:
		return "TCP port " + p.TCPSocket.Port.String()
	case p.GRPC != nil:
		return fmt.Sprintf("gRPC on port %d", p.GRPC.Port)
	}
	return "a command"
}

// livenessCause names the liveness probe if that is why a container of the pod was restarted; empty otherwise.
func livenessCause(ctx context.Context, c *cluster.Cluster, p *corev1.Pod) string {
	for _, container := range p.Spec.Containers {
		if container.LivenessProbe != nil && strings.HasPrefix(c.LastEvent(ctx, p, "Killing"), "Container "+container.Name+" failed liveness probe") {
			return fmt.Sprintf("container %s does not pass its liveness probe (%s)", container.Name, describeProbe(container.LivenessProbe))
		}
	}
	return ""
}

// FailureOf says why a pod is in the phase Failed.
func FailureOf(p *corev1.Pod) string {
	if p.Status.Reason != "" {
		return strings.TrimSuffix(p.Status.Reason+": "+p.Status.Message, ": ")
	}
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if ended := c.State.Terminated; ended != nil && ended.ExitCode != 0 {
			return fmt.Sprintf("container %s ended with exit code %d (%s)", c.Name, ended.ExitCode, cmp.Or(ended.Reason, "Error"))
		}
	}
	return "no container gives a reason"
}
