package health

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/trade/oom"
)

const (
	// killShownFor is long enough that the morning's status explains the night's restart.
	killShownFor = 24 * time.Hour
	killRemedy   = "give the node's pods memory requests and limits, or add memory"
)

// MemoryKills runs the memory guard, and reports each kill in the log, the status, an event and a counter.
type MemoryKills struct {
	Node      string
	Pods      listers.PodLister
	Spared    func(*corev1.Pod) bool // needed to trade
	Events    typedcorev1.EventInterface
	CountFile string // must last until the next boot, like the kernel's counter to which the count is added
	Log       *slog.Logger

	mu     sync.Mutex
	last   string
	lastAt time.Time
}

// Name implements run.Component.
func (*MemoryKills) Name() string { return "memory-guard" }

// Run implements run.Component.
func (m *MemoryKills) Run(ctx context.Context, ready func()) error {
	events := record.NewBroadcaster(record.WithContext(ctx))
	defer events.Shutdown()
	events.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: m.Events})
	recorder := events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: m.Name(), Host: m.Node})
	guard := oom.Guard{
		Root: "/", Signal: func(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) },
		Report: func(k oom.Kill) { m.report(recorder, k) }, Log: m.Log, Spared: m.spared,
	}
	ready()
	guard.Run(ctx)
	return nil
}

func (m *MemoryKills) spared(uid string) bool {
	pods, _ := m.Pods.List(labels.Everything()) // listing a cache does not fail
	return slices.ContainsFunc(pods, func(pod *corev1.Pod) bool { return string(pod.UID) == uid && m.Spared(pod) })
}

func (m *MemoryKills) report(recorder record.EventRecorder, k oom.Kill) {
	object, victim := m.identify(k)
	text := fmt.Sprintf("the node ran out of memory and killed %s, which used %s", victim, prose.Bytes(k.UsedBytes))
	m.Log.Warn("the node ran out of memory and killed a container", "victim", victim, "usedMiB", k.UsedBytes>>20)
	recorder.Event(object, corev1.EventTypeWarning, "NodeOutOfMemory", text+"; "+killRemedy)
	m.mu.Lock()
	m.last, m.lastAt = text, time.Now()
	m.mu.Unlock()
	if k.ByKernel {
		return
	}
	if err := atomicfile.Write(m.CountFile, []byte(strconv.Itoa(m.Uncounted()+1)), 0o600); err != nil {
		m.Log.Warn("the kill is missing from the node's metrics", "err", err)
	}
}

// identify returns the event's object and the victim's name. The cache may lack the pod while the API is down.
func (m *MemoryKills) identify(k oom.Kill) (object *corev1.ObjectReference, victim string) {
	pods, _ := m.Pods.List(labels.Everything()) // listing a cache does not fail
	for _, pod := range pods {
		if string(pod.UID) != k.PodUID && pod.Annotations[corev1.MirrorPodAnnotationKey] != k.PodUID {
			continue
		}
		victim = "a container"
		for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
			if c.ContainerID == "containerd://"+k.ContainerID {
				victim = "container " + c.Name
			}
		}
		object = &corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID}
		return object, fmt.Sprintf("%s of pod %s/%s", victim, pod.Namespace, pod.Name)
	}
	return &corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: m.Node}, "a container of the pod with UID " + k.PodUID
}

// Uncounted returns the kills since the boot that the kernel's counter lacks.
func (m *MemoryKills) Uncounted() int {
	text, _ := os.ReadFile(m.CountFile) // missing before the first kill
	count, _ := strconv.Atoi(string(text))
	return count
}

// Problems reports the last kill, if it is recent.
func (m *MemoryKills) Problems() []error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.lastAt) > killShownFor {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("at %s UTC %s", m.lastAt.UTC().Format(time.DateTime), m.last), killRemedy)}
}
