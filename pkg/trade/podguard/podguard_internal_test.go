package podguard

import (
	"context"
	"log/slog"
	"slices"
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

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

// node is a kubelet.
type node struct {
	mu      sync.Mutex
	evicted []string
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
