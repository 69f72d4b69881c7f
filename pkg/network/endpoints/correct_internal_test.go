package endpoints

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	addrA = "10.42.0.2"
	addrB = "10.42.1.2"
)

// site stores the Service web with the ready pods a on n1 and b on n2.
func site() stored {
	selector := map[string]string{"app": "web"}
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web"}}
	svc.Spec.Selector = selector
	svc.Spec.Ports = []corev1.ServicePort{{Port: 80, Protocol: "TCP", TargetPort: intstr.FromString("http")}}
	slice := &discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4}
	slice.Namespace, slice.Name, slice.Labels = "default", "web-1", map[string]string{discoveryv1.LabelServiceName: "web"}
	slice.Ports = []discoveryv1.EndpointPort{{Port: new(int32(8080))}}
	s := stored{services: []*corev1.Service{svc}, slices: []*discoveryv1.EndpointSlice{slice}}
	for i, address := range []string{addrA, addrB} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("n", i+1)}}
		node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: fmt.Sprint("192.0.2.", i+1)}}
		name := "ab"[i : i+1]
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name), Labels: selector}}
		pod.Spec.NodeName, pod.Status.PodIP = node.Name, address
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		pod.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{Name: "http", ContainerPort: 8080, Protocol: "TCP"}}}}
		s.nodes, s.pods = append(s.nodes, node), append(s.pods, pod)
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{address}, NodeName: &node.Name, TargetRef: &corev1.ObjectReference{Kind: "Pod", UID: pod.UID},
		})
	}
	return s
}

// running is a node with one pod.
func running(uid types.UID, address string, ready bool) nodeState {
	addr := netip.MustParseAddr(address)
	return nodeState{report: &report{Sandboxes: []netip.Addr{addr}, Pods: map[types.UID]podState{uid: {addr, ready}}}}
}

func readyEndpoints(all []*discoveryv1.EndpointSlice) string {
	var ready []string
	for _, slice := range all {
		for _, e := range slice.Endpoints {
			if endpointReady(e) && *slice.Ports[0].Port == 8080 {
				ready = append(ready, e.Addresses...)
			}
		}
	}
	slices.Sort(ready)
	return strings.Join(ready, " ")
}

