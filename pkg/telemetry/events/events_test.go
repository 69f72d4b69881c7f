package events_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/events"
)

// site has two servers, of which the one with the number in leader is wanted.
type site struct {
	t        *testing.T
	api      *fake.Clientset
	revision int
	leader   atomic.Int32
	diskFull atomic.Bool
	readers  []*events.Reader

	mu    sync.Mutex
	lines []string
}

func newSite(t *testing.T) *site {
	s := &site{t: t, api: fake.NewSimpleClientset()}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(func() { cancel(); running.Wait() })
	for _, server := range []int32{1, 2} {
		r := events.New(events.Config{Client: s.api, Wanted: func() bool { return s.leader.Load() == server }, Store: s.store})
		s.readers = append(s.readers, r)
		running.Go(func() { _ = r.Run(ctx, func() {}) })
	}
	return s
}

func (s *site) store(logs []telemetry.Log) error {
	if s.diskFull.Load() {
		return errors.New("the disk is full")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range logs {
		s.lines = append(s.lines, fmt.Sprintf("%s/%s/%s %s", l.Namespace, l.Pod, l.Container, l.Lines[0].Text))
	}
	return nil
}

// warn sets the resourceVersion, which the fake API does not.
func (s *site) warn(pod string, count int32) {
	s.revision++
	e := &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Namespace: "shop", Name: pod, ResourceVersion: fmt.Sprint(s.revision)},
		InvolvedObject: corev1.ObjectReference{Kind: "Pod", Name: pod}, Type: corev1.EventTypeWarning, Reason: "BackOff", Message: "again", Count: count,
	}
	_, err := s.api.CoreV1().Events("shop").Update(s.t.Context(), e, metav1.UpdateOptions{})
	if err != nil {
		_, err = s.api.CoreV1().Events("shop").Create(s.t.Context(), e, metav1.CreateOptions{})
	}
	checktest.NoError(s.t, err)
	synctest.Wait()
}

// next returns the lines of the next 20 seconds.
func (s *site) next() (lines []string) {
	time.Sleep(20 * time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	lines, s.lines = s.lines, nil
	return lines
}

func (s *site) expect(when, pod string, count int) {
	s.t.Helper()
	want := fmt.Sprintf(`shop/%s/kubernetes.events {"kind":"Pod","name":%[1]q,"reason":"BackOff","message":"again","count":%d}`, pod, count)
	if got := strings.Join(s.next(), "\n"); got != want {
		s.t.Errorf("%s: got %s", when, got)
	}
}

func TestEachWarningIsSpooledOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		if lines := s.next(); len(lines)+len(s.api.Actions()) > 0 {
			t.Errorf("a reader that is not wanted has stored %q and called %v", lines, s.api.Actions())
		}
		s.warn("till", 1)
		s.leader.Store(1)
		s.expect("at first", "till", 1)
		s.warn("till", 2)
		s.expect("after a repeat", "till", 2)
		s.warn("scale", 1)
		s.leader.Store(2)
		s.expect("after a change of leader", "scale", 1)

		s.diskFull.Store(true)
		s.warn("printer", 1)
		if s.next(); !strings.Contains(fmt.Sprint(s.readers[1].Problems()), "the disk is full") {
			t.Errorf("the problems are %v", s.readers[1].Problems())
		}
		s.diskFull.Store(false)
		s.expect("after a failed write", "printer", 1)
	})
}

func TestAFloodIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for i := range 150 {
			s.warn(fmt.Sprint("pod-", i), 1)
		}
		s.leader.Store(1)
		if lines := s.next(); len(lines) != 101 || !strings.Contains(lines[99], "pod-99") || !strings.Contains(lines[100], "50 warning events exceeded") {
			t.Errorf("got %q", lines)
		}
		s.warn("till", 1)
		s.expect("after the flood", "till", 1)
	})
}

func TestAnEmptyServiceCIDRIsNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for revision, ranges := range map[string]string{"1": "[]", "2": "[10.96.0.0/12]"} {
			checktest.Must(s.api.CoreV1().Events("default").Create(t.Context(), &corev1.Event{
				ObjectMeta: metav1.ObjectMeta{Name: revision, ResourceVersion: revision}, Type: corev1.EventTypeWarning,
				Reason: "KubernetesDefaultServiceCIDRInconsistent", Message: "The default ServiceCIDR " + ranges + " does not match",
			}, metav1.CreateOptions{}))
		}
		s.leader.Store(1)
		if lines := s.next(); len(lines) != 1 || !strings.Contains(lines[0], "10.96") {
			t.Errorf("stored %q", lines)
		}
	})
}
