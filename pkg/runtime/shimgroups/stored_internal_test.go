package shimgroups

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredGroups(t *testing.T) {
	pods := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	for _, pod := range []*corev1.Pod{replica("shop", "till", "1"), replica("shop", "scale", "1"), replica("shop", "till", "2")} {
		checktest.NoError(t, pods.Add(pod))
	}
	g := &Groups{dir: releasedtest.Open(t, "cb6f6711/site/shim-groups.tar.zst").Dir(), pods: listers.NewPodLister(pods)}
	groups, err := g.without("")
	checktest.NoError(t, err)
	var got []string
	for _, group := range groups {
		var names []string
		for _, pod := range group {
			names = append(names, pod.Name)
		}
		got = append(got, strings.Join(names, " "))
	}
	if slices.Sort(got); !slices.Equal(got, []string{"scale1 till1", "till2"}) {
		t.Errorf("the groups are %q", got)
	}
}
