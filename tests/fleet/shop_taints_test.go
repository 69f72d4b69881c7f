package fleet_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/tests/lab"
)

// taintLog has the time at which each taint of each node was first seen.
type taintLog struct {
	mu   sync.Mutex
	seen map[string]time.Time
}

// watchTaints watches until the test ends. A poll would miss a brief taint, and so would a single watch while its API
// server restarts, so each server has a watch.
func (s *shop) watchTaints() *taintLog {
	s.t.Helper()
	taints := &taintLog{seen: map[string]time.Time{}}
	var watching sync.WaitGroup
	s.t.Cleanup(watching.Wait)
	for _, n := range s.nodes {
		server, err := s.site.API(n)
		noError(s.t, err)
		s.t.Cleanup(server.Close)
		client, err := kubernetes.NewForConfig(&rest.Config{Host: lab.OwnServer, Transport: server.Transport()})
		noError(s.t, err)
		_, informer := cache.NewInformerWithOptions(cache.InformerOptions{
			ListerWatcher: cache.NewListWatchFromClient(client.CoreV1().RESTClient(), "nodes", "", fields.Everything()),
			ObjectType:    &corev1.Node{},
			Handler: cache.ResourceEventHandlerFuncs{
				AddFunc:    func(node any) { taints.note(node.(*corev1.Node)) },
				UpdateFunc: func(_, node any) { taints.note(node.(*corev1.Node)) },
			},
		})
		watching.Go(func() { informer.RunWithContext(s.t.Context()) })
		syncing, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		synced := cache.WaitForCacheSync(syncing.Done(), informer.HasSynced)
		cancel()
		if !synced {
			s.t.Fatalf("%s does not list the nodes", n.Name())
		}
	}
	return taints
}

func (l *taintLog) note(node *corev1.Node) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, taint := range node.Spec.Taints {
		key := node.Name + " with " + taint.ToString()
		if l.seen[key].IsZero() {
			l.seen[key] = time.Now()
		}
	}
}

// take describes the taints that were seen since the last call.
func (l *taintLog) take() (all []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(l.seen)) {
		all = append(all, fmt.Sprintf("%s at %s", key, l.seen[key].UTC().Format(time.TimeOnly)))
	}
	clear(l.seen)
	return all
}
