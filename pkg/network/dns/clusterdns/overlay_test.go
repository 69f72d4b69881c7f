package clusterdns_test

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/dns/clusterdns"
)

func TestTheEndpointWaitsForTheOverlay(t *testing.T) {
	for _, row := range []struct {
		nodes       int
		ready, want time.Duration
	}{{1, time.Hour, 0}, {3, 2 * time.Second, 2 * time.Second}, {3, time.Hour, 30 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			clusterdns.AwaitOverlay(t.Context(), func() []run.Status {
				if time.Since(began) < row.ready {
					return []run.Status{{Name: "overlay"}}
				}
				return []run.Status{{Name: "overlay", State: run.Ready}}
			}, func() []*corev1.Node { return make([]*corev1.Node, row.nodes) })
			if got := time.Since(began).Truncate(time.Second); got != row.want {
				t.Errorf("%+v: waited %s", row, got)
			}
		})
	}
}
