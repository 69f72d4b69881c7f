package failover_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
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

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

func TestQuickFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}},
			&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "db", Namespace: "shop", UID: "db"}, Spec: corev1.PodSpec{NodeName: "a"}})
		var cut, leaderless, refuse, patient atomic.Bool
		client.PrependReactor("patch", "nodes", func(kubetesting.Action) (bool, runtime.Object, error) {
			return refuse.Load(), nil, errors.New("refused")
		})
		fr := &freezer{frozen: map[types.UID]bool{}}
		fence := failover.NewFence(failover.FenceConfig{
			Node: "a", Client: client, Freezer: fr, Movable: func(string) ([]types.UID, error) { return []types.UID{"db"}, nil },
			Quick: func() bool { return !patient.Load() },
			Contact: func(ctx context.Context) error {
				if cut.Load() || leaderless.Load() {
					<-ctx.Done()
				}
				return ctx.Err()
			},
		}, slog.New(slog.DiscardHandler))
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { _ = fence.Run(ctx, func() {}) })
		running.Go(func() {
			for range loop.Every(ctx, 200*time.Millisecond) {
				if !cut.Load() {
					fence.Renew(time.Now())
				}
			}
		})
		node := func() *corev1.Node {
			n, err := client.CoreV1().Nodes().Get(t.Context(), "a", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		taint := func(taints ...corev1.Taint) {
			n := node()
			n.Spec.Taints = taints
			if _, err := client.CoreV1().Nodes().Update(t.Context(), n, metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		want := func(step string, after time.Duration, promise, frozen string) {
			t.Helper()
			time.Sleep(after)
			if got := node().Annotations[failover.PromiseAnnotation]; got != promise || fr.String() != frozen {
				t.Errorf("%s: promised %q and froze %s, want %q and %s", step, got, fr, promise, frozen)
			}
		}
		want("the first minute", 59*s+time.Millisecond, "12s", "[]")
		want("steady contact", 2*s, "2s", "[]")
		leaderless.Store(true)
		want("a long election", 10*s, "2s", "[]")
		leaderless.Store(false)
		want("after the election", 5*s, "2s", "[]")
		refuse.Store(true)
		cut.Store(true)
		want("a short cut", 3*s, "2s", "[db]")
		cut.Store(false)
		want("nobody can have taken over, so the thaw needs no write", 200*time.Millisecond, "2s", "[]")
		refuse.Store(false)
		cut.Store(true)
		want("a cut", 4*s, "2s", "[db]")
		cut.Store(false)
		want("a needless freeze ends with the first answer", s, "12s", "[]")
		want("steady again", 61*s, "2s", "[]")

		refuse.Store(true)
		patient.Store(true)
		want("the long promise is not published", 10*s, "2s", "[]")
		cut.Store(true)
		want("so the short one is obeyed", 4*s, "2s", "[db]")
		patient.Store(false)
		cut.Store(false)
		want("no thaw without a write to the Node", 10*s, "2s", "[db]")
		taint(corev1.Taint{Key: corev1.TaintNodeOutOfService})
		refuse.Store(false)
		want("no thaw while the pods are being removed", 10*s, "12s", "[db]")
		taint()
		want("back in service", 61*s, "2s", "[]")
		stop()
		want("an orderly stop", s, "12s", "[]")
	})
}

// The model fails the test whenever the database could answer on two machines.
func TestACableIsOut(t *testing.T) {
	for _, milliseconds := range []time.Duration{1500, 2200, 3000, 3200, 3300, 3400, 3500, 3700, 6000} {
		length := milliseconds * time.Millisecond
		synctest.Test(t, func(t *testing.T) {
			m := newModel(t, uint64(length))
			time.Sleep(m.around("phase", s))
			x := m.database()
			m.set(x, faults{unplugged: true})
			time.Sleep(length)
			m.set(x, faults{})
			time.Sleep(3 * s)
			if moved := m.database() != x; (moved && length <= 3*s) || (!moved && length >= 4*s) {
				t.Errorf("after a cut of %s, the database has moved: %t", length, moved)
			}
			if len(m.running()) != 1 || unfit.Silent(m.node(x)) {
				t.Errorf("after a cut of %s, the database runs on %v, and the Node has %v", length, m.running(), m.node(x).Annotations)
			}
		})
	}
}

func TestADeadServerLosesItsTrafficAndThenItsPods(t *testing.T) {
	for name, victim := range map[string]func(*model) *machine{"a follower": (*model).database, "the leader": (*model).leader} {
		synctest.Test(t, func(t *testing.T) {
			m := newModel(t, 1)
			x := victim(m)
			m.inflict(sickness{run: lasting(faults{off: true})}, x)
			time.Sleep(1300 * time.Millisecond)
			if !unfit.Silent(m.node(x)) || len(m.tainted()) > 0 {
				t.Errorf("%s is not merely shunned: %+v", name, m.node(x))
			}
			time.Sleep(2400 * time.Millisecond)
			if !slices.Equal(m.tainted(), []string{x.name}) {
				t.Errorf("%s is still in service", name)
			}
		})
	}
}

func TestReplicatedClaimsAreFenced(t *testing.T) {
	for _, row := range []struct {
		owner            string
		drivers          []string
		movable, guarded bool
	}{
		{"ReplicaSet", []string{volumeapi.DriverName}, true, true},
		{"Job", []string{volumeapi.DriverName}, true, true},
		{"StatefulSet", []string{volumeapi.DriverName}, true, true},
		{"ReplicaSet", []string{volumeapi.DriverName, "nfs"}, true, false},
		{"StatefulSet", nil, true, false},
		{"ReplicaSet", []string{"nfs"}, false, true},
	} {
		core := informers.NewSharedInformerFactory(fake.NewClientset(), 0).Core().V1()
		pod := &corev1.Pod{Spec: corev1.PodSpec{NodeName: "a"}, ObjectMeta: metav1.ObjectMeta{
			Name: "p", Namespace: "shop", UID: "p", OwnerReferences: []metav1.OwnerReference{{Kind: row.owner, Controller: new(true)}},
		}}
		err := core.Pods().Informer().GetStore().Add(pod)
		for _, name := range row.drivers {
			source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{VolumeSource: source})
			claim, volume := &corev1.PersistentVolumeClaim{}, &corev1.PersistentVolume{}
			claim.Namespace, claim.Name, claim.Spec.VolumeName = "shop", name, name
			volume.Name, volume.Spec.CSI = name, &corev1.CSIPersistentVolumeSource{Driver: name}
			err = errors.Join(err, core.PersistentVolumeClaims().Informer().GetStore().Add(claim), core.PersistentVolumes().Informer().GetStore().Add(volume))
		}
		pods, claims, volumes := core.Pods().Lister(), core.PersistentVolumeClaims().Lister(), core.PersistentVolumes().Lister()
		uids, listErr := failover.Movable(pods, claims, volumes)("a")
		guarded := failover.Guarded(pods, claims, volumes)("a")
		if err := errors.Join(err, listErr); err != nil || slices.Contains(uids, "p") != row.movable || guarded != row.guarded {
			t.Errorf("%+v: movable %v, guarded %t, %v", row, uids, guarded, err)
		}
	}
}
