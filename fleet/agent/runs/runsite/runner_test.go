package runsite_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/runs/runsite"
	"github.com/atollhq/atoll/fleet/agent/runs/runsite/memory"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/stream"
)

// site is a datastore and an API server that outlive their leaders, and the hub's stream to the present one.
type site struct {
	t     *testing.T
	key   ed25519.PrivateKey
	kv    memory.KV
	reach access.Role
	ahead atomic.Int64 // of the clock
	rival atomic.Value // string

	restores atomic.Uint64

	mu           sync.Mutex
	pod          *corev1.Pod
	createErr    error
	created      int
	role         access.Role
	events       []corev1.Event
	log, rotated string
	rotatedErr   error

	outputBytes int

	depose   func()
	conn     *stream.Conn
	statuses chan *runapi.Status
	ticket   string
}

func newSite(t *testing.T, reach access.Role) *site {
	s := &site{t: t, key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), reach: reach, depose: func() {}}
	s.log = "a long log\nthe end\n"
	t.Cleanup(func() { s.depose() })
	s.elect()
	s.await(runapi.Absent)
	return s
}

func (s *site) now() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) }

func (s *site) elect() {
	s.depose()
	runner := runsite.New(runsite.Config{
		KV: &s.kv, Pods: s, Reach: s.reach, Poll: time.Millisecond, Now: s.now, Log: slog.New(slog.DiscardHandler),
		Wait:      func(context.Context) string { why, _ := s.rival.Load().(string); return why },
		Datastore: func(context.Context) (uint64, error) { return 1 + s.restores.Load(), nil },
		Identity: func() (string, []wire.PublicKey) {
			return "shop", []wire.PublicKey{wire.NamePublicKey(s.key.Public().(ed25519.PublicKey))}
		},
	})
	ctx, cancel := context.WithCancel(s.t.Context())
	server := httptest.NewServer(runner)
	conn, statuses := checktest.Must(stream.Dial(ctx, server.Client().Transport, server.URL+runapi.Path+"id", nil)), make(chan *runapi.Status, 100)
	var running sync.WaitGroup
	running.Go(func() { runner.Run(ctx) })
	running.Go(func() {
		_ = runapi.Receive(conn, func(status *runapi.Status) error { statuses <- status; return nil }) // await misses the rest
	})
	s.conn, s.statuses, s.depose = conn, statuses, func() { cancel(); running.Wait(); server.Close() }
}

func (s *site) order(action runapi.Action, retries int) {
	work := runapi.Work{Namespace: "shop", Retries: retries, OutputBytes: cmp.Or(s.outputBytes, 8)}
	work.Template.Spec.Containers = []corev1.Container{{Name: "main"}}
	order := &runapi.Order{Site: "shop", ID: "id", Ticket: s.ticket, Action: action, Name: "count", Role: "admin", Work: work}
	checktest.NoError(s.t, runapi.Send(s.conn, checktest.Must(runapi.Seal(order, s.key))))
}

func (s *site) awaitStatus(what string, ok func(*runapi.Status) bool) *runapi.Status {
	s.t.Helper()
	for timeout := time.After(time.Minute); ; {
		select {
		case status := <-s.statuses:
			if s.ticket = status.Ticket; ok(status) {
				return status
			}
		case <-timeout:
			s.t.Fatalf("the site does not report %s", what)
		}
	}
}

func (s *site) await(state runapi.State) *runapi.Status {
	s.t.Helper()
	return s.awaitStatus(string(state), func(status *runapi.Status) bool { return status.State == state })
}

func (s *site) awaitPod(attempt int) {
	s.t.Helper()
	s.awaitStatus("its pod", func(status *runapi.Status) bool { return status.Node != "" && status.Attempts == attempt })
}

func (s *site) with(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *site) setStatus(phase corev1.PodPhase, state corev1.ContainerState) {
	s.with(func() {
		s.pod.Status = corev1.PodStatus{Phase: phase, ContainerStatuses: []corev1.ContainerStatus{{Name: "main", State: state}}}
	})
}

func exited(code int32) corev1.ContainerState {
	return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: code}}
}

func (s *site) wantCreated(n int) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.created != n {
		s.t.Errorf("%d pods were created, want %d", s.created, n)
	}
}

func (s *site) Create(ctx context.Context, _ *runapi.Order, role access.Role, pod *corev1.Pod, dryRun bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if apierrors.IsInternalError(s.createErr) && s.ahead.Load() < int64(time.Minute) {
		s.ahead.Add(int64(10 * time.Second)) // a webhook's timeout
	}
	if s.role = role; dryRun || s.createErr != nil {
		return s.createErr
	}
	if keys, err := s.kv.List(ctx, "run/"); len(keys) != 1 {
		s.t.Errorf("a pod is created without a record: %v", err)
	}
	pod.UID, pod.Spec.NodeName, pod.CreationTimestamp = "uid", "n1", metav1.NewTime(s.now())
	s.pod, s.created = pod, s.created+1
	return nil
}

