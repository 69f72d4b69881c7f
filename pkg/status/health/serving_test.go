package health_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/status/health"
)

func TestServesTraffic(t *testing.T) {
	for _, row := range []struct {
		name           string
		proxy, overlay run.State
		uptime         time.Duration
		want           bool
	}{
		{"both are ready", run.Ready, run.Ready, time.Second, true},
		{"no Service rules yet", run.Starting, run.Ready, time.Second, false},
		{"no routes to other nodes yet", run.Ready, run.Waiting, time.Second, false},
		{"the overlay keeps failing", run.Ready, run.Backoff, 2 * time.Minute, true},
	} {
		components := []run.Status{{Name: "dns"}, {Name: "kube-proxy", State: row.proxy}, {Name: "overlay", State: row.overlay}}
		if got := health.ServesTraffic(components, row.uptime); got != row.want {
			t.Errorf("%s: got %v", row.name, got)
		}
	}
}
