package kubelet

import (
	"context"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	criapi "k8s.io/cri-api/pkg/apis"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/checktest"
)

// attempts is a runtime with one pod, which has had a sandbox and a container at each of the times.
type attempts struct {
	criapi.RuntimeService
	times []int64
}

func (a *attempts) ListContainers(context.Context, *cri.ContainerFilter) (all []*cri.Container, _ error) {
	for i, at := range a.times {
		all = append(all, &cri.Container{Id: strconv.Itoa(i), CreatedAt: at, Metadata: &cri.ContainerMetadata{Name: "main", Attempt: uint32(i)}})
	}
	return all, nil
}

func (a *attempts) ListPodSandbox(context.Context, *cri.PodSandboxFilter) (all []*cri.PodSandbox, _ error) {
	for i, at := range a.times {
		all = append(all, &cri.PodSandbox{Id: "sandbox" + strconv.Itoa(i), CreatedAt: at, Metadata: &cri.PodSandboxMetadata{Attempt: uint32(i)}})
	}
	return all, nil
}

func (a *attempts) ContainerStatus(_ context.Context, id string, _ bool) (*cri.ContainerStatusResponse, error) {
	at := a.times[checktest.Must(strconv.Atoi(id))]
	return &cri.ContainerStatusResponse{Status: &cri.ContainerStatus{Id: id, CreatedAt: at, StartedAt: at, FinishedAt: at}}, nil
}

func TestAttemptsAreInOrderAndInThePastWhateverTheClockDoes(t *testing.T) {
	for seed := range uint64(200) {
		random, steady := rand.New(rand.NewPCG(seed, 0)), seed%10 == 0
		now, runtime := time.Unix(1_800_000_000, 0), &attempts{}
		var ordered *orderedRuntime
		for step := range 20 {
			if now = now.Add(time.Second); !steady && random.IntN(3) == 0 {
				now = time.Unix([]int64{20, 1_800_000_000}[random.IntN(2)]+random.Int64N(20_000), 0)
			}
			if random.IntN(2) == 0 {
				runtime.times = append(runtime.times, now.UnixNano())
			}
			if step == 0 || random.IntN(4) == 0 { // atoll starts
				ordered = newOrderedRuntime(runtime, func() time.Time { return now })
			}
			containers := checktest.Must(ordered.ListContainers(t.Context(), nil))
			sandboxes := checktest.Must(ordered.ListPodSandbox(t.Context(), nil))
			var lastContainer, lastSandbox int64
			for i, c := range containers {
				s := checktest.Must(ordered.ContainerStatus(t.Context(), c.Id, false)).Status
				inOrder := s.CreatedAt == c.CreatedAt && c.CreatedAt > lastContainer && sandboxes[i].CreatedAt > lastSandbox
				if !inOrder || max(s.CreatedAt, s.StartedAt, s.FinishedAt) > now.UnixNano() || (steady && s.CreatedAt != runtime.times[i]) {
					t.Fatalf("seed %d: at %d, attempt %d of %v is %v", seed, now.UnixNano(), i, runtime.times, s)
				}
				lastContainer, lastSandbox = c.CreatedAt, sandboxes[i].CreatedAt
			}
		}
	}
}
