package clusterdns

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredResolvers(t *testing.T) {
	nodes := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	checktest.NoError(t, nodes.Add(releasedtest.Object[*corev1.Node](t, "cb6f6711/site/resolvers.json")))
	servers, search := Resolvers{NodeName: "n1", Nodes: listers.NewNodeLister(nodes)}.Peers()
	if !slices.Equal(servers, []string{"192.0.2.53"}) || !slices.Equal(search, []string{"shop.example"}) {
		t.Errorf("the other node has the name servers %q, and searches %q", servers, search)
	}
}
