package endpoints

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/internal/endpoints/internal/feed"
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
		feed.Replace(v.nodeFeed, []*corev1.Node{own})
	}
	return cache.ResourceEventHandlerFuncs{AddFunc: update, UpdateFunc: func(_, object any) { update(object) }}
}
