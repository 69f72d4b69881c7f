package endpoints

import (
	"maps"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestKubeProxysNodeKeepsItsAddressAndIsNeverDeleted(t *testing.T) {
	v := &View{cfg: Config{NodeName: "n1", Address: netip.MustParseAddr("192.0.2.99")}, nodeFeed: newNodeFeed()}
	node := func(name, zone string) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelTopologyZone: zone}},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "192.0.2.11"}}},
		}
	}
	handler := v.ownNodeHandler()
	handler.OnAdd(node("n1", "front"), true)
	handler.OnUpdate(nil, node("n1", "back"))
	handler.OnAdd(node("n2", "front"), false)
	handler.OnDelete(node("n1", "back"))

	list, err := v.nodeFeed.List(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=n1"})
	must(t, err)
	got := list.(*corev1.NodeList).Items
	if len(got) != 1 || got[0].Labels[corev1.LabelTopologyZone] != "back" || got[0].Status.Addresses[0].Address != "192.0.2.99" {
		t.Errorf("kube-proxy sees %+v", got)
	}
}

func TestResyncChangesTheZoneLabelAndKeepsTheZone(t *testing.T) {
	for _, labels := range []map[string]string{nil, {corev1.LabelTopologyZone: "front"}} {
		synctest.Test(t, func(t *testing.T) {
			v := &View{cfg: Config{NodeName: "n1"}, nodeFeed: newNodeFeed()}
			v.ownNodeHandler().OnAdd(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Labels: labels}}, true)
			seen := func() map[string]string {
				list, err := v.nodeFeed.List(t.Context(), metav1.ListOptions{})
				must(t, err)
				return list.(*corev1.NodeList).Items[0].Labels
			}
			for range 3 {
				before := seen()
				v.ResyncKubeProxy()
				during := seen()
				time.Sleep(2 * zoneHiddenFor)
				if maps.Equal(before, during) || seen()[corev1.LabelTopologyZone] != labels[corev1.LabelTopologyZone] {
					t.Errorf("kube-proxy sees %v, %v and %v", before, during, seen())
				}
			}
		})
	}
}
