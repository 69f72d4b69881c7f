package rolling

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
)

// A window that closes during an upgrade stops the upgrade between two nodes, for however long.
func TestGateStopsBetweenNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api, s := versionsAPI(), newShop()
		c, v := s.controller(t, api), wanted("v2", 1, VersionStatus{})
		v.Labels = map[string]string{"app": "platform"}
		var allowed atomic.Int64 // nodes that fit into the windows so far
		c.Gate = func(_ context.Context, labels map[string]string) string {
			if labels["app"] != "platform" {
				t.Errorf("the gate gets the labels %v", labels)
			}
			if len(s.begun) >= int(allowed.Load()) {
				return "waits for 02:00 local"
			}
			return ""
		}
		go c.carryOut(t.Context(), v)
		for nodes := range 3 {
			allowed.Store(int64(nodes))
			time.Sleep(20 * time.Hour)
			synctest.Wait()
			status := written(t, api)
			if !slices.Equal(s.begun, []string{"n2", "n3"}[:nodes]) || s.saves != min(nodes, 1) {
				t.Fatalf("with room for %d nodes: begun %v, %d snapshots", nodes, s.begun, s.saves)
			}
			if !status.says(Reconciling, "02:00") || meta.FindStatusCondition(status.Conditions, Reconciling).Reason != Postponed {
				t.Fatalf("the status does not show the wait: %+v", status.Conditions)
			}
		}
		allowed.Store(3)
		time.Sleep(time.Minute)
		synctest.Wait()
		if status := written(t, api); !status.says(Ready, "v2: 3") {
			t.Errorf("after the last window: %+v", status.Conditions)
		}
	})
}
