package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestClassWithOneCopyInThePlan(t *testing.T) {
	const waits, current = "volumeBindingMode: WaitForFirstConsumer\n", wire.Capability
	for name, row := range map[string]struct {
		parameters, mode string
		level            int
		want             []string
	}{
		"valid":             {"copies: '1'", waits, current, []string{"!warning", "!refused"}},
		"an old site":       {"copies: '1'", waits, wire.CapabilityRuns, []string{"app class stays as it is", "app db stays as it is", "capability level 12", "!refused"}},
		"two copies":        {"copies: '2'", waits, current, []string{"refused", "class/m.yaml:5", "unsupported parameter copies"}},
		"a higher minimum":  {"copies: '1', minimumCopies: '2'", waits, current, []string{"refused", "class/m.yaml:5", "cannot have minimumCopies"}},
		"immediate binding": {"copies: '1'", "", current, []string{"refused", "class/m.yaml:5", "WaitForFirstConsumer"}},
	} {
		class := "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {name: local}\nprovisioner: replicated.atoll.dev\n" +
			"parameters: {" + row.parameters + "}\n" + row.mode
		files := repoOf("class/app.yaml", "", "class/m.yaml", class, "db/app.yaml", "", "db/m.yaml", databaseOf("", "", "local"))
		expectText(t, name, outcomeOf(files, []render.Site{{Name: "s", Nodes: 3, Capability: &row.level}}, render.Index{}), row.want...)
	}
}
