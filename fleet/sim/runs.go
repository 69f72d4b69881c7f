package sim

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/runs/runsite"
	"github.com/atollhq/atoll/fleet/agent/runs/runsite/memory"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
)

// runs is a site's part in one-off runs: the real runner, on a datastore and an API server in memory.
type runs struct {
	kv memory.KV

	mu      sync.Mutex
	start   func() // nil unless the site is running
	runner  *runsite.Runner
	pods    map[string]*corev1.Pod
	created map[string]int // pods by run
}

// takeRuns lets the site take runs until stop is called. The runner starts with the first of them.
func (t *site) takeRuns(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	r := &t.runs
	r.mu.Lock()
	defer r.mu.Unlock()
	r.start = func() {
		runner := runsite.New(runsite.Config{
			KV: &r.kv, Pods: simulatedPods{t}, Reach: access.Admin, Poll: 200 * time.Millisecond, Now: time.Now, Log: t.sim.cfg.Log,
			Identity: func() (string, []wire.PublicKey) { return t.name, t.id.Keys },
		})
		r.runner, r.pods, r.created = runner, map[string]*corev1.Pod{}, map[string]int{}
		running.Go(func() { runner.Run(ctx) })
	}
	return func() {
		r.mu.Lock()
		r.start = nil
		r.mu.Unlock()
		cancel()
		running.Wait()
	}
}

func (r *runs) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	r.mu.Lock()
	if r.runner == nil && r.start != nil {
		r.start()
	}
	runner := r.runner
	r.mu.Unlock()
	if runner != nil {
		runner.ServeHTTP(w, request)
	}
}

// simulatedPods end within Config.Healthy. They fail if their command or arguments hold Config.Bad, and never end if
// those hold the word "infinity".
type simulatedPods struct{ *site }

func (p simulatedPods) Create(_ context.Context, order *runapi.Order, _ access.Role, pod *corev1.Pod, dryRun bool) error {
	if dryRun {
		return nil
	}
	p.runs.mu.Lock()
	defer p.runs.mu.Unlock()
	now, c := metav1.Now(), pod.Spec.Containers[0]
	end := &corev1.ContainerStateTerminated{StartedAt: now, FinishedAt: metav1.NewTime(now.Add(rand.N(p.sim.cfg.Healthy + 1)))}
	pod.CreationTimestamp, pod.Spec.NodeName, pod.Status.Phase = now, "sim", corev1.PodSucceeded
	if words := slices.Concat(c.Command, c.Args); p.sim.cfg.Bad != "" && strings.Contains(strings.Join(words, " "), p.sim.cfg.Bad) {
		pod.Status.Phase, end.ExitCode = corev1.PodFailed, 1
	} else if slices.Contains(words, "infinity") {
		end.FinishedAt.Time = now.AddDate(100, 0, 0)
	}
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: c.Name, State: corev1.ContainerState{Terminated: end}}}
	p.runs.pods[pod.Name] = pod // even over one of the same name, so that every repetition is counted
	p.runs.created[order.Name]++
	return nil
}

func (p simulatedPods) Get(_ context.Context, _, name string) (*corev1.Pod, error) {
	p.runs.mu.Lock()
	defer p.runs.mu.Unlock()
	pod := p.runs.pods[name].DeepCopy()
	if pod == nil {
		return nil, apierrors.NewNotFound(corev1.Resource("pods"), name)
	}
	if state := &pod.Status.ContainerStatuses[0].State; time.Now().Before(state.Terminated.FinishedAt.Time) {
		pod.Status.Phase = corev1.PodRunning
		*state = corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: pod.CreationTimestamp}}
	}
	return pod, nil
}

func (p simulatedPods) Delete(_ context.Context, _, name string) error {
	p.runs.mu.Lock()
	defer p.runs.mu.Unlock()
	delete(p.runs.pods, name)
	return nil
}

// Logs has the container's arguments, and then the site's name.
func (p simulatedPods) Logs(_ context.Context, pod *corev1.Pod, _ string, _ int) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(fmt.Sprintf("%s\nran at %s\n", strings.Join(pod.Spec.Containers[0].Args, " "), p.name))), nil
}

func (simulatedPods) RotatedLog(context.Context, *corev1.Pod, string, int) ([]byte, error) {
	return nil, nil
}

func (simulatedPods) Events(context.Context, *corev1.Pod) ([]corev1.Event, error) { return nil, nil }

func (s *Sim) allSites() []*site {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sites)
}

// Ran counts, by site, the pods that were created for a run. Sites without any are left out.
func (s *Sim) Ran(run string) map[string]int {
	counts := map[string]int{}
	for _, t := range s.allSites() {
		t.runs.mu.Lock()
		counts[t.name] = t.runs.created[run]
		t.runs.mu.Unlock()
	}
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n == 0 })
	return counts
}

// ReportNodes has every site report nodes, which simulated sites otherwise lack.
func (s *Sim) ReportNodes(ctx context.Context, nodesOf func(site string) []wire.Node) error {
	for _, t := range s.allSites() {
		hello := t.hello()
		report := wire.Report{Epoch: hello.Epoch, Generation: hello.Generation, States: hello.States, Nodes: nodesOf(t.name), Time: hello.Time}
		if err := t.call(ctx, http.MethodPost, wire.PathReport, report, &wire.Received{}); err != nil {
			return fmt.Errorf("report the nodes of %s: %w", t.name, err)
		}
	}
	return nil
}