func TestCorrectSlices(t *testing.T) {
	const both = addrA + " " + addrB
	down, a := nodeState{failures: failuresUntilDown}, running("a", addrA, true)
	noSandbox, noKubelet := running("a", addrA, true), running("a", addrA, false)
	noSandbox.report.Sandboxes, noKubelet.report.Pods = nil, nil
	apiServers := func(s *stored, addresses ...string) {
		s.services[0].Name, s.services[0].Spec.Selector = "kubernetes", nil
		s.slices[0].Labels[discoveryv1.LabelServiceName], s.slices[0].Endpoints = "kubernetes", nil
		s.nodes[0].Labels = map[string]string{"node-role.kubernetes.io/control-plane": "true"}
		for _, address := range addresses {
			s.slices[0].Endpoints = append(s.slices[0].Endpoints, discoveryv1.Endpoint{Addresses: []string{address}})
		}
	}
	for _, row := range []struct {
		name   string
		change func(*stored)
		n1, n2 nodeState
		want   string
	}{
		{name: "nothing is known", want: both},
		{name: "a node is down", n1: a, n2: down, want: addrA},
		{name: "one probe was lost", n2: nodeState{failures: 1}, want: both},
		{name: "a remote pod fails its probe", n2: running("b", addrB, false), want: addrA},
		{name: "stored as not ready", change: func(s *stored) { setConditions(&s.slices[0].Endpoints[0], false, false) }, n1: a, want: both},
		{name: "another address", n1: running("a", "10.42.0.9", true), want: "10.42.0.9 " + addrB},
		{name: "the kubelet repeats the stored status after a reboot", n1: noSandbox, want: addrB},
		{name: "the kubelet is starting", n1: noKubelet, want: both},
		{name: "the node has rebooted and its kubelet is starting", n1: nodeState{report: &report{}}, want: addrB},
		{name: "host network", change: func(s *stored) { s.pods[0].Spec.HostNetwork = true }, n1: noSandbox, want: both},
		{name: "in no slice", change: func(s *stored) { s.slices[0].Endpoints = s.slices[0].Endpoints[1:] }, n1: a, want: both},
		{name: "in no slice, and not selected", change: func(s *stored) { s.slices, s.pods[0].Labels = nil, nil }, n1: a},
		{name: "in no slice, and in another namespace", change: func(s *stored) { s.slices, s.pods[0].Namespace = nil, "x" }, n1: a},
		{name: "deleted", change: func(s *stored) { s.pods = s.pods[:1] }, want: addrA},
		{name: "terminating", change: func(s *stored) { s.pods[0].DeletionTimestamp = &metav1.Time{} }, n1: a, want: addrB},
		{name: "static pod", change: func(s *stored) {
			s.pods[0].Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "hash"}
		}, n1: running("hash", addrA, false), want: addrB},
		{name: "publishNotReadyAddresses", change: func(s *stored) {
			s.services[0].Spec.PublishNotReadyAddresses = true
		}, n1: running("a", addrA, false), n2: down, want: addrA},
		{name: "publishNotReadyAddresses, headless", change: func(s *stored) {
			s.services[0].Spec.PublishNotReadyAddresses, s.services[0].Spec.ClusterIP = true, corev1.ClusterIPNone
		}, n2: down, want: both},
		{name: "a node's DNS endpoint", change: func(s *stored) { s.slices[0].Endpoints[1].TargetRef = nil }, n2: down, want: addrA},
		{name: "API servers, and a host outside the site", change: func(s *stored) {
			apiServers(s, "192.0.2.1", "192.0.2.2", "192.0.2.99")
		}, n1: a, n2: down, want: "192.0.2.1 192.0.2.99"},
		{name: "atoll is stopped on a node: its pods are avoided", n1: a, n2: nodeState{stopped: true}, want: addrA},
		{name: "atoll is stopped on a node: its pods are the last", n1: noSandbox, n2: nodeState{stopped: true}, want: addrB},
		{name: "atoll is stopped on a node: its API", change: func(s *stored) {
			apiServers(s, "192.0.2.1", "192.0.2.2")
		}, n1: a, n2: nodeState{stopped: true}, want: "192.0.2.1"},
		{name: "the survivor's API server had withdrawn", change: func(s *stored) { apiServers(s, "192.0.2.2") }, n1: a, n2: down, want: "192.0.2.1"},
	} {
		s := site()
		if row.change != nil {
			row.change(&s)
		}
		before := readyEndpoints(s.slices)
		if got := readyEndpoints(correctSlices(s, observation{"n1": row.n1, "n2": row.n2})); got != row.want {
			t.Errorf("%s: ready are %q, want %q", row.name, got, row.want)
		}
		if readyEndpoints(s.slices) != before {
			t.Errorf("%s: the informer's objects were modified", row.name)
		}
	}
}

func TestDNSAvoidsNodesThatAreNotReady(t *testing.T) {
	s := site() // neither node is Ready
	var all []*discoveryv1.EndpointSlice
	for _, e := range s.slices[0].Endpoints {
		slice := s.slices[0].DeepCopy()
		slice.Labels[discoveryv1.LabelManagedBy], slice.Endpoints = "atoll", []discoveryv1.Endpoint{e}
		all = append(all, slice)
	}
	if got := readyEndpoints(withoutDeadNodes(slices.Clone(all), s.nodes, "n1")); got != addrA {
		t.Errorf("ready are %q", got)
	}
	if got := readyEndpoints(withoutDeadNodes(slices.Clone(all), s.nodes[:1], "n1")); got != addrA {
		t.Errorf("with the Node n2 deleted, ready are %q", got)
	}
	s.nodes[1].Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	if got := readyEndpoints(withoutDeadNodes(all, s.nodes, "n1")); got != addrA+" "+addrB {
		t.Errorf("with n2 Ready, ready are %q", got)
	}
}

func TestCorrectionLastsUntilTheSiteKnows(t *testing.T) {
	s, o := site(), observation{"n2": {failures: failuresUntilDown}}
	if !o.aheadOf(s.nodes, s.slices) {
		t.Error("a ready pod on the dead node is overlooked")
	}
	setConditions(&s.slices[0].Endpoints[1], false, false)
	if o.aheadOf(s.nodes, s.slices) {
		t.Error("the stored state is right, and is not trusted")
	}
	s.nodes[1].Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	if !o.aheadOf(s.nodes, s.slices) {
		t.Error("a dead node that is stored as Ready is overlooked")
	}
}

