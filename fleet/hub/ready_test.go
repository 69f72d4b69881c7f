package hub_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/run"
)

// With an empty cache, the hub refuses to list alerts and the dashboard shows no releases.
func TestHubIsReadyOnlyAfterItsCaches(t *testing.T) {
	byName := map[string]run.Status{}
	eventually(t, "the hub's start", func() string {
		for _, component := range shared.hub.Components() {
			byName[component.Name] = component
		}
		if byName["ready"].State != run.Ready {
			return "the hub is not ready"
		}
		return ""
	})
	for _, name := range []string{"grants", "dashboard", "receivers"} {
		if cache := byName[name]; cache.State != run.Ready || cache.Since.After(byName["ready"].Since) {
			t.Errorf("the hub was ready at %s, before its component %s: %+v", byName["ready"].Since, name, cache)
		}
	}
}
