package kubelet

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	criapi "k8s.io/cri-api/pkg/apis"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/kubelet/pkg/types"
	upstream "k8s.io/kubernetes/pkg/kubelet"
	"k8s.io/utils/lru"
)

const (
	// standInAge is the age given to an event in the future. It is above the ten seconds within which a kubelet that
	// starts takes a running container for new, and so for unready.
	standInAge = time.Minute
	// rememberedTimes is ample for the live and dead containers of a full node.
	rememberedTimes = 8192
)

// orderedRuntime corrects the times that the runtime reports, after the wall clock has gone back.
//
// The kubelet takes the container with the latest time of creation for the current one, so a dead one would hide its
// successor for good. It also neither probes a container that started in the future, nor restarts one that ended there.
// So no time is later than now, and each attempt is older than the next. With a steady clock nothing changes.
type orderedRuntime struct {
	criapi.RuntimeService
	now func() time.Time
	// corrected has the times that were reported in place of the runtime's. They stay fixed, so that the events age.
	corrected *lru.Cache
}

func newOrderedRuntime(runtime criapi.RuntimeService, now func() time.Time) *orderedRuntime {
	return &orderedRuntime{RuntimeService: runtime, now: now, corrected: lru.New(rememberedTimes)}
}

// orderByAttempt puts an orderedRuntime in front of the runtime. The kubelet connects to the runtime itself, and setting
// its OOM score is the only call to a dependency between that and the connection's first use for pods.
func orderByAttempt(deps *upstream.Dependencies) {
	adjust := deps.OOMAdjuster.ApplyOOMScoreAdj
	wrap := sync.OnceFunc(func() { deps.RemoteRuntimeService = newOrderedRuntime(deps.RemoteRuntimeService, time.Now) })
	deps.OOMAdjuster.ApplyOOMScoreAdj = func(pid, score int) error {
		wrap()
		return adjust(pid, score)
	}
}

type event struct{ id, what string }

// correct lowers the time of an event, in nanoseconds, to the past and to its last correction.
func (r *orderedRuntime) correct(e event, at *int64) {
	if last, ok := r.corrected.Get(e); ok {
		*at = min(*at, last.(int64))
	}
	if now := r.now().UnixNano(); *at > now {
		*at = max(now-int64(standInAge), now/2) // a clock may start at zero, which means "never" here
		r.corrected.Add(e, *at)
	}
}

// attempt is one of the successive containers of a name, or one of a pod's sandboxes.
type attempt struct {
	id, of  string
	number  uint32
	created *int64
}

func (r *orderedRuntime) order(all []attempt) {
	slices.SortFunc(all, func(a, b attempt) int { return cmp.Or(cmp.Compare(a.of, b.of), cmp.Compare(b.number, a.number)) })
	for i, a := range all {
		e := event{a.id, "created"}
		r.correct(e, a.created)
		if i == 0 || all[i-1].of != a.of || all[i-1].number == a.number {
			continue
		}
		if next := *all[i-1].created; next != 0 && *a.created >= next { // a container whose record is damaged has no time
			*a.created = next - 1
			r.corrected.Add(e, *a.created) // for its status, and for lists that leave its successor out
		}
	}
}

// ListContainers implements criapi.RuntimeService.
func (r *orderedRuntime) ListContainers(ctx context.Context, filter *cri.ContainerFilter) ([]*cri.Container, error) {
	containers, err := r.RuntimeService.ListContainers(ctx, filter)
	all := make([]attempt, len(containers))
	for i, c := range containers {
		of := cmp.Or(c.GetLabels()[types.KubernetesPodUIDLabel], c.PodSandboxId) + "/" + c.GetMetadata().GetName()
		all[i] = attempt{c.Id, of, c.GetMetadata().GetAttempt(), &c.CreatedAt}
	}
	r.order(all)
	return containers, err
}

// ListPodSandbox implements criapi.RuntimeService.
func (r *orderedRuntime) ListPodSandbox(ctx context.Context, filter *cri.PodSandboxFilter) ([]*cri.PodSandbox, error) {
	sandboxes, err := r.RuntimeService.ListPodSandbox(ctx, filter)
	all := make([]attempt, len(sandboxes))
	for i, s := range sandboxes {
		all[i] = attempt{s.Id, s.GetMetadata().GetUid(), s.GetMetadata().GetAttempt(), &s.CreatedAt}
	}
	r.order(all)
	return sandboxes, err
}

// ContainerStatus implements criapi.RuntimeService. The kubelet has the ID from a list, which has ordered the container.
func (r *orderedRuntime) ContainerStatus(ctx context.Context, id string, verbose bool) (*cri.ContainerStatusResponse, error) {
	response, err := r.RuntimeService.ContainerStatus(ctx, id, verbose)
	if s := response.GetStatus(); s != nil {
		r.correct(event{s.Id, "created"}, &s.CreatedAt)
		r.correct(event{s.Id, "started"}, &s.StartedAt)
		r.correct(event{s.Id, "finished"}, &s.FinishedAt)
	}
	return response, err
}

// PodSandboxStatus implements criapi.RuntimeService.
func (r *orderedRuntime) PodSandboxStatus(ctx context.Context, id string, verbose bool) (*cri.PodSandboxStatusResponse, error) {
	response, err := r.RuntimeService.PodSandboxStatus(ctx, id, verbose)
	if s := response.GetStatus(); s != nil {
		r.correct(event{s.Id, "created"}, &s.CreatedAt)
	}
	return response, err
}