func TestAddressesFollowTheHolder(t *testing.T) {
	s := site()
	s.pods[1].Spec.NodeName = "n1"
	got := observation{"n1": running("a", addrB, true)}.addresses(s.pods)
	if want := (map[types.UID]netip.Addr{"a": netip.MustParseAddr(addrB), "b": {}}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestReportOutlivesARestartButNotAPowerCut(t *testing.T) {
	pod := site().pods[0]
	node := running("a", addrA, false)
	for _, r := range []*report{nil, {Sandboxes: node.report.Sandboxes}} {
		node = node.next(true, r)
		if state, known := (observation{"n1": node}).pod(pod); !known || state.Ready {
			t.Errorf("after the report %v: %v, %v", r, state, known)
		}
	}
	if node = node.next(false, nil).next(false, nil).next(true, nil); node.down() || node.report != nil {
		t.Errorf("after a power cut: %+v", node)
	}
}

func TestHeartbeat(t *testing.T) {
	start := time.Now()
	at := func(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }
	const unreadable = -1
	var h heartbeat
	for _, row := range []struct {
		name         string
		now, renewed int
		correcting   bool
		wait         time.Duration
	}{
		{"fresh", 3, 0, false, 9 * time.Second},
		{"renewed", 12, 10, false, 10 * time.Second},
		{"not renewed", 22, 10, true, time.Second},
		{"no API", 23, unreadable, true, time.Second},
		{"renewed after a long outage", 300, 300, true, 12 * time.Second},
		{"the controllers have caught up", 361, 360, false, 11 * time.Second},
		{"the clock was stepped back", 372, 9000, false, 12 * time.Second},
		{"not renewed since", 384, 9000, true, time.Second},
		{"renewed late", 385, 385, true, 12 * time.Second},
		{"a short outage is soon over", 387, 385, false, 10 * time.Second},
	} {
		lease := &coordinationv1.Lease{Spec: coordinationv1.LeaseSpec{
			RenewTime: &metav1.MicroTime{Time: at(row.renewed)}, LeaseDurationSeconds: new(int32(40)),
		}}
		var err error
		if row.renewed == unreadable {
			lease, err = nil, errors.New("refused")
		}
		if wait := h.note(lease, err, at(row.now)); wait != row.wait || h.correcting(at(row.now)) != row.correcting {
			t.Errorf("%s: waits %s, correcting is %v", row.name, wait, h.correcting(at(row.now)))
		}
	}
}

// Pods can run on a new node before its kubelet has created the Lease, and writes can stop in between.
func TestHeartbeatWithoutALease(t *testing.T) {
	var h heartbeat
	now, missing := time.Now(), apierrors.NewNotFound(coordinationv1.Resource("leases"), "n1")
	wait := h.note(nil, missing, now)
	if h.correcting(now) {
		t.Error("a new node corrects its view at once")
	}
	now = now.Add(wait)
	h.note(nil, missing, now)
	if !h.correcting(now) {
		t.Errorf("after %s without a Lease, the node still trusts the stored endpoints", wait)
	}
}

// No report makes another node's endpoints change, or puts anything but an IPv4 address into a slice.
func FuzzReport(f *testing.F) {
	f.Add([]byte(`{"version":1,"sandboxes":["10.42.1.2"],"pods":{"b":{"address":"10.42.1.2","ready":true}}}`))
	f.Add([]byte(`{"version":1,"sandboxes":["fe80::1%x",""],"pods":{"a":{},"b":{"address":"fe80::1%x","ready":true}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		corrected := correctSlices(site(), observation{"n2": {report: parseReport(bytes.NewReader(data))}})
		endpoints := corrected[0].Endpoints
		if !endpointReady(endpoints[0]) || endpoints[0].Addresses[0] != addrA || !netip.MustParseAddr(endpoints[1].Addresses[0]).Is4() {
			t.Errorf("%v", endpoints)
		}
	})
}
