package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A selling shop of 0.5 upgrades and goes back. Neither version may take a node that restarts, or that runs the other
// version, for a failed one.
func TestShopUpgradesFromTheFifthRelease(t *testing.T) {
	tier.Soak(t, 12*time.Minute, tier.FifthRelease)
	binaries := t.TempDir()
	options := shopOptions{binary: releases.FifthBinary(t), plainDisks: true, hubFlags: []string{"--binaries=" + binaries}}
	old, today := offeredBinary(t, options.binary), offeredBinary(t, binary(t))
	if old.version == today.version {
		t.Fatalf("the binary under test is %s itself: scripts/build", old.version)
	}
	old.putInto(t, binaries)
	today.putInto(t, binaries)
	s := openShop(t, options)
	database, taints := s.databaseInstance(), s.watchTaints()

	s.withoutRefusal("the upgrade of the hub", func() {
		s.hub.stop(syscall.SIGTERM)
		s.hub.binary = binary(t)
		s.hub.start()
		s.awaitTrading(shopName)
	})
	for _, step := range []struct {
		name    string
		version offered
	}{{"the upgrade of the shop", today}, {"the return to 0.5", old}} {
		s.releaseVersion(step.name, step.version)
		// The nodes may change their promises only once all of them have run one version for a while.
		s.withoutRefusal("the time after "+step.name, func() { time.Sleep(90 * time.Second) })

		s.wantAllSales()
		now := s.databaseInstance()
		if now != database {
			t.Errorf("%s has moved or restarted the database: it was %s, and is %s", step.name, database, now)
		}
		database = now
		for _, taint := range taints.take() {
			t.Errorf("%s has tainted %s", step.name, taint)
		}
	}

	// The watch must be able to fail, also after every API server has restarted twice.
	s.on(s.nodes[0], "kubectl", "taint", "node", s.nodes[0].Hostname(), "watched=yes:PreferNoSchedule")
	eventually(t, time.Minute, "the watch of the taints", func() error {
		if len(taints.take()) == 0 {
			return errors.New("a taint goes unnoticed")
		}
		return nil
	})
}

// databaseInstance names the database's node, pod and container.
func (s *shop) databaseInstance() string {
	s.t.Helper()
	return s.inShopNamespace("get", "pod", "db-0", "-o",
		"jsonpath={.spec.nodeName} {.metadata.uid} {.status.containerStatuses[*].containerID}")
}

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
