package failover_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/failover/fitness"
)

// site is three nodes and the controller on the first.
type site struct {
	t      *testing.T
	client *fake.Clientset
	c      *failover.Controller

	mu      sync.Mutex
	dead    map[string]bool      // the machine is off: no lease, no contact, no answer on the LAN
	hung    map[string]bool      // only the process has ended
	loss    float64              // of answers on the LAN, and of renewals
	heard   map[string]time.Time // by the datastore group
	rnd     *rand.Rand
	leading bool
	taken   string // address of a dead machine that another one has now
}

const s = time.Second

var names = []string{"a", "b", "c"}

func address(i int) string { return fmt.Sprintf("192.168.1.%d", i+1) }

func start(t *testing.T) *site {
	x := &site{t: t, client: fake.NewClientset(), dead: map[string]bool{}, hung: map[string]bool{}, heard: map[string]time.Time{}, rnd: rand.New(rand.NewPCG(1, 2)), leading: true}
	ctx, cancel := context.WithCancel(t.Context())
	for i, name := range names {
		x.must(x.client.Tracker().Add(&corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{failover.PromiseAnnotation: "12s"}},
			Status: corev1.NodeStatus{
				Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address(i)}},
				Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastHeartbeatTime: metav1.Now()}},
			},
		}))
		x.must(x.client.Tracker().Add(&coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: corev1.NamespaceNodeLease, ResourceVersion: "0"}}))
		x.must(x.client.Tracker().Add(&corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: "db-" + name, Namespace: "shop", UID: "u-" + "x"}, Spec: corev1.PodSpec{NodeName: name},
			Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}},
		}))
	}
	factory := informers.NewSharedInformerFactory(x.client, 0)
	x.c = failover.New(failover.Config{
		Client: x.client, Factory: factory, Quorum: func() bool { return true },
		Leading: func() bool { x.mu.Lock(); defer x.mu.Unlock(); return x.leading },
		Heard: func(n *corev1.Node) (time.Duration, bool) {
			x.mu.Lock()
			defer x.mu.Unlock()
			at, ok := x.heard[n.Name]
			return time.Since(at), ok
		},
		Answers: func(_ context.Context, addr netip.Addr) bool {
			x.mu.Lock()
			defer x.mu.Unlock()
			if addr.String() == x.taken {
				return true
			}
			for i, name := range names {
				if address(i) == addr.String() {
					return !x.dead[name] && x.rnd.Float64() >= x.loss
				}
			}
			return false
		},
		Movable: func(string) ([]types.UID, error) { return []types.UID{"u"}, nil },
		Silence: func(*corev1.Node) (time.Duration, bool) { return 0, false }, Steady: func() bool { return false },
		Removed: func(*corev1.Node) bool { return false }, Guarded: func(string) bool { return false },
		Standings: func() map[string]fitness.Standing { return nil },
	}, slog.New(slog.DiscardHandler))
	var wg sync.WaitGroup
	factory.Start(ctx.Done())
	for _, name := range names {
		wg.Go(func() { x.live(ctx, name) })
	}
	wg.Go(func() {
		if err := x.c.Run(ctx, func() {}); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); wg.Wait(); factory.Shutdown() })
	return x
}

func (x *site) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

// live renews the lease of a node every 10 s as a kubelet does, later when it gets lost, and talks to the group twice a second.
func (x *site) live(ctx context.Context, name string) {
	version, next := 1, time.Now()
	for ctx.Err() == nil {
		x.mu.Lock()
		up := !x.dead[name] && !x.hung[name]
		lost := x.rnd.Float64() < x.loss
		if up && !lost {
			x.heard[name] = time.Now()
		}
		x.mu.Unlock()
		if up && !time.Now().Before(next) {
			next = time.Now().Add(10 * s)
			if lost { // and tried again
				next = time.Now().Add(time.Second)
			} else {
				version++
				lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: corev1.NamespaceNodeLease, ResourceVersion: fmt.Sprint(version)}}
				if _, err := x.client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Update(ctx, lease, metav1.UpdateOptions{}); err != nil && ctx.Err() == nil {
					x.t.Error(err)
				}
			}
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func (x *site) set(f func()) { x.mu.Lock(); defer x.mu.Unlock(); f() }

func (x *site) node(name string) (ready string, out bool) {
	n, err := x.client.CoreV1().Nodes().Get(x.t.Context(), name, metav1.GetOptions{})
	x.must(err)
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady {
			ready = string(c.Status)
		}
	}
	for _, taint := range n.Spec.Taints {
		out = out || taint.Key == corev1.TaintNodeOutOfService
	}
	return ready, out
}

func (x *site) setReady(name string) {
	x.setStatus(name, func(s *corev1.NodeStatus) { s.Conditions[0].Status = corev1.ConditionTrue })
}

func (x *site) setStatus(name string, change func(*corev1.NodeStatus)) {
	n, err := x.client.CoreV1().Nodes().Get(x.t.Context(), name, metav1.GetOptions{})
	x.must(err)
	change(&n.Status)
	_, err = x.client.CoreV1().Nodes().UpdateStatus(x.t.Context(), n, metav1.UpdateOptions{})
	x.must(err)
}

// writes returns what was changed, other than by the kubelets of the test.
func (x *site) writes() (out []string) {
	for _, a := range x.client.Actions() {
		if a.GetVerb() == "patch" || a.GetVerb() == "delete" {
			out = append(out, a.GetVerb()+" "+a.GetResource().Resource+"/"+a.GetSubresource())
		}
	}
	return out
}

