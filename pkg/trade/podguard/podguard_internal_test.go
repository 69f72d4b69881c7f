package podguard

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

const mib = 1 << 20

// node is a disk and a kubelet. The disk is busy from start on, for the time of lasts.
type node struct {
	start          time.Time
	lasts, flushes time.Duration
	movesPerSecond int64
	pending        map[types.UID]int64
	perSecond      map[types.UID]int64

	mu      sync.Mutex
	calls   int // flushes and samples
	evicted []string
}

func (n *node) busyTime() time.Duration { return min(time.Since(n.start), n.lasts) }
func (*node) kill(types.UID)            {}
func (*node) discard(types.UID)         {}

func (n *node) flush() {
	n.mu.Lock()
	n.calls++
	n.mu.Unlock()
	time.Sleep(min(n.flushes, n.lasts-n.busyTime()))
}

func (n *node) sample() sample {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls++
	seconds := int64(n.busyTime().Seconds())
	s := sample{at: time.Now(), moved: n.movesPerSecond * seconds, pods: map[types.UID]podIO{}}
	for _, uid := range []types.UID{"db", "signage", "recorder"} {
		s.pods[uid] = podIO{issued: 1<<40 + n.perSecond[uid]*seconds, pending: n.pending[uid]}
	}
	return s
}

func (n *node) Evict(_ context.Context, pod *corev1.Pod, _ int64, _ string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.evicted = append(n.evicted, pod.Name)
	return nil
}

func (n *node) Stopping(pod types.UID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.evicted, string(pod))
}

func pod(name, owner, label string) *corev1.Pod {
	return &corev1.Pod{Spec: corev1.PodSpec{NodeName: "n1"}, ObjectMeta: metav1.ObjectMeta{
		Namespace: "shop", Name: name, UID: types.UID(name), Labels: map[string]string{need.Label: label},
		OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", UID: types.UID(owner), Controller: new(true)}},
	}}
}

func guard(t *testing.T, n *node, objects ...runtime.Object) *Guard {
	client := fake.NewClientset(append(objects, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}})...)
	factory := informers.NewSharedInformerFactory(client, 0)
	core := factory.Core().V1()
	g := New(Config{Node: "n1", Server: true, Core: core, Needed: needed.New(client, core), Kubelet: n, Client: client, Log: slog.New(slog.DiscardHandler)})
	factory.StartWithContext(t.Context())
	g.cfg.Needed.Start(t.Context(), time.Second)
	synctest.Wait()
	return g
}

func TestAPodThatSaturatesTheDiskIsStoppedWithinEightSeconds(t *testing.T) {
	type bytes = map[types.UID]int64
	const long, slow = time.Minute, 2 * time.Second
	for _, row := range []struct {
		name           string
		disk           *node
		dbLabel        string
		evicted, named string
	}{
		{"waits in fsync", &node{lasts: long, flushes: long, movesPerSecond: 10 * mib, pending: bytes{"signage": 256 * mib}}, "true", "signage", "signage"},
		{"direct I/O", &node{lasts: long, flushes: slow, movesPerSecond: 10 * mib, perSecond: bytes{"signage": 9 * mib}}, "true", "signage", "signage"},
		{"a short burst", &node{lasts: 4 * time.Second, flushes: slow, movesPerSecond: 10 * mib, pending: bytes{"signage": 40 * mib}}, "true", "", ""},
		{"a disk that keeps up", &node{lasts: long, flushes: 100 * time.Millisecond, movesPerSecond: 400 * mib, perSecond: bytes{"signage": 400 * mib}}, "true", "", ""},
		{"a hung disk", &node{lasts: long, flushes: long, pending: bytes{"signage": 256 * mib}}, "true", "", ""},
		{"a slow disk", &node{lasts: long, flushes: slow, movesPerSecond: mib, perSecond: bytes{"signage": mib}}, "true", "", ""},
		{"an image is unpacked", &node{lasts: long, flushes: slow, movesPerSecond: 40 * mib, pending: bytes{"signage": 20 * mib}}, "true", "", ""},
		{"the database", &node{lasts: long, flushes: slow, movesPerSecond: 10 * mib, pending: bytes{"db": 256 * mib, "signage": 20 * mib}}, "true", "", "db"},
		{"an unlabelled pod with data", &node{lasts: long, flushes: slow, movesPerSecond: 10 * mib, pending: bytes{"recorder": 256 * mib}}, "true", "", "recorder"},
		{"a shop without labels", &node{lasts: long, flushes: slow, movesPerSecond: 10 * mib, pending: bytes{"signage": 256 * mib}}, "", "", "signage"},
		{"labelled as not needed", &node{lasts: long, flushes: slow, movesPerSecond: 10 * mib, pending: bytes{"db": 256 * mib}}, "false", "db", "db"},
		{"an idle disk", &node{}, "true", "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			recorder := pod("recorder", "r", "")
			recorder.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{}}}}
			n := row.disk
			g := guard(t, n, pod("db", "d", row.dbLabel), pod("signage", "s", ""), recorder)
			n.start = time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
			defer cancel()
			g.watchDisk(ctx, n)
			g.publish(t.Context())
			time.Sleep(long) // the last flush ends
			text := checktest.Must(g.nodes.Get("n1")).Annotations[fault.DiskOverload]
			named, _, _ := strings.Cut(strings.TrimPrefix(text, "pod shop/"), " ")
			if got := strings.Join(n.evicted, " "); got != row.evicted || named != row.named || (len(g.Problems()) > 0) != (named != "") {
				t.Errorf("%s: evicted %q, published %q, problems %v", row.name, got, text, g.Problems())
			}
			if n.lasts == 0 && n.calls > 0 {
				t.Errorf("%s: %d flushes and samples", row.name, n.calls)
			}
		})
	}
}

