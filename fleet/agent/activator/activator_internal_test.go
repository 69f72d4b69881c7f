package activator

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestARestoredReleaseStandsInForOneThatCannotBeStaged(t *testing.T) {
	db, till := pendingChange{key: "new", restored: &wire.App{Name: "db"}}, pendingChange{restored: &wire.App{Name: "till"}}
	db.Name, till.Name, till.key = "db", "till", till.restored.Key()
	waits := map[string]activation.Decision{"db": {Reason: wire.WaitStaging}, "till": {Reason: wire.WaitDependency}}
	for want, problem := range map[string]error{"": nil, "db till": errors.New("no such image")} {
		db.progress.Problem = problem
		running := depot.ByName(withRestored(nil, []pendingChange{db, till}, waits))
		if got := strings.Join(slices.Sorted(maps.Keys(running)), " "); got != want {
			t.Errorf("with the problem %v: %q run, want %q", problem, got, want)
		}
	}
}
