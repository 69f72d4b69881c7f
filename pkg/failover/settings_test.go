package failover_test

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/flowcontrol"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/controller/nodelifecycle"
	"k8s.io/kubernetes/pkg/controller/nodelifecycle/scheduler"

	"github.com/atollhq/atoll/pkg/failover"
)

// At the first start no node is Ready, and upstream stops evictions. With the rate that it is given they go on afterwards.
func TestEvictionsGoOn(t *testing.T) {
	rate, err := strconv.ParseFloat(failover.Upstream().ControllerManager["node-eviction-rate"], 32)
	if err != nil {
		t.Fatal(err)
	}
	queue := scheduler.NewRateLimitedTimedQueue(flowcontrol.NewTokenBucketRateLimiter(float32(rate), scheduler.EvictionRateLimiterBurst))
	queue.SwapLimiter(0)
	queue.SwapLimiter(float32(rate))
	queue.Add("n1", "uid")
	evicted := false
	for deadline := time.Now().Add(time.Minute); !evicted && time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		queue.Try(klog.Background(), func(scheduler.TimedValue) (bool, time.Duration) {
			evicted = true
			return true, 0
		})
	}
	if !evicted {
		t.Error("no node is evicted any more")
	}
}

// Four tills are off, and a server of three dies: upstream does not take that for a fault of the network, in which it would leave all pods where they are.
func TestTillsThatAreOffStopNoEviction(t *testing.T) {
	threshold, err := strconv.ParseFloat(failover.Upstream().ControllerManager["unhealthy-zone-threshold"], 32)
	if err != nil {
		t.Fatal(err)
	}
	client := fake.NewClientset()
	f := informers.NewSharedInformerFactory(client, 0)
	controller, err := nodelifecycle.NewNodeLifecycleController(t.Context(), f.Coordination().V1().Leases(), f.Core().V1().Pods(), f.Core().V1().Nodes(), f.Apps().V1().DaemonSets(),
		client, time.Second, time.Second, time.Second, 1, 0.01, 50, float32(threshold))
	if err != nil {
		t.Fatal(err)
	}
	state := func(ready, silent int) any {
		var nodes []*corev1.NodeCondition
		for i := range ready + silent {
			nodes = append(nodes, &corev1.NodeCondition{Status: map[bool]corev1.ConditionStatus{true: corev1.ConditionTrue, false: corev1.ConditionUnknown}[i < ready]})
		}
		_, s := controller.ComputeZoneState(nodes)
		return s
	}
	if well, night := state(7, 0), state(2, 5); night != well {
		t.Errorf("the state of the site is %v, and %v with five of seven nodes away", well, night)
	}
}

// eventless is a client whose Events go nowhere: upstream sends them past the fake one.
type eventless struct{ kubernetes.Interface }

func (c eventless) CoreV1() corev1client.CoreV1Interface { return coreEventless{c.Interface.CoreV1()} }

type coreEventless struct{ corev1client.CoreV1Interface }

func (coreEventless) RESTClient() rest.Interface {
	return corev1client.NewForConfigOrDie(&rest.Config{Transport: nowhere{}}).RESTClient()
}

type nowhere struct{}

func (nowhere) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New("nowhere") }

// A switch is off for a minute, and with it all tills: nobody takes them for dead. Those that stay away are.
func TestASwitchIsStartedAgain(t *testing.T) {
	args := failover.Upstream().ControllerManager
	period, err := time.ParseDuration(args["node-monitor-period"])
	if err != nil {
		t.Fatal(err)
	}
	grace, err := time.ParseDuration(args["node-monitor-grace-period"])
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset()
		heard := func(name string) *coordinationv1.Lease {
			now := metav1.NowMicro()
			return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: corev1.NamespaceNodeLease}, Spec: coordinationv1.LeaseSpec{RenewTime: &now}}
		}
		for _, name := range []string{"server", "till-1", "till-2", "till-3"} {
			node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{
				{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastHeartbeatTime: metav1.Now(), LastTransitionTime: metav1.Now()},
			}}}
			if err := errors.Join(client.Tracker().Add(node), client.Tracker().Add(heard(name))); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		f := informers.NewSharedInformerFactory(client, 0)
		controller, err := nodelifecycle.NewNodeLifecycleController(ctx, f.Coordination().V1().Leases(), f.Core().V1().Pods(), f.Core().V1().Nodes(), f.Apps().V1().DaemonSets(),
			eventless{client}, period, time.Minute, grace, 2, 0.01, 50, 1.1)
		if err != nil {
			t.Fatal(err)
		}
		f.Start(ctx.Done())
		done := make(chan struct{})
		go func() { controller.Run(ctx); close(done) }()
		dead := func() (count int) {
			nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range nodes.Items {
				if n.Status.Conditions[0].Status != corev1.ConditionTrue || len(n.Spec.Taints) > 0 {
					count++
				}
			}
			return count
		}
		for i := range 24 {
			time.Sleep(10 * time.Second)
			if _, err := client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Update(ctx, heard("server"), metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
			if i == 6 && dead() != 0 {
				t.Errorf("after %d s %d nodes are taken for dead", 10*i+10, dead())
			}
		}
		if dead() != 3 {
			t.Errorf("after four minutes %d nodes are taken for dead", dead())
		}
		cancel()
		<-done
		f.Shutdown()
	})
}
