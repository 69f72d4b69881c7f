package alert_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/alert"
)

func TestLockedNodesNeedNoCable(t *testing.T) {
	const sites = 10
	for _, locked := range []int{0, 4, sites} {
		w := newWorld(t, sites)
		for i := range sites {
			w.setNode(i, 0, false)
		}
		w.run(time.Minute) // a node is down for a while before it has booted and says that it is locked
		for i := range locked {
			w.sites[i].Status.Nodes[0].Locked = true
		}
		w.run(time.Minute)
		got := w.state.Views(w.filter, alert.MessageProblems)[0]
		if got.Count != sites || strings.Contains(got.Remedy, "cable") != (locked < sites) || strings.Contains(got.Remedy, "unlock") != (locked > 0) {
			t.Errorf("%d of %d nodes are locked: %s", locked, got.Count, got.Remedy)
		}
	}
}
