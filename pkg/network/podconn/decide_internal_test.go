package podconn

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink/nl"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// healthy returns a site whose only pod is the ready one of a StatefulSet and a Service.
func healthy() site {
	db := metav1.ObjectMeta{Name: "db", UID: "db"}
	pod := &corev1.Pod{ObjectMeta: db, Spec: corev1.PodSpec{NodeName: "n2"}, Status: corev1.PodStatus{
		Phase: corev1.PodRunning, PodIP: "10.42.2.5", HostIP: "192.168.1.12",
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
	}}
	pod.Labels = map[string]string{"app": "db", appsv1.DefaultDeploymentUniqueLabelKey: "5d9"}
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", Controller: new(true)}}
	return site{
		pods:         []*corev1.Pod{pod},
		nodes:        []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "n2"}, Spec: corev1.NodeSpec{PodCIDR: "10.42.2.0/24"}}},
		statefulSets: []*appsv1.StatefulSet{{ObjectMeta: db}},
		deployments:  []*appsv1.Deployment{{ObjectMeta: db}},
		services: []*corev1.Service{{ObjectMeta: db, Spec: corev1.ServiceSpec{
			ClusterIP: "10.43.0.7", Selector: map[string]string{"app": "db"}, Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 5432}},
		}}},
	}
}

// A change edits a site whose first pod and node are private copies.
type change func(*site)

func (c change) apply(s site) site {
	s.pods, s.nodes = slices.Clone(s.pods), slices.Clone(s.nodes)
	if len(s.pods) > 0 {
		s.pods[0] = s.pods[0].DeepCopy()
	}
	s.nodes[0] = s.nodes[0].DeepCopy()
	c(&s)
	return s
}

func all(changes ...change) change {
	return func(s *site) {
		for _, c := range changes {
			c(s)
		}
	}
}

func deleting(graceSeconds int64) change {
	return func(s *site) {
		s.pods[0].DeletionTimestamp, s.pods[0].DeletionGracePeriodSeconds = &metav1.Time{}, &graceSeconds
	}
}

func ownedBy(kind, name string) change {
	return func(s *site) { s.pods[0].OwnerReferences[0].Kind, s.pods[0].OwnerReferences[0].Name = kind, name }
}

func nothing(*site)   {}
func deleted(s *site) { s.pods = s.pods[1:] }
func unready(s *site) { s.pods[0].Status.Conditions = nil }
func exited(s *site)  { s.pods[0].Status.Phase, s.pods[0].Status.Conditions = corev1.PodSucceeded, nil }
func onHost(s *site)  { s.pods[0].Spec.HostNetwork = true }
func static(s *site)  { s.pods[0].Annotations = map[string]string{corev1.MirrorPodAnnotationKey: ""} }
func scaledDown(s *site) {
	s.statefulSets[0].Spec.Replicas, s.deployments[0].Spec.Replicas = new(int32), new(int32)
}

func silent(s *site) {
	s.nodes[0].Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
}

func setAside(s *site) {
	s.nodes[0].Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoSchedule}}
}

// another adds a second pod like the first.
func another(c change) change {
	return func(s *site) {
		other := c.apply(healthy()).pods[0]
		other.UID = "other"
		s.pods = append(s.pods, other)
	}
}

func addressless(s *site) { s.pods[0].Status.PodIP = "" }

