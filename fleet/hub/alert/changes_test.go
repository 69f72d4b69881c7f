package alert_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

func TestAnAlertBeginsAndEndsOnceAtEachSite(t *testing.T) {
	w := newWorld(t, 2)
	before := w.state.Affected()
	expect := func(step string, want ...alert.Change) {
		t.Helper()
		w.run(time.Minute)
		now := w.state.Affected()
		if got := now.Since(before); !slices.Equal(got, want) {
			t.Fatalf("%s: %+v, want %+v", step, got, want)
		}
		before = now
	}
	first := alert.Change{Site: "store-0", Type: alertapi.NodeDown, Text: "node n1 is down (1 of 3 nodes ready)", Firing: true}
	second := alert.Change{Site: "store-1", Type: alertapi.NodeDown, Text: "node n3 is down (2 of 3 nodes ready)", Firing: true}
	w.setNode(0, 0, false)
	w.setNode(0, 1, false)
	w.setNode(1, 2, false)
	expect("three nodes die at two sites", first, second)

	w.state = reloaded(t, w.state)
	before = w.state.Affected()
	expect("the hub restarts")

	w.setNode(0, 1, true)
	w.setNode(1, 2, true)
	second.Firing = false
	expect("one site recovers, and the other in part", second)
}
