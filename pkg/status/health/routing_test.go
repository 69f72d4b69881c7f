package health_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/status/health"
)

func TestAwaitRouting(t *testing.T) {
	for _, c := range []struct {
		component    string
		starts, want time.Duration
	}{
		{"kube-proxy", 3 * time.Second, 3 * time.Second},
		{"dns", time.Hour, 15 * time.Second},
		{"metrics", time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			health.AwaitRouting(t.Context(), func() []run.Status {
				if time.Since(began) < c.starts {
					return []run.Status{{Name: c.component, State: run.Starting}}
				}
				return []run.Status{{Name: c.component, State: run.Ready}}
			})
			if got := time.Since(began); got != c.want {
				t.Errorf("waited %s for %s, want %s", got, c.component, c.want)
			}
		})
	}
}
