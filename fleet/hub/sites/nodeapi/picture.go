package nodeapi

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// podsPerBox is what a kubelet takes unless it is told otherwise.
const podsPerBox = 110

// nodeOf draws a site.
func (c Config) nodeOf(site *api.Site) *corev1.Node {
	st := &site.Status
	sum := sumOf(st)
	n := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{
			Name: site.Name, UID: site.UID, ResourceVersion: site.ResourceVersion, CreationTimestamp: site.CreationTimestamp, Labels: site.Labels,
			Annotations: map[string]string{"fleet.atoll.dev/phase": string(st.Phase), "fleet.atoll.dev/release": st.Current, "fleet.atoll.dev/uplink": st.Uplink},
		},
		Spec: corev1.NodeSpec{
			ProviderID: "atoll://" + site.Name, Unschedulable: true,
			Taints: []corev1.Taint{{Key: "fleet.atoll.dev/site", Effect: corev1.TaintEffectNoSchedule}},
		},
		Status: corev1.NodeStatus{
			Capacity: sum, Allocatable: sum, Conditions: c.conditions(site),
			NodeInfo: corev1.NodeSystemInfo{KubeletVersion: version(st.Kubernetes), OSImage: "atoll " + st.Agent, OperatingSystem: "linux"},
		},
	}
	if st.Node != "" {
		n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: st.Node}}
	}
	return n
}

func sumOf(st *api.SiteStatus) corev1.ResourceList {
	if len(st.Nodes) == 0 {
		return nil
	}
	var cpu, memory int64
	for i := range st.Nodes {
		cpu += st.Nodes[i].CPU
		memory += st.Nodes[i].Memory
	}
	return corev1.ResourceList{
		corev1.ResourceCPU: *resource.NewMilliQuantity(cpu, resource.DecimalSI), corev1.ResourceMemory: *resource.NewQuantity(memory, resource.BinarySI),
		corev1.ResourcePods: *resource.NewQuantity(int64(podsPerBox*len(st.Nodes)), resource.DecimalSI),
	}
}

// version is as kubelets write it.
func version(kubernetes string) string {
	if kubernetes == "" || kubernetes[0] == 'v' {
		return kubernetes
	}
	return "v" + kubernetes
}

// heard is the site's last word: of its connection, or what is written down.
func (c Config) heard(site *api.Site) metav1.Time {
	at := metav1.Time{}
	if site.Status.LastSeen != nil {
		at = *site.Status.LastSeen
	}
	if c.Heard != nil {
		if now := c.Heard(site.Name); now.After(at.Time) {
			at = metav1.Time{Time: now.UTC().Truncate(time.Second)}
		}
	}
	return at
}

func (c Config) conditions(site *api.Site) []corev1.NodeCondition {
	st := &site.Status
	since := metav1.Time{}
	if st.Since != nil {
		since = *st.Since
	}
	heard := c.heard(site)
	condition := func(kind corev1.NodeConditionType, status corev1.ConditionStatus, reason, message string) corev1.NodeCondition {
		return corev1.NodeCondition{Type: kind, Status: status, Reason: reason, Message: message, LastHeartbeatTime: heard, LastTransitionTime: since}
	}
	var ready corev1.NodeCondition
	switch st.Phase {
	case api.PhaseConnected:
		ready = condition(corev1.NodeReady, corev1.ConditionTrue, "Connected", "the site is connected to the hub: "+st.Uplink)
		if len(st.Nodes) > 0 && st.ReadyNodes() == 0 {
			ready = condition(corev1.NodeReady, corev1.ConditionFalse, "NoBoxReady", "the site is connected to the hub, and none of its nodes is ready")
		}
	case api.PhaseAway, sites.PhaseUnknown:
		ready = condition(corev1.NodeReady, corev1.ConditionUnknown, "Unreachable", st.Uplink)
	case api.PhaseRevoked:
		ready = condition(corev1.NodeReady, corev1.ConditionFalse, "Revoked", "the key of the site was revoked")
	default:
		ready = condition(corev1.NodeReady, corev1.ConditionFalse, "NeverConnected", "the site has not been connected yet")
	}
	all := []corev1.NodeCondition{ready}
	known := func(ok bool) corev1.ConditionStatus {
		switch {
		case st.Phase != api.PhaseConnected:
			return corev1.ConditionUnknown // it is what was known last
		case ok:
			return corev1.ConditionTrue
		}
		return corev1.ConditionFalse
	}
	if n := len(st.Nodes); n > 0 {
		all = append(all, condition("BoxesReady", known(st.ReadyNodes() == n), "AsNeighboursSay", fmt.Sprintf("%d of %d nodes are ready", st.ReadyNodes(), n)))
	}
	if n := st.Apps.Total; n > 0 {
		message := fmt.Sprintf("%d of %d apps are healthy", st.Apps.Ready, n)
		if st.Message != "" {
			message += "; " + st.Message
		}
		all = append(all, condition("AppsHealthy", known(st.Apps.Ready == n), "AsTheSiteSays", message))
	}
	return all
}