func TestWhoIsGivenUp(t *testing.T) {
	const pod, unknown, gateway, tunnel, host = "10.42.2.5", "10.42.2.77", "10.42.2.1", "10.42.2.0", "192.168.1.12"
	for _, row := range []struct {
		name    string
		changes []change
		client  string
		want    fate
	}{
		{"unready", []change{unready}, pod, keep},
		{"terminating", []change{deleting(30)}, pod, keep},
		{"terminated gracefully", []change{deleting(30), all(exited, deleting(0)), deleted}, pod, keep},
		{"deleted without a grace period", []change{deleting(0)}, pod, resetServer},
		{"deleted between two looks", []change{deleted}, pod, resetServer},
		{"a static pod's mirror is deleted", []change{static, deleting(0), deleted}, pod, keep},
		{"stays on a silent node", []change{all(silent, unready)}, pod, keep},
		{"evicted from a silent node", []change{silent, deleting(30)}, pod, resetServer},
		{"stays on a server that is set aside", []change{setAside}, pod, keep},
		{"leaves such a server gracefully", []change{setAside, deleting(30)}, pod, keep},
		{"is ordered off such a server", []change{setAside, deleted}, pod, resetServer},
		{"its address is used again", []change{deleted, another(nothing)}, pod, keep},
		{"unknown address on a healthy node", nil, unknown, keep},
		{"unknown address on a silent node", []change{silent}, unknown, resetServer},
		{"unknown address beside a starting pod", []change{all(setAside, another(addressless))}, unknown, keep},
		{"a silent node's gateway", []change{silent}, gateway, keep},
		{"a silent node's tunnel", []change{silent}, tunnel, keep},
		{"a silent node's own address", []change{silent, deleted}, host, keep},
		{"the last pod on a silent node's network", []change{onHost, silent, deleted}, host, resetServer},
		{"one of two pods on a silent node's network", []change{all(onHost, another(onHost)), silent, deleted}, host, keep},
		{"a pod on a healthy node's network", []change{onHost, deleted}, host, keep},
	} {
		t.Run(row.name, func(t *testing.T) {
			var l ledger
			s, now := healthy(), time.Now()
			g, _ := l.update(s, now)
			for _, c := range row.changes {
				s = c.apply(s)
				g, _ = l.update(s, now)
			}
			client, server := netip.MustParseAddrPort(row.client+":40000"), netip.MustParseAddrPort("10.42.1.5:80")
			f := flow{client: connection{client, server}, server: connection{server, client}, state: nl.TCP_CONNTRACK_ESTABLISHED}
			if got := fateOf(f, g, nil, netip.MustParsePrefix("10.42.0.0/16")); got != row.want {
				t.Errorf("got fate %d, want %d", got, row.want)
			}
			if _, news := l.update(s, now.Add(time.Hour)); news {
				t.Error("an unchanged site causes a sweep")
			}
		})
	}
}

func TestWhichServiceIsDelayed(t *testing.T) {
	type step struct {
		second int
		change change
	}
	for _, row := range []struct {
		name  string
		steps []step
		until int // the second at which the delay in force after the last step ends; 0 for none
	}{
		{"its pod is unready", []step{{1, unready}}, 0},
		{"its pod's node is silent", []step{{1, all(silent, unready)}}, 16},
		{"its pod is deleted", []step{{1, deleted}}, 16},
		{"its pod terminates", []step{{1, deleting(30)}, {3, exited}, {4, deleted}}, 16},
		{"its pod is slow to terminate", []step{{1, deleting(30)}, {31, deleted}}, 46},
		{"no successor comes", []step{{1, deleted}, {16, nothing}}, 0},
		{"the successor is ready", []step{{1, deleted}, {5, another(nothing)}}, 7},
		{"the successor is deleted too", []step{{1, deleted}, {5, another(nothing)}, {6, deleted}}, 21},
		{"it has another pod", []step{{1, another(nothing)}, {2, deleted}}, 0},
		{"it is scaled to zero", []step{{1, all(scaledDown, deleted)}}, 0},
		{"it is scaled to zero meanwhile", []step{{1, deleted}, {2, scaledDown}}, 0},
		{"its StatefulSet is deleted", []step{{1, all(func(s *site) { s.statefulSets = nil }, deleted)}}, 0},
		{"its Deployment gets a new image", []step{{0, ownedBy("ReplicaSet", "db-5d9")}, {1, deleting(30)}}, 16},
		{"its Deployment is scaled to zero", []step{{0, ownedBy("ReplicaSet", "db-5d9")}, {1, all(scaledDown, deleted)}}, 0},
		{"its pod has no controller", []step{{0, func(s *site) { s.pods[0].OwnerReferences = nil }}, {1, deleted}}, 0},
		{"it never had a pod", []step{{1, all(deleted, func(s *site) { s.services[0].UID = "new" })}}, 0},
		{"it is headless", []step{{1, all(deleted, func(s *site) { s.services[0].Spec.ClusterIP = corev1.ClusterIPNone })}}, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			var d delays
			s, start := healthy(), time.Now()
			p := d.update(s, start)
			for _, step := range row.steps {
				s = step.change.apply(s)
				p = d.update(s, start.Add(time.Duration(step.second)*time.Second))
			}
			got := 0
			if until, ok := p.rules[element{delayedSet, "10.43.0.7 . 5432"}]; ok {
				got = int(until.Sub(start).Seconds())
			}
			if got != row.until {
				t.Errorf("delayed until second %d, want %d", got, row.until)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(synAck(netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("10.0.0.2:2"))))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p := parse(data); p != nil {
			if sealed := slices.Clone(p).seal(); sealed.from() != p.from() || sealed.to() != p.to() {
				t.Errorf("sealing has changed the ends of %x", data)
			}
		}
	})
}
