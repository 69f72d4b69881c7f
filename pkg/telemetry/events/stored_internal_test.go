package events

import (
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredMark(t *testing.T) {
	lease := releasedtest.Object[*coordinationv1.Lease](t, "4ed177bf/site/warning-events.json")
	leader := &term{Reader: New(Config{Client: fake.NewSimpleClientset(lease)}), informer: noEvents{}}
	if err := leader.pass(t.Context()); err != nil || leader.spooled != 7 {
		t.Errorf("the events are spooled up to revision %d, %v", leader.spooled, err)
	}
}

type noEvents struct{ cache.SharedInformer }

func (noEvents) HasSynced() bool       { return true }
func (noEvents) GetStore() cache.Store { return cache.NewStore(cache.MetaNamespaceKeyFunc) }
