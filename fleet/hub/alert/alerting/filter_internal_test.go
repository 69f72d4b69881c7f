package alerting

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
)

func TestAReceiverLimitsSitesAndTypes(t *testing.T) {
	s := &Service{}
	if all := s.receiverFilter(&api.Receiver{}); all.Sites != nil || !all.Rollouts || len(all.Types) > 0 {
		t.Errorf("a receiver without limits has the filter %+v", all)
	}
	south, types := map[string]string{"region": "south"}, []string{"NodeDown"}
	some := s.receiverFilter(&api.Receiver{Spec: api.ReceiverSpec{Selector: &metav1.LabelSelector{MatchLabels: south}, Alerts: types}})
	if !some.Sites(south) || some.Sites(map[string]string{"region": "north"}) || some.Rollouts || !slices.Equal(some.Types, types) {
		t.Errorf("a receiver for NodeDown in the south has the filter %+v", some)
	}
}
