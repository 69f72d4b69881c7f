package controllers

import (
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/events"
	"k8s.io/kubernetes/pkg/scheduler"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/latest"
	frameworkruntime "k8s.io/kubernetes/pkg/scheduler/framework/runtime"

	"github.com/atollhq/atoll/internal/checktest"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

var must = checktest.NoError

// simulate starts the runtime's signal handling first: the scheduler uses it, and it cannot begin in a synctest bubble.
func simulate(t *testing.T, test func(*testing.T)) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGUSR2)
	defer signal.Reset(syscall.SIGUSR2)
	synctest.Test(t, test)
}

func testNode(name string) *corev1.Node {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	n.Status.Allocatable = corev1.ResourceList{"pods": resource.MustParse("100"), "cpu": resource.MustParse("1"), "memory": resource.MustParse("2Gi")}
	return n
}

func testPod(name, node string, phase corev1.PodPhase) *corev1.Pod {
	claim := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name), ResourceVersion: "1"},
		Spec: corev1.PodSpec{
			NodeName: node, SchedulerName: corev1.DefaultSchedulerName,
			Containers: []corev1.Container{{Name: "main"}}, Volumes: []corev1.Volume{{Name: "data", VolumeSource: claim}},
		},
		Status: corev1.PodStatus{Phase: phase},
	}
}

// schedule runs upstream's scheduler on the nodes n2 and n3, the claim shop/data and objects. The fake API does not act
// on a binding, so only the scheduler's own cache knows where a pod went.
func schedule(t *testing.T, driver string, objects ...runtime.Object) *fake.Clientset {
	t.Helper()
	return startScheduler(t, fakeSite(driver, objects...))
}

func fakeSite(driver string, objects ...runtime.Object) *fake.Clientset {
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}}
	pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: driver, VolumeHandle: "pv"}
	client := fake.NewClientset(append(objects, testNode("n2"), testNode("n3"), pv, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data", Annotations: map[string]string{"pv.kubernetes.io/bind-completed": "yes"}},
		Spec:       corev1.PersistentVolumeClaimSpec{VolumeName: "pv"},
	})...)
	client.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, nil })
	return client
}

func startScheduler(t *testing.T, client *fake.Clientset) *fake.Clientset {
	t.Helper()
	enablePlugins()
	cfg, err := latest.Default()
	must(t, err)
	factory := informers.NewSharedInformerFactory(client, 0)
	sched, err := scheduler.New(t.Context(), client, factory, nil, func(string) events.EventRecorderLogger { return &events.FakeRecorder{} },
		scheduler.WithProfiles(cfg.Profiles...), scheduler.WithFrameworkOutOfTreeRegistry(frameworkruntime.Registry{
			sharedClaimsName: newSharedClaims, tradeFirstName: newTradeFirst,
		}))
	must(t, err)
	must(t, confineAntiAffinity(t.Context(), factory))
	factory.Start(t.Context().Done())
	synctest.Wait()
	go sched.Run(t.Context())
	t.Cleanup(func() { time.Sleep(time.Minute) }) // upstream's goroutines end after a sleep
	return client
}

// placed counts the pods bound to each node after a second of simulated time.
func placed(client *fake.Clientset) map[string]int {
	time.Sleep(time.Second)
	nodes := map[string]int{}
	for _, action := range client.Actions() {
		if create, ok := action.(clienttesting.CreateAction); ok {
			if binding, ok := create.GetObject().(*corev1.Binding); ok {
				nodes[binding.Target.Name]++
			}
		}
	}
	return nodes
}

func TestPodsOfAClaimStayTogether(t *testing.T) {
	foreign := testPod("db", "n1", corev1.PodRunning)
	foreign.Namespace = "other"
	for _, row := range []struct {
		name, driver string
		present      []runtime.Object
		want         string
	}{
		{"created at once", volumeapi.DriverName, nil, ":3]"},
		{"beside the pod with the mount", volumeapi.DriverName,
			[]runtime.Object{testPod("db", "n1", corev1.PodRunning), testPod("stuck", "n2", corev1.PodPending)}, "[n1:3]"},
		{"a namesake in another namespace", volumeapi.DriverName, []runtime.Object{foreign, testPod("db2", "n2", corev1.PodPending)}, "[n2:3]"},
		{"another driver", "nfs.example", nil, "[n1:1 n2:1 n3:1]"},
	} {
		simulate(t, func(t *testing.T) {
			client := schedule(t, row.driver, append(row.present, testNode("n1"), testPod("a", "", ""), testPod("b", "", ""), testPod("c", "", ""))...)
			if got := fmt.Sprint(placed(client)); !strings.HasSuffix(got, row.want) {
				t.Errorf("%s: the pods are on %s, want %s", row.name, got, row.want)
			}
		})
	}
}

func TestPodsLeaveADrainedOrDeadNode(t *testing.T) {
	for _, dead := range []bool{false, true} {
		simulate(t, func(t *testing.T) {
			node, old := testNode("n1"), testPod("db", "n1", corev1.PodRunning)
			node.Spec.Unschedulable = true
			client := schedule(t, volumeapi.DriverName, node, old, testPod("a", "", ""), testPod("b", "", ""))
			if got := placed(client); len(got) > 0 {
				t.Fatalf("pods are on %v while the volume is in use on n1", got)
			}
			waiting, err := client.CoreV1().Pods("shop").Get(t.Context(), "a", metav1.GetOptions{})
			must(t, err)
			if got := fmt.Sprint(waiting.Status.Conditions); !strings.Contains(got, "cannot mount claim data while a pod on n1 uses it") {
				t.Errorf("the waiting pod says %s", got)
			}
			if dead {
				node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
				_, err = client.CoreV1().Nodes().UpdateStatus(t.Context(), node, metav1.UpdateOptions{})
			} else {
				old.DeletionTimestamp, old.ResourceVersion = new(metav1.Now()), "2"
				_, err = client.CoreV1().Pods("shop").Update(t.Context(), old, metav1.UpdateOptions{})
			}
			must(t, err)
			if got := placed(client); got["n2"] != 2 && got["n3"] != 2 {
				t.Errorf("dead node: %v: the pods are on %v, want both on another node", dead, got)
			}
		})
	}
}