func (x *site) pods() string {
	list, err := x.client.CoreV1().Pods("shop").List(x.t.Context(), metav1.ListOptions{})
	x.must(err)
	var out []string
	for _, p := range list.Items {
		out = append(out, p.Name+"="+string(p.Status.Conditions[0].Status))
	}
	return strings.Join(out, " ")
}

func TestDeadNodeGoesAndComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := start(t)
		time.Sleep(40 * s)
		x.set(func() { x.dead["c"] = true })
		time.Sleep(17 * s)
		if ready, out := x.node("c"); ready != "Unknown" || out {
			t.Fatalf("after 17 s: ready %s, out of service %v", ready, out)
		}
		if got := x.pods(); got != "db-a=True db-b=True db-c=False" {
			t.Errorf("after 17 s: %s", got)
		}
		time.Sleep(4 * s)
		if ready, out := x.node("c"); ready != "Unknown" || !out {
			t.Fatalf("after 21 s: ready %s, out of service %v", ready, out)
		}
		if got := x.pods(); got != "db-a=True db-b=True" {
			t.Errorf("after 21 s: %s", got)
		}
		if p := x.c.Problems(); len(p) != 1 {
			t.Errorf("problems: %v", p)
		}
		time.Sleep(10 * time.Minute)
		x.set(func() { x.dead["c"] = false })
		time.Sleep(5 * s)
		if _, out := x.node("c"); !out {
			t.Error("brought back before it was ready")
		}
		x.setReady("c")
		time.Sleep(5 * s)
		if _, out := x.node("c"); !out {
			t.Error("brought back too early")
		}
		time.Sleep(10 * s)
		if _, out := x.node("c"); out {
			t.Error("not brought back")
		}
		if p := x.c.Problems(); len(p) != 0 {
			t.Errorf("problems: %v", p)
		}
	})
}

func TestLossAndJitterEvictNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := start(t)
		x.set(func() { x.loss = 0.05 })
		time.Sleep(30 * time.Minute)
		x.set(func() { x.loss = 0.3 })
		time.Sleep(5 * time.Minute)
		if w := x.writes(); len(w) != 0 {
			t.Errorf("written: %v", w)
		}
	})
}

func TestPodsOfTooManyDeadNodesOnlyLeaveTheirServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := start(t)
		time.Sleep(30 * s)
		x.set(func() { x.dead["b"], x.dead["c"] = true, true })
		time.Sleep(10 * time.Minute)
		if w := x.writes(); !slices.Equal(w, []string{"patch pods/status", "patch pods/status"}) {
			t.Errorf("written: %v", w)
		}
	})
}

func TestWhatIsNotDeadIsLeftAlone(t *testing.T) {
	for _, row := range []struct {
		name    string
		happens func(*site)
	}{
		{"only the process has ended", func(x *site) { x.hung["c"] = true }},
		{"another server leads", func(x *site) { x.leading, x.dead["c"] = false, true }},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := start(t)
				time.Sleep(30 * s)
				x.set(func() { row.happens(x) })
				time.Sleep(10 * time.Minute)
				if w := x.writes(); len(w) != 0 {
					t.Errorf("written: %v", w)
				}
			})
		})
	}
}

// The router gives the address of a dead machine to another one. If that is of the site, its answers are no sign of life, but for the first minutes, in which
// all may have new addresses and be starting again. Of a stranger nobody knows, and a person is told what waits.
func TestAnotherMachineHasTheAddress(t *testing.T) {
	for _, ofSite := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			x := start(t)
			time.Sleep(30 * s)
			x.set(func() { x.dead["c"], x.taken = true, address(2) })
			if ofSite {
				x.setStatus("b", func(s *corev1.NodeStatus) { s.Addresses[0].Address = address(2) })
			}
			time.Sleep(2 * time.Minute)
			if w := x.writes(); len(w) != 0 {
				t.Errorf("written: %v", w)
			}
			x.setStatus("c", func(s *corev1.NodeStatus) { s.Conditions[0].Status = corev1.ConditionUnknown }) // by upstream, after three minutes
			time.Sleep(2 * time.Minute)
			if _, out := x.node("c"); out != ofSite {
				t.Errorf("out of service %v; the other machine is of the site: %v", out, ofSite)
			}
			want := map[bool]string{true: "node c is dead", false: "node c is silent, and its pods of StatefulSets or with replicated volumes (1) wait for it"}[ofSite]
			if p := x.c.Problems(); len(p) != 1 || p[0].Error() != want {
				t.Errorf("problems: %v, want %s", p, want)
			}
		})
	}
}

// TestHistoryCounts has the second server begin to lead after the node has died: it acts on what it saw before.
func TestHistoryCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := start(t)
		x.set(func() { x.leading = false })
		time.Sleep(40 * s)
		x.set(func() { x.dead["c"] = true })
		time.Sleep(16 * s)
		x.set(func() { x.leading = true })
		time.Sleep(2 * s)
		if ready, _ := x.node("c"); ready != "Unknown" {
			t.Errorf("ready %s", ready)
		}
	})
}

func TestATaintOfAPersonStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := start(t)
		n, err := x.client.CoreV1().Nodes().Get(t.Context(), "c", metav1.GetOptions{})
		x.must(err)
		n.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Value: "nodeshutdown", Effect: corev1.TaintEffectNoExecute}}
		_, err = x.client.CoreV1().Nodes().Update(t.Context(), n, metav1.UpdateOptions{})
		x.must(err)
		time.Sleep(time.Minute)
		if _, out := x.node("c"); !out || len(x.writes()) != 0 {
			t.Errorf("out of service %v, written %v", out, x.writes())
		}
	})
}
