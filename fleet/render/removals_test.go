package render_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestPlanKeepsWhatAKeptWorkloadNeeds(t *testing.T) {
	settings := func(name string) string {
		return "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + "}\n"
	}
	const database = `---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: "db:1", envFrom: [{configMapRef: {name: needed}}]}]}
`
	sites := []render.Site{{Name: "s"}}
	before := mustRender(t, oneApp("", settings("stays")+settings("needed")+settings("goes")+database), sites, render.Index{})
	expectText(t, "kept", outcomeOf(oneApp("", settings("stays")), sites, before.Index()),
		"  - ConfigMap default/goes on 1 site\n", "  - ConfigMap default/needed on 1 site (kept: StatefulSet default/db needs it)\n")
}