func (s *site) Get(_ context.Context, _, name string) (*corev1.Pod, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pod == nil || s.pod.Name != name {
		return nil, apierrors.NewNotFound(corev1.Resource("pods"), name)
	}
	return s.pod.DeepCopy(), nil
}

func (s *site) Delete(context.Context, string, string) error {
	s.with(func() { s.pod = nil })
	return nil
}

func (s *site) Logs(context.Context, *corev1.Pod, string, int) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(s.log)), nil
}

func (s *site) RotatedLog(context.Context, *corev1.Pod, string, int) ([]byte, error) {
	return []byte(s.rotated), s.rotatedErr
}

func (s *site) Events(context.Context, *corev1.Pod) ([]corev1.Event, error) { return s.events, nil }

func TestTheNextLeaderFollowsThePodAndTidiesUp(t *testing.T) {
	s := newSite(t, access.Operator)
	s.order(runapi.Prepare, 0)
	s.await(runapi.Ready)
	s.wantCreated(0)
	s.order(runapi.Start, 0)
	s.awaitPod(1)
	first := s.ticket
	s.elect()
	if s.await(runapi.Running); s.ticket == first {
		t.Error("the next leader has the same ticket")
	}
	s.order(runapi.Start, 0)
	s.setStatus(corev1.PodFailed, exited(3))
	status := s.await(runapi.Failed)
	if want := (runapi.Output{Container: "main", Text: "the end\n", Truncated: true}); *status.ExitCode != 3 || status.Output[0] != want {
		t.Errorf("the result is %+v", status)
	}
	if s.wantCreated(1); s.role != access.Operator {
		t.Errorf("an admin's pod was created as %s, above the site's hub-reach", s.role)
	}
	s.depose()
	s.ahead.Store(int64(31 * 24 * time.Hour))
	for range 2 { // each term begins with a step
		s.elect()
		checktest.Eventually(t, "the pod's deletion", func() (gone bool) { s.with(func() { gone = s.pod == nil }); return gone })
	}
	checktest.Eventually(t, "an empty datastore", func() bool { return len(checktest.Must(s.kv.List(t.Context(), ""))) == 0 })
}

func TestAPodThatMayHaveRunIsNotCreatedAgain(t *testing.T) {
	t.Run("the pod is deleted", func(t *testing.T) {
		s := newSite(t, access.Admin)
		s.order(runapi.Start, 0)
		s.awaitPod(1)
		s.with(func() { s.pod = nil })
		s.await(runapi.Lost)
		s.wantCreated(1)
	})
	t.Run("the leader changes between the record and the pod", func(t *testing.T) {
		s := newSite(t, access.Admin)
		s.with(func() { s.createErr = errors.New("no answer") })
		s.order(runapi.Start, 0)
		s.await(runapi.Running)
		s.depose()
		s.with(func() { s.createErr = nil })
		s.elect()
		s.await(runapi.Lost)
		s.wantCreated(0)
	})
}

func TestRetriesOnRequest(t *testing.T) {
	s := newSite(t, access.Admin)
	s.order(runapi.Start, 1)
	s.awaitPod(1)
	s.setStatus(corev1.PodFailed, exited(1))
	s.awaitStatus("the retry", func(status *runapi.Status) bool { return strings.Contains(status.Message, "another follows") })
	s.ahead.Store(int64(time.Minute))
	s.awaitPod(2)
	s.setStatus(corev1.PodFailed, exited(1))
	s.await(runapi.Failed)
	s.wantCreated(2)
}

func TestARestoredRunIsNotRetried(t *testing.T) {
	s := newSite(t, access.Admin)
	s.order(runapi.Start, 3)
	s.awaitPod(1)
	s.restores.Add(1)
	s.with(func() { s.pod = nil })
	s.awaitStatus("the retry", func(status *runapi.Status) bool { return strings.Contains(status.Message, "another follows") })
	s.ahead.Store(int64(time.Minute))
	s.await(runapi.Lost)
	s.wantCreated(1)
}

func TestACancelledRunNeverStarts(t *testing.T) {
	s := newSite(t, access.Admin)
	s.order(runapi.Cancel, 0)
	s.order(runapi.Start, 0)
	s.await(runapi.NotStarted)
	s.elect()
	s.await(runapi.NotStarted)
	s.wantCreated(0)
}

