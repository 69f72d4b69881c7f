package pins_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestAnUntrustedPlanAsksNoUpstream(t *testing.T) {
	w := newWorld(t)
	for _, tag := range []string{"1", "2"} {
		w.image(w.origin, "till", tag, "amd64", tag)
		w.image(w.hub, "menu", tag, "amd64", tag)
	}
	w.app("steady", "", "UPSTREAM/till:1")
	w.app("till", "", "UPSTREAM/till:1")
	w.app("menu", "", "hub.test/menu:1")
	w.push()
	before := w.requests.Load()
	w.app("till", "", "UPSTREAM/till:2")
	w.app("menu", "", "hub.test/menu:2")
	result := checktest.Must(w.try(w.service.WithoutUpstreams().Draft(w.release())))
	contains(t, strings.Join(strings.Fields(result.Plan.String()), " "), "steady same", "till changed", "not looked up")
	contains(t, w.text("north", "menu"), "hub.test/menu:2@sha256:")
	if sent := w.requests.Load() - before; sent > 0 {
		t.Errorf("the upstream got %d requests", sent)
	}
}
