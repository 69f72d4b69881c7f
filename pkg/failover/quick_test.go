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
	"github.com/atollhq/atoll/pkg/failover"
)

func TestQuickFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}},
			&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "db", Namespace: "shop", UID: "db"}, Spec: corev1.PodSpec{NodeName: "a"}})
		var cut, refuse, patient atomic.Bool
		client.PrependReactor("patch", "nodes", func(kubetesting.Action) (bool, runtime.Object, error) {
			return refuse.Load(), nil, errors.New("refused")
		})
		fr := &freezer{frozen: map[types.UID]bool{}}
		fence := failover.NewFence(failover.FenceConfig{
			Node: "a", Client: client, Freezer: fr, Movable: func(string) ([]types.UID, error) { return []types.UID{"db"}, nil },
			Quick: func() bool { return !patient.Load() },
			Contact: func(ctx context.Context) error {
				if cut.Load() {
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
		want("steady contact", 2*s, "4s", "[]")
		cut.Store(true)
		want("an election", 2*s, "4s", "[]")
		cut.Store(false)
		want("after the election", 5*s, "4s", "[]")
		cut.Store(true)
		want("a cut", 4*s, "4s", "[db]")
		cut.Store(false)
		want("a needless freeze ends with the first answer", s, "12s", "[]")
		want("steady again", 61*s, "4s", "[]")

		refuse.Store(true)
		patient.Store(true)
		want("the long promise is not published", 10*s, "4s", "[]")
		cut.Store(true)
		want("so the short one is obeyed", 4*s, "4s", "[db]")
		patient.Store(false)
		cut.Store(false)
		want("no thaw without a write to the Node", 10*s, "4s", "[db]")
		taint(corev1.Taint{Key: corev1.TaintNodeOutOfService})
		refuse.Store(false)
		want("no thaw while the pods are being removed", 10*s, "12s", "[db]")
		taint()
		want("back in service", 61*s, "4s", "[]")
		stop()
		want("an orderly stop", s, "12s", "[]")
	})
}

func TestWhenAShortPromiseEnds(t *testing.T) {
	for _, row := range []struct {
		name                    string
		quick, guarded, answers bool
		out                     time.Duration
	}{
		{"replicated volumes only", true, true, false, 5500 * time.Millisecond},
		{"other storage", true, false, false, 10 * s},
		{"quorum has just returned", false, false, false, 18 * s},
		{"the machine answers", true, true, true, time.Minute},
	} {
		node := failover.Node{Name: "c", Ready: "True", Promise: 4 * s, ContactKnown: true, Quick: row.quick, Guarded: row.guarded}
		for ; node.Contact < time.Minute; node.Contact += 100 * time.Millisecond {
			if node.Lease = node.Contact; !row.answers {
				node.LAN = max(0, node.Contact-2*s)
			}
			d := failover.DefaultSettings().Decide(failover.Site{Leading: true, Quorum: true}, []failover.Node{{Name: "a"}, {Name: "b"}, node})
			if len(d.Actions) > 0 {
				if node.Ready = "Unknown"; d.Actions[0].Kind == failover.TakeOut {
					break
				}
			}
		}
		if node.Contact != row.out {
			t.Errorf("%s: out of service after %s, want %s", row.name, node.Contact, row.out)
		}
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
