package kubelet

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	upstream "k8s.io/kubernetes/pkg/kubelet"
	"k8s.io/kubernetes/pkg/kubelet/eviction"
	"k8s.io/utils/clock"
)

func TestUpstreamStillHasTheFields(t *testing.T) {
	if manager, workers := internalsOf(&upstream.Kubelet{}); manager == nil || workers == nil {
		t.Errorf("eviction manager %v, pod workers %v", manager, workers)
	}
}

// shortNode has 1000 of everything, and none left of one resource. As after a sudden leak, its statistics show only the
// database above its request.
type shortNode struct{ of corev1.ResourceName }

func (n shortNode) Get(context.Context, bool) (*statsapi.Summary, error) {
	now, left := metav1.Now(), func(r corev1.ResourceName) *uint64 {
		if r == n.of {
			return new(uint64(0))
		}
		return new(uint64(1000))
	}
	disk := &statsapi.FsStats{
		Time: now, CapacityBytes: new(uint64(1000)), AvailableBytes: left(corev1.ResourceEphemeralStorage), Inodes: new(uint64(1000)), InodesFree: left(inodes),
	}
	s := &statsapi.Summary{Node: statsapi.NodeStats{
		Fs: disk, Memory: &statsapi.MemoryStats{Time: now, AvailableBytes: left(corev1.ResourceMemory), WorkingSetBytes: new(uint64(1000))},
		Rlimit: &statsapi.RlimitStats{Time: now, MaxPID: new(int64(1000)), NumOfRunningProcesses: new(1000 - number(left(pids)))},
	}}
	for name, used := range map[string]uint64{"db": 5, "signage": 0, "web": 0} {
		s.Pods = append(s.Pods, statsapi.PodStats{
			PodRef: statsapi.PodReference{UID: name}, Memory: &statsapi.MemoryStats{WorkingSetBytes: &used}, ProcessStats: &statsapi.ProcessStats{ProcessCount: &used},
			EphemeralStorage: &statsapi.FsStats{UsedBytes: &used}, Containers: []statsapi.ContainerStats{{Logs: &statsapi.FsStats{UsedBytes: &used, InodesUsed: &used}}},
		})
	}
	return s, nil
}

func (n shortNode) GetCPUAndMemoryStats(ctx context.Context) (*statsapi.Summary, error) {
	return n.Get(ctx, false)
}
func (shortNode) HasDedicatedImageFs(context.Context) (bool, error)     { return false, nil }
func (shortNode) HasDedicatedContainerFs(context.Context) (bool, error) { return false, nil }
func (shortNode) DeleteUnusedImages(context.Context) error              { return nil }
func (shortNode) DeleteAllUnusedContainers(context.Context) error       { return nil }

// The test runs upstream's manager, because Evictions relies on the order of its steps.
func TestEvictionSparesNeededPods(t *testing.T) {
	const disk, memory = corev1.ResourceEphemeralStorage, corev1.ResourceMemory
	type use = map[string]int64
	for _, row := range []struct {
		name            string
		short           corev1.ResourceName
		used            use
		limited         bool // the database exceeds its own limit
		evicted, leaked string
	}{
		{name: "the host fills the disk", short: disk, evicted: "signage"},
		{name: "the host takes the inodes", short: inodes, evicted: "signage"},
		{name: "the host takes the processes", short: pids, evicted: "signage"},
		{name: "a large database", short: memory, used: use{"db": 240, "signage": 10}, evicted: "signage"},
		{name: "a leak that upstream has not measured", short: disk, used: use{"db": 5, "web": 700}, evicted: "web", leaked: "web"},
		{name: "a leak beside a large database", short: disk, used: use{"db": 500, "web": 200}, evicted: "web", leaked: "web"},
		{name: "the database fills the disk", short: disk, used: use{"db": 700, "web": 20}, evicted: "db", leaked: "db"},
		{name: "the database leaks memory", short: memory, used: use{"db": 700, "web": 100}, evicted: "db", leaked: "db"},
		{name: "a needed pod's own limit holds", limited: true, evicted: "db"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var pods []*corev1.Pod
			for _, name := range []string{"db", "web", "signage"} {
				pods = append(pods, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main"}}}})
			}
			pods[2].Spec.Priority = new(int32(-1)) // upstream's order holds among the others
			if row.limited {
				pods[0].Spec.Containers[0].Resources.Limits = corev1.ResourceList{disk: resource.MustParse("1")}
			}
			var evicted, leaked []string
			e := &Evictions{
				Spared: func(p *corev1.Pod) bool { return p.Name == "db" },
				Leaked: func(p *corev1.Pod, _ corev1.ResourceName, _ int64) { leaked = append(leaked, p.Name) },
			}
			recorder := evictionRecorder{&record.FakeRecorder{}, e.evicting, func(r corev1.ResourceName) {
				e.choose(r, func(all []consumer) int64 {
					for i := range all {
						all[i].used = row.used[all[i].pod.Name]
					}
					return map[corev1.ResourceName]int64{row.short: 1000}[r]
				})
			}}
			hard := map[string]string{"memory.available": "5", "nodefs.available": "5", "nodefs.inodesFree": "5", "pid.available": "5"}
			thresholds, err := eviction.ParseThresholdConfig(nil, hard, nil, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			node := shortNode{row.short}
			manager, _ := eviction.NewManager(node, eviction.Config{Thresholds: thresholds}, func(p *corev1.Pod, _ bool, _ *int64, _ func(*corev1.PodStatus)) error {
				evicted = append(evicted, p.Name)
				return nil
			}, node, node, recorder, &corev1.ObjectReference{}, clock.RealClock{}, true)
			copyingManager{manager, e}.Start(t.Context(), node, func() []*corev1.Pod { return pods }, func(*corev1.Pod) bool { return true }, time.Minute)
			synctest.Wait()
			if strings.Join(evicted, " ") != row.evicted || strings.Join(leaked, " ") != row.leaked || pods[0].Spec.Priority != nil {
				t.Errorf("%s: evicted %v, named %v, and the database has priority %v", row.name, evicted, leaked, pods[0].Spec.Priority)
			}
			t.Cleanup(func() { time.Sleep(time.Minute) }) // the manager ends after a wait
		})
	}
}
