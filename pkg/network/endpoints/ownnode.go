package endpoints

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/network/endpoints/feed"
)

func newNodeFeed() *feed.Feed {
	return feed.New(corev1.SchemeGroupVersion.WithKind("Node"), func(o feed.Object) fields.Set {
		return fields.Set{metav1.ObjectNameField: o.GetName()}
	})
}

// ownNodeHandler feeds kube-proxy a copy of this node's Node that keeps its address and is never deleted. On either
// change kube-proxy calls os.Exit, which would end all of atoll. atoll restarts in order when its address changes.
func (v *View) ownNodeHandler() cache.ResourceEventHandler {
	update := func(object any) {
		node, ok := object.(*corev1.Node)
		if !ok || node.Name != v.cfg.NodeName {
			return
		}
		own := &corev1.Node{ObjectMeta: node.ObjectMeta, Spec: node.Spec}
		own.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: v.cfg.Address.String()}}
		v.updateOwnNode(func(o *ownNode) { o.node = own })
	}
	return cache.ResourceEventHandlerFuncs{AddFunc: update, UpdateFunc: func(_, object any) { update(object) }}
}

// zoneHiddenFor lets kube-proxy see a Node without its zone. The feed would merge two changes in quick succession.
const zoneHiddenFor = 2 * time.Second

// ownNode is the Node that kube-proxy sees.
type ownNode struct {
	mu      sync.Mutex
	node    *corev1.Node
	flipped bool // the zone label is hidden if the Node has one, and empty otherwise
}

// ResyncKubeProxy makes kube-proxy write all its rules. kube-proxy has no call for that, but does so when the zone label
// of its Node changes. An empty zone routes like none. A real zone only expresses a preference, and is hidden briefly.
func (v *View) ResyncKubeProxy() { v.updateOwnNode(func(o *ownNode) { o.flipped = !o.flipped }) }

func (v *View) updateOwnNode(change func(*ownNode)) {
	v.own.mu.Lock()
	defer v.own.mu.Unlock()
	change(&v.own)
	if v.own.node == nil {
		return
	}
	node := v.own.node.DeepCopy()
	if _, zoned := node.Labels[corev1.LabelTopologyZone]; v.own.flipped && zoned {
		delete(node.Labels, corev1.LabelTopologyZone)
		time.AfterFunc(zoneHiddenFor, func() { v.updateOwnNode(func(o *ownNode) { o.flipped = false }) })
	} else if v.own.flipped {
		metav1.SetMetaDataLabel(&node.ObjectMeta, corev1.LabelTopologyZone, "")
	}
	feed.Replace(v.nodeFeed, []*corev1.Node{node})
}