func TestAReplacementWaitsLongerAfterEachRelapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hog, db := pod("signage", "s", ""), pod("db", "d", "true")
		n := &node{evicted: []string{"deleted"}}
		g := guard(t, n, db, hog, pod("replacement", "s", ""), pod("deleted", "s", ""), pod("relabelled", "s", "true"), pod("fixed", "s2", ""))
		wantWait := func(uid types.UID, want time.Duration) {
			t.Helper()
			began := time.Now()
			g.AwaitStart(t.Context(), uid)
			if got := time.Since(began); got != want {
				t.Errorf("%s waited %s, want %s", uid, got, want)
			}
		}
		wantWait("unknown", 0)
		for _, want := range []time.Duration{2 * time.Minute, 4 * time.Minute} {
			g.Leaked(db, corev1.ResourceEphemeralStorage, 1<<30)
			g.Leaked(hog, corev1.ResourceEphemeralStorage, 1<<30)
			g.Leaked(hog, corev1.ResourceEphemeralStorage, 1<<30) // a second replica
			for _, uid := range []types.UID{"db", "deleted", "relabelled", "fixed"} {
				wantWait(uid, 0)
			}
			wantWait("replacement", want)
		}
		if problems := g.Problems(); problems != nil {
			t.Errorf("after the wait: %v", problems)
		}
	})
}

func TestOnlyACurrentRequestForAPodOfThisNodeIsCarriedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{}
		g := guard(t, n)
		requested := func(name, node string, age time.Duration) *corev1.Pod {
			p := pod(name, "", "")
			p.Spec.NodeName, p.Status.Conditions = node, []corev1.PodCondition{{
				Type: needed.EvictionRequested, Status: corev1.ConditionTrue, Message: "room", LastTransitionTime: metav1.NewTime(time.Now().Add(-age)),
			}}
			return p
		}
		victim := requested("victim", "n1", 0)
		for _, p := range []*corev1.Pod{victim, victim, requested("old", "n1", time.Hour), requested("elsewhere", "n2", 0), pod("other", "", "")} {
			g.evictOnRequest(t.Context(), p)
		}
		if !slices.Equal(n.evicted, []string{"victim"}) {
			t.Errorf("evicted %v", n.evicted)
		}
	})
}

func TestTheCountersOfBothCgroupVersions(t *testing.T) {
	const uid = "0f1e2d3c-0000-4000-8000-0123456789ab"
	for dir, stat := range map[string]string{
		"memory/kubepods/besteffort/pod" + uid: "dirty 1\nwriteback 1\ntotal_dirty 300\ntotal_writeback 20\n",
		"kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod" + strings.ReplaceAll(uid, "-", "_") + ".slice": "file_dirty 300\nfile_writeback 20\n",
	} {
		m := machine{root: t.TempDir(), device: "179 2"}
		for name, text := range map[string]string{
			"proc/diskstats": "   8   0 sda 1 0 99 0 1 0 99 0 0 9999 0\n 179   2 mmcblk0p2 1 0 2 0 1 0 6 0 0 1500 0\n",
			"proc/7/io":      "wchar: 9\nread_bytes: 1000\nwrite_bytes: 4000\ncancelled_write_bytes: 9\n",

			"sys/fs/cgroup/" + dir + "/memory.stat":       stat,
			"sys/fs/cgroup/" + dir + "/main/cgroup.procs": "7\n8\n",
		} {
			checktest.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(m.root, name)), 0o700))
			checktest.NoError(t, os.WriteFile(filepath.Join(m.root, name), []byte(text), 0o600))
		}
		if s := m.sample(); len(s.pods) != 1 || s.pods[uid] != (podIO{issued: 5000, pending: 320}) || s.moved != 4096 || m.busyTime() != 1500*time.Millisecond {
			t.Errorf("%s: %+v, busy for %s", dir, s, m.busyTime())
		}
	}
}

func TestDiscardEmptiesOnlyThePodsOwnEmptyDirs(t *testing.T) {
	m := machine{root: t.TempDir()}
	path := func(name string) string { return filepath.Join(m.root, "var/lib/kubelet/pods", name) }
	const scratch = "hog/volumes/kubernetes.io~empty-dir/scratch/"
	want := map[string]int64{
		scratch + "videos/1": 0, "hog/volumes/kubernetes.io~csi/data/table": largeFile, "db/volumes/kubernetes.io~empty-dir/tmp/sort": largeFile,
	}
	for name := range want {
		checktest.NoError(t, os.MkdirAll(filepath.Dir(path(name)), 0o700))
		checktest.NoError(t, os.WriteFile(path(name), make([]byte, largeFile), 0o600))
	}
	checktest.NoError(t, os.Symlink("../../kubernetes.io~csi/data/table", path(scratch+"file")))
	checktest.NoError(t, os.Symlink(path("db"), path(scratch+"directory")))
	m.discard("hog")
	for name, size := range want {
		if got := checktest.Must(os.Stat(path(name))).Size(); got != size {
			t.Errorf("%s has %d bytes, want %d", name, got, size)
		}
	}
}
