package passthrough

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestDeviceClassesFollowTheSettings(t *testing.T) {
	object := func(name, manager string) *resourceapi.DeviceClass {
		return &resourceapi.DeviceClass{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{managedByLabel: manager}}}
	}
	client := fake.NewClientset(object("edited", driverName), object("removed", driverName), object("gpu", "Helm"), object("other", "Helm"))
	c := &Controller{Client: client}
	classes := []settings.DeviceClass{{Name: "edited"}, {Name: "gpu"}, {Name: "new"}}
	checktest.NoError(t, c.reconcileClasses(t.Context(), classes))
	selectors := map[string]int{}
	for _, class := range checktest.Must(client.ResourceV1().DeviceClasses().List(t.Context(), metav1.ListOptions{})).Items {
		selectors[class.Name] = len(class.Spec.Selectors)
	}
	wantEqual(t, fmt.Sprint(selectors), "map[edited:1 gpu:0 new:1 other:0]")
	wantEqual(t, fmt.Sprint(c.Problems()), "[device class gpu is not in force, because another DeviceClass has that name]")

	client.ClearActions()
	checktest.NoError(t, c.reconcileClasses(t.Context(), classes))
	if actions := client.Actions(); len(actions) != 1 {
		t.Errorf("with nothing to change: %v", actions)
	}
}

func TestExplain(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"}}
	pod.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "scanner", ResourceClaimName: new("own")}}
	other := claimOn("other", "n2", "scanner-0")
	other.Status.ReservedFor = []resourceapi.ResourceClaimConsumerReference{{Name: "old"}}
	on := func(node string, shared, ready bool) offer { return offer{node, "scanner-0", "scanner", shared, ready} }
	for name, row := range map[string]struct {
		allocatedOn string
		devices     []offer
		want        string
	}{
		"unplugged":        {"", []offer{{"n1", "scale-0", "scale", false, true}}, "is not plugged into any node"},
		"node down":        {"", []offer{on("n1", false, false)}, "is plugged into n1, which is not ready"},
		"in use":           {"", []offer{on("n2", false, true)}, "is in use by pod shop/old; a Deployment with a device needs the strategy Recreate"},
		"shared":           {"", []offer{on("n2", true, true)}, ""},
		"another is free":  {"", []offer{on("n2", false, true), on("n1", false, true)}, ""},
		"moved":            {"n1", []offer{on("n2", false, true)}, "is no longer plugged into n1"},
		"unready with one": {"n1", []offer{on("n1", false, true)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			site := inventory{
				classes: []settings.DeviceClass{usbClass("scanner", "05E0:1200", "A1")}, devices: row.devices,
				claims: []resourceapi.ResourceClaim{*other, *claimOn("own", row.allocatedOn, "scanner-0")},
			}
			if row.want != "" {
				row.want = "device scanner (USB 05e0:1200 with serial number A1) " + row.want
			}
			wantEqual(t, site.explain(pod), row.want)
		})
	}
}

func TestConditionComesAndGoes(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "p", UID: "1"}}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled}}
	c := &Controller{Client: fake.NewClientset(pod)}
	for _, message := range []string{`a "quoted" cause`, "another", ""} {
		checktest.NoError(t, c.setCondition(t.Context(), pod, message))
		pod = checktest.Must(c.Client.CoreV1().Pods("shop").Get(t.Context(), "p", metav1.GetOptions{}))
		wantEqual(t, fault.MissingDevice(pod), message)
	}
	if len(pod.Status.Conditions) != 1 {
		t.Errorf("conditions: %v", pod.Status.Conditions)
	}
}
