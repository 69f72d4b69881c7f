package render_test

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestPostgresThatLosesCommitsWhenCutOff(t *testing.T) {
	const warned = "replicates asynchronously"
	// A stand-in for the operator's CRD.
	const manifests = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: clusters.%[1]s},
  spec: {group: %[1]s, scope: Namespaced, names: {kind: Cluster, plural: clusters}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
---
{apiVersion: %[1]s/v1, kind: Cluster, metadata: {name: db, annotations: {%[2]s}}, spec: {%[3]s}}`
	const cnpg = "postgresql.cnpg.io"
	for name, row := range map[string]struct {
		group, annotations, spec string
		nodes                    int
		want                     string
	}{
		"the defaults":        {cnpg, "", "instances: 3", 3, warned},
		"nodes not known yet": {cnpg, "", "instances: 2", 0, warned},
		"a variable":          {cnpg, "", `instances: "${instances}"`, 3, warned},
		"synchronous":         {cnpg, "", "instances: 3, postgresql: {synchronous: {method: any, number: 1}}", 3, "!warning"},
		"the older setting":   {cnpg, "", "instances: 3, minSyncReplicas: 1, maxSyncReplicas: 1", 3, "!warning"},
		"no minimum":          {cnpg, "", "instances: 3, minSyncReplicas: 0", 3, warned},
		"one instance":        {cnpg, "", "instances: 1", 3, "!warning"},
		"a replica cluster":   {cnpg, "", "instances: 3, replica: {enabled: true}", 3, "!warning"},
		"a site of one node":  {cnpg, "", "instances: 3", 1, "!warning"},
		"accepted":            {cnpg, "fleet.atoll.dev/local-data: accepted", "instances: 3", 3, "!warning"},
		"another operator":    {"cache.example.com", "", "instances: 3", 3, "!warning"},
	} {
		files := repoOf("a/app.yaml", "variables: {instances: {type: int, default: 3}}",
			"a/m.yaml", fmt.Sprintf(manifests, row.group, row.annotations, row.spec))
		sites := []render.Site{{Name: "s", Nodes: row.nodes}}
		expectText(t, name, outcomeOf(files, sites, render.Index{}), row.want, "!refused")
	}
}
