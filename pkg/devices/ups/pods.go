package ups

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	kubelettypes "k8s.io/kubelet/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	keepLabel = "atoll.dev/run-on-low-battery"
	// minGraceSeconds is what the kubelet too leaves a container whose hook has used up the grace period.
	minGraceSeconds = 2
	callWithin      = 10 * time.Second
)

// exempt reports whether a pod keeps running. Storage and network drivers must outlast the databases. The kubelet would
// not start a Job's pod again, and might count the interrupted work as complete.
func exempt(pod *corev1.Pod) bool {
	return pod.Namespace == metav1.NamespaceSystem || pod.Spec.PriorityClassName == "system-node-critical" ||
		pod.Spec.RestartPolicy != corev1.RestartPolicyAlways || pod.Labels[keepLabel] == "true"
}

// keepStopped repeats, because a container may have been starting when the battery became low.
func (m *Monitor) keepStopped(ctx context.Context, cfg Config) {
	for m.State().Low {
		err := m.stopPods(ctx, cfg)
		m.mu.Lock()
		m.stopErr = err
		m.mu.Unlock()
		if !retry.Sleep(ctx, 2*batteryInterval) {
			return
		}
	}
}

// stopPods stops all pods at once, since a database may wait for its clients to disconnect.
func (m *Monitor) stopPods(ctx context.Context, cfg Config) error {
	listCtx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	pods, err := cfg.Pods(listCtx)
	if err != nil {
		return err
	}
	kept := map[types.UID]bool{}
	for _, pod := range pods {
		kept[pod.UID] = exempt(pod)
	}
	m.mu.Lock()
	m.exempt = kept
	m.mu.Unlock()

	conn, err := grpc.NewClient("unix://"+cfg.RuntimeSocket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return fmt.Errorf("connect to containerd: %w", err)
	}
	defer func() { _ = conn.Close() }()
	runtime := cri.NewRuntimeServiceClient(conn)
	running, err := runtime.ListContainers(listCtx, &cri.ListContainersRequest{
		Filter: &cri.ContainerFilter{State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_RUNNING}},
	})
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	var all errgroup.Group
	for _, pod := range pods {
		if !kept[pod.UID] {
			grace := time.Duration(ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds)) * time.Second
			stop := podStop{runtime: runtime, running: running.Containers, pod: pod, deadline: time.Now().Add(grace), log: cfg.Log}
			all.Go(func() error { return stop.run(ctx) })
		}
	}
	return all.Wait()
}

// podStop stops one pod in the kubelet's order: the containers together, then the sidecars from last to first.
type podStop struct {
	runtime  cri.RuntimeServiceClient
	running  []*cri.Container
	pod      *corev1.Pod
	deadline time.Time
	log      *slog.Logger
}

func (p podStop) run(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, p.deadline.Add(callWithin))
	defer cancel()
	var containers errgroup.Group
	for _, c := range p.pod.Spec.Containers {
		containers.Go(func() error { return p.stop(ctx, c) })
	}
	err := containers.Wait()
	for _, c := range slices.Backward(p.pod.Spec.InitContainers) {
		if ptr.Deref(c.RestartPolicy, "") == corev1.ContainerRestartPolicyAlways {
			err = errors.Join(err, p.stop(ctx, c))
		}
	}
	return err
}

func (p podStop) stop(ctx context.Context, c corev1.Container) error {
	i := slices.IndexFunc(p.running, func(r *cri.Container) bool {
		return r.Labels[kubelettypes.KubernetesPodUIDLabel] == string(p.pod.UID) && r.GetMetadata().GetName() == c.Name
	})
	if i < 0 || ptr.Deref(c.RestartPolicy, corev1.ContainerRestartPolicyAlways) != corev1.ContainerRestartPolicyAlways {
		return nil
	}
	id, name := p.running[i].Id, p.pod.Namespace+"/"+p.pod.Name+"/"+c.Name
	if l := c.Lifecycle; l != nil && l.PreStop != nil && l.PreStop.Exec != nil {
		result, err := p.runtime.ExecSync(ctx, &cri.ExecSyncRequest{ContainerId: id, Cmd: l.PreStop.Exec.Command, Timeout: p.secondsLeft()})
		if err != nil || result.ExitCode != 0 {
			p.log.Warn("preStop hook failed", "container", name, "status", result.GetExitCode(), "err", err)
		}
	}
	if _, err := p.runtime.StopContainer(ctx, &cri.StopContainerRequest{ContainerId: id, Timeout: p.secondsLeft()}); err != nil {
		return fmt.Errorf("stop %s: %w", name, err)
	}
	p.log.Info("container stopped on low battery", "container", name, "inTime", time.Until(p.deadline) > time.Second)
	return nil
}

func (p podStop) secondsLeft() int64 {
	return max(int64(time.Until(p.deadline).Seconds()), minGraceSeconds)
}
