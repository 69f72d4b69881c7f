package failover_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	kubetesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/pkg/failover"
)

// freezer is a Freezer that remembers.
type freezer struct {
	mu     sync.Mutex
	frozen map[types.UID]bool
	killed []types.UID
}

func (*freezer) Usable() error { return nil }
func (f *freezer) Freeze(uid types.UID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.frozen[uid] = true
	return nil
}
func (f *freezer) Thaw(uid types.UID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.frozen, uid)
	return nil
}
func (f *freezer) Kill(uid types.UID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.killed = append(f.killed, uid)
	return nil
}
func (f *freezer) Frozen() ([]types.UID, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.frozen)), nil
}

func (f *freezer) String() string {
	uids, _ := f.Frozen()
	return fmt.Sprint(uids)
}

// A node whose peers are too few to go on without it keeps its pods when it loses them, also over a restart.
func TestPromiseIsTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}},
			&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "db", Namespace: "shop", UID: "db"}, Spec: corev1.PodSpec{NodeName: "a"}})
		fr := &freezer{frozen: map[types.UID]bool{}}
		var cut, alone, refuse atomic.Bool
		client.PrependReactor("patch", "nodes", func(kubetesting.Action) (bool, runtime.Object, error) {
			return refuse.Load(), nil, errors.New("refused")
		})
		cfg := failover.FenceConfig{
			Node: "a", Client: client, Freezer: fr, Movable: func(string) ([]types.UID, error) { return []types.UID{"db"}, nil },
			Alone: alone.Load, Released: filepath.Join(t.TempDir(), "released"),
			Contact: func(context.Context) error {
				if cut.Load() {
					return errors.New("no majority")
				}
				return nil
			},
		}
		var f *failover.Fence
		start := func() (stop func()) {
			f = failover.NewFence(cfg, slog.New(slog.DiscardHandler))
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() { done <- f.Run(ctx, func() {}) }()
			return func() {
				cancel()
				<-done
			}
		}
		stop := start()
		want := func(step string, promise string, frozen string, problems int) {
			t.Helper()
			time.Sleep(20 * s)
			n, err := client.CoreV1().Nodes().Get(t.Context(), "a", metav1.GetOptions{})
			if err != nil || n.Annotations[failover.PromiseAnnotation] != promise {
				t.Errorf("%s: promised %v %v, want %q", step, n.Annotations, err, promise)
			}
			if got := fr.String(); got != frozen {
				t.Errorf("%s: frozen %s, want %s", step, got, frozen)
			}
			if got := f.Problems(); len(got) != problems {
				t.Errorf("%s: problems %v, want %d", step, got, problems)
			}
		}
		want("the others are a majority", "12s", "[]", 0)
		refuse.Store(true)
		alone.Store(true)
		want("taking back was refused", "12s", "[]", 0)
		cut.Store(true)
		want("so the promise is kept", "12s", "[db]", 1)
		cut.Store(false)
		refuse.Store(false)
		want("the others are no majority", "", "[]", 0)
		cut.Store(true)
		want("and then lost", "", "[]", 1)
		stop()
		stop = start()
		want("it starts again without contact", "", "[]", 1)
		cut.Store(false)
		alone.Store(false)
		want("the others are a majority again", "12s", "[]", 0)
		cut.Store(true)
		want("and then lost at once", "12s", "[db]", 1)
		stop()
		stop = start()
		defer stop()
		want("also over a start", "12s", "[db]", 1)
	})
}

func TestFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pod := func(name string) *corev1.Pod {
			return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: types.UID(name)}, Spec: corev1.PodSpec{NodeName: "a"}}
		}
		client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}}, pod("db"), pod("queue"))
		fr := &freezer{frozen: map[types.UID]bool{}}
		var mu sync.Mutex
		cut := false
		set := func(v bool) { mu.Lock(); defer mu.Unlock(); cut = v }
		f := failover.NewFence(failover.FenceConfig{
			Node: "a", Client: client, Freezer: fr, Movable: func(string) ([]types.UID, error) { return []types.UID{"db", "queue"}, nil },
			Contact: func(ctx context.Context) error {
				mu.Lock()
				defer mu.Unlock()
				if cut {
					return errors.New("no majority")
				}
				return nil
			},
		}, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- f.Run(ctx, func() {}) }()

		time.Sleep(time.Minute)
		n, err := client.CoreV1().Nodes().Get(t.Context(), "a", metav1.GetOptions{})
		if err != nil || n.Annotations[failover.PromiseAnnotation] != "12s" {
			t.Errorf("promised %v %v", n.Annotations, err)
		}
		set(true)
		time.Sleep(9 * s) // the last question was sent up to 2 s before
		if got := fr.String(); got != "[]" {
			t.Errorf("frozen too early: %s", got)
		}
		time.Sleep(4 * s)
		if got := fr.String(); got != "[db queue]" || len(f.Problems()) != 1 {
			t.Errorf("cut off for 13 s: %s, %v", got, f.Problems())
		}
		// Meanwhile the site runs queue elsewhere.
		if err := client.Tracker().Delete(corev1.SchemeGroupVersion.WithResource("pods"), "shop", "queue"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		set(false)
		time.Sleep(2 * s)
		if got := fr.String(); got != "[queue]" || !slices.Contains(fr.killed, "queue") || slices.Contains(fr.killed, "db") {
			t.Errorf("back: %s, killed %v", got, fr.killed)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestMovable(t *testing.T) {
	yes := true
	pod := func(name, owner, claim, note string) *corev1.Pod {
		p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: types.UID(name), OwnerReferences: []metav1.OwnerReference{{Kind: owner, Controller: &yes}}}, Spec: corev1.PodSpec{NodeName: "a"}}
		if claim != "" {
			p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}}}
		}
		if note != "" {
			p.Annotations = map[string]string{failover.KeepAnnotation: note}
		}
		return p
	}
	claim := func(name string) *corev1.PersistentVolumeClaim {
		return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop"}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "pv-" + name}}
	}
	volume := func(name, key string, values ...string) *corev1.PersistentVolume {
		v := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv-" + name}}
		if key != "" {
			v.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{{Key: key, Operator: corev1.NodeSelectorOpIn, Values: values}},
			}}}}
		}
		return v
	}
	elsewhere := pod("elsewhere", "StatefulSet", "", "")
	elsewhere.Spec.NodeName = "b"
	factory := informers.NewSharedInformerFactory(fake.NewClientset(), 0)
	core := factory.Core().V1()
	for _, p := range []*corev1.Pod{
		pod("web", "ReplicaSet", "", ""), pod("plain", "StatefulSet", "", ""), pod("kept", "StatefulSet", "", "keep"), elsewhere,
		pod("local", "StatefulSet", "local", ""), pod("shared", "StatefulSet", "shared", ""), pod("zone", "StatefulSet", "zone", ""), pod("unknown", "StatefulSet", "unknown", ""),
	} {
		if err := core.Pods().Informer().GetStore().Add(p); err != nil {
			t.Fatal(err)
		}
	}
	for _, x := range []struct{ claim, volume any }{
		{claim("local"), volume("local", corev1.LabelHostname, "a")}, {claim("shared"), volume("shared", "")}, {claim("zone"), volume("zone", "topology.kubernetes.io/zone", "z")},
	} {
		if err := errors.Join(core.PersistentVolumeClaims().Informer().GetStore().Add(x.claim), core.PersistentVolumes().Informer().GetStore().Add(x.volume)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := failover.Movable(core.Pods().Lister(), core.PersistentVolumeClaims().Lister(), core.PersistentVolumes().Lister())("a")
	if want := []types.UID{"plain", "shared", "unknown", "zone"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v %v, want %v", got, err, want)
	}
}

// TestCgroups freezes real processes in the layouts that kubelets make.
func TestCgroups(t *testing.T) {
	const uid = "0b6f2a0e-1111-2222-3333-444455556666"
	for _, row := range []struct{ version, root, under, dir string }{
		{"2", cgroup2(), "", "kubepods/burstable/pod" + uid},
		{"2, systemd", cgroup2(), "", "kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod" + strings.ReplaceAll(uid, "-", "_") + ".slice"},
		{"1", "/sys/fs/cgroup/freezer", "freezer", "kubepods/pod" + uid},
	} {
		t.Run("version "+row.version, func(t *testing.T) {
			if _, err := os.Stat(filepath.Join(row.root, "cgroup.procs")); row.root == "" || err != nil || os.Geteuid() != 0 {
				t.Skip("needs root and such control groups")
			}
			top := filepath.Join(row.root, fmt.Sprintf("atoll-test-%d", os.Getpid()))
			pod := filepath.Join(top, row.dir)
			container := filepath.Join(pod, "c1")
			if err := os.MkdirAll(container, 0o755); err != nil {
				t.Skipf("cannot make a control group: %v", err)
			}
			t.Cleanup(func() {
				for dir := container; dir != row.root; dir = filepath.Dir(dir) {
					err := os.Remove(dir)
					for began := time.Now(); err != nil && time.Since(began) < time.Minute; err = os.Remove(dir) {
						time.Sleep(10 * time.Millisecond) // until what was killed is gone
					}
					if err != nil {
						t.Errorf("left behind: %v", err)
					}
				}
			})
			root := top
			if row.under != "" { // version 1 is looked for in the folder of its controller
				root = t.TempDir()
				if err := os.Symlink(top, filepath.Join(root, row.under)); err != nil {
					t.Fatal(err)
				}
			}
			c := failover.Cgroups{Root: root}
			if err := c.Usable(); err != nil {
				t.Fatal(err)
			}
			freezeAndKill(t, c, container, uid)
		})
	}
}

// A server that was put out of its site ends what runs on it; the folders are those of control groups, the processes are real.
func TestCgroupsKillAll(t *testing.T) {
	root := t.TempDir()
	if err := os.WriteFile(filepath.Join(root, "cgroup.controllers"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var all []*exec.Cmd
	for i, dir := range []string{"kubepods/pod%s/c1", "kubepods/burstable/pod%s/c1"} {
		cmd := exec.Command("sleep", "600")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Process.Kill() })
		all = append(all, cmd)
		dir = filepath.Join(root, fmt.Sprintf(dir, fmt.Sprintf("0b6f2a0e-1111-2222-3333-44445555666%d", i)))
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(fmt.Sprintln(cmd.Process.Pid)), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := (failover.Cgroups{Root: root}).KillAll(); err != nil {
		t.Fatal(err)
	}
	for _, cmd := range all {
		if err := cmd.Wait(); err == nil || err.Error() != "signal: killed" {
			t.Errorf("it ended with %v", err)
		}
	}
}

func cgroup2() string {
	for _, dir := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		if _, err := os.Stat(filepath.Join(dir, "cgroup.controllers")); err == nil {
			return dir
		}
	}
	return ""
}

func freezeAndKill(t *testing.T, c failover.Cgroups, container string, uid types.UID) {
	cmd := exec.Command("sh", "-c", "while :; do echo; sleep 0.01; done")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = c.Thaw(uid); <-ended })
	lines := make(chan struct{}, 1)
	go func() {
		defer close(ended)
		buf := make([]byte, 64)
		for {
			if _, err := out.Read(buf); err != nil {
				_ = cmd.Wait()
				return
			}
			select {
			case lines <- struct{}{}:
			default:
			}
		}
	}()
	if err := os.WriteFile(filepath.Join(container, "cgroup.procs"), []byte(fmt.Sprint(cmd.Process.Pid)), 0); err != nil {
		t.Fatal(err)
	}
	speaks := func(within time.Duration) bool {
		select {
		case <-lines:
			return true
		case <-time.After(within):
			return false
		}
	}
	quiet := func() bool { // some lines are on their way
		for range 20 {
			if !speaks(300 * time.Millisecond) {
				return true
			}
		}
		return false
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if !speaks(time.Minute) {
		t.Fatal("the process says nothing")
	}
	must(c.Freeze(uid))
	if frozen, err := c.Frozen(); err != nil || !slices.Equal(frozen, []types.UID{uid}) {
		t.Fatalf("frozen: %v %v", frozen, err)
	}
	if !quiet() {
		t.Fatal("it goes on although frozen")
	}
	must(c.Thaw(uid))
	if !speaks(time.Minute) {
		t.Fatal("it does not go on")
	}
	must(c.Freeze(uid))
	must(c.Kill(uid))
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Fatal("not killed")
	}
	if frozen, err := c.Frozen(); err != nil || len(frozen) != 1 {
		t.Errorf("after the end: %v %v", frozen, err)
	}
	must(c.Freeze("00000000-0000-0000-0000-000000000000")) // no such pod: fine
}