func TestARunThatCannotStartSaysWhyAndEnds(t *testing.T) {
	const creating, slow = "ContainerCreating", "node n1 is still mounting volumes or pulling images"
	mount := corev1.Event{Reason: "FailedMount", Message: `secret "absent" not found`}
	for name, row := range map[string]struct {
		waiting string
		events  []corev1.Event
		change  func(*corev1.Pod)
		why     string
	}{
		"an image":                   {waiting: "ImagePullBackOff", why: "ImagePullBackOff"},
		"a Secret in env":            {waiting: "CreateContainerConfigError", why: "CreateContainerConfigError"},
		"a mounted Secret":           {waiting: creating, events: []corev1.Event{mount}, why: mount.Message},
		"the network":                {waiting: creating, events: []corev1.Event{{Reason: "FailedCreatePodSandBox", Message: "no IP"}}, why: "no IP"},
		"a pull after a late Secret": {waiting: creating, events: []corev1.Event{mount, {Reason: "Pulling"}}, why: slow},
		"a dead node":                {change: func(p *corev1.Pod) { p.Status.ContainerStatuses = nil }, why: "node n1 has not taken the pod"},
		"another scheduler": {
			change: func(p *corev1.Pod) { p.Spec = corev1.PodSpec{SchedulerName: "own"} }, why: "the scheduler own has not placed the pod",
		},
		"a device": {waiting: creating, why: "no scanner", change: func(p *corev1.Pod) {
			p.Status.Conditions = []corev1.PodCondition{{Type: fault.DeviceMissing, Message: "no scanner"}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, access.Admin)
			s.with(func() { s.events = row.events })
			s.order(runapi.Start, 0)
			s.awaitPod(1)
			s.setStatus(corev1.PodPending, corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: row.waiting}})
			if row.change != nil {
				s.with(func() { row.change(s.pod) })
			}
			s.ahead.Store(int64(2 * time.Minute))
			s.awaitStatus(row.why, func(st *runapi.Status) bool { return st.State == runapi.Running && st.Message == row.why })
			if s.ahead.Store(int64(6 * time.Minute)); row.why == slow {
				s.ahead.Add(int64(wire.PullMost))
			}
			if status := s.await(runapi.Failed); status.Message != "the pod did not start: "+row.why {
				t.Error(status.Message)
			}
		})
	}
}

func TestAWebhookThatIsDownEndsTheRun(t *testing.T) {
	for _, action := range []runapi.Action{runapi.Prepare, runapi.Start} {
		s := newSite(t, access.Admin)
		s.with(func() { s.createErr = apierrors.NewInternalError(errors.New("failed calling webhook")) })
		s.order(action, 0)
		s.awaitStatus("the cause", func(st *runapi.Status) bool { return !st.State.Final() && strings.Contains(st.Message, "webhook") })
		s.ahead.Store(int64(time.Hour))
		if status := s.await(runapi.Failed); !strings.Contains(status.Message, "failed calling webhook") {
			t.Error(status.Message)
		}
	}
}

func TestOutputSurvivesARotationOrIsReportedLost(t *testing.T) {
	for name, row := range map[string]struct {
		rotated, log  string
		err           error
		text, problem string
	}{
		"no output":           {},
		"an empty file":       {rotated: "ERROR\n", text: "ERROR\n"},
		"both files":          {rotated: strings.Repeat("a", 500), log: "b", text: strings.Repeat("a", 99) + "b"},
		"no access":           {err: errors.New("disabled"), problem: "a rotation may have taken earlier lines: disabled"},
		"a removed container": {log: "unable to retrieve container logs for containerd://1", problem: "the node no longer has the container's log"},
	} {
		s := newSite(t, access.Admin)
		s.with(func() { s.rotated, s.log, s.rotatedErr, s.outputBytes = row.rotated, row.log, row.err, 100 })
		s.order(runapi.Start, 0)
		s.awaitPod(1)
		s.setStatus(corev1.PodFailed, exited(1))
		want := runapi.Output{Container: "main", Text: row.text, Truncated: row.rotated != "", Problem: row.problem}
		if got := s.await(runapi.Failed).Output[0]; got != want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestTheSiteMayRefuse(t *testing.T) {
	s := newSite(t, access.Viewer)
	s.order(runapi.Prepare, 0)
	if status := s.await(runapi.Skipped); !strings.Contains(status.Message, "hub-reach") {
		t.Error(status.Message)
	}
	s = newSite(t, access.Admin)
	s.with(func() {
		s.createErr = apierrors.NewForbidden(corev1.Resource("pods"), "count", errors.New("exceeded quota"))
	})
	s.order(runapi.Prepare, 0)
	if status := s.await(runapi.Failed); !strings.Contains(status.Message, "exceeded quota") {
		t.Error(status.Message)
	}
}

func TestACleanExitOnEvictionIsNoSuccess(t *testing.T) {
	s := newSite(t, access.Admin)
	s.order(runapi.Start, 0)
	s.awaitPod(1)
	s.with(func() {
		s.pod.Status = corev1.PodStatus{
			Phase: corev1.PodSucceeded, ContainerStatuses: []corev1.ContainerStatus{{Name: "main", State: exited(0)}},
			Conditions: []corev1.PodCondition{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue}},
		}
	})
	if got := s.awaitStatus("its end", func(st *runapi.Status) bool { return st.State.Final() }); got.State != runapi.Failed {
		t.Errorf("the run has ended as %s", got.State)
	}
}

func TestARunWaitsForItsTurn(t *testing.T) {
	s := newSite(t, access.Admin)
	s.rival.Store("n2 reboots")
	s.order(runapi.Prepare, 0)
	if got := s.await(runapi.Preparing); got.Message != "n2 reboots" {
		t.Errorf("the run says %q", got.Message)
	}
	s.rival.Store("")
	s.await(runapi.Ready)
}
