package render_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/pkg/version"
)

func clusterVersionOf(atoll, kubernetes string) string {
	annotation := ""
	if kubernetes != "" {
		annotation = fmt.Sprintf(", annotations: {atoll.dev/kubernetes: %q}", kubernetes)
	}
	return fmt.Sprintf("apiVersion: atoll.dev/v1\nkind: ClusterVersion\nmetadata: {name: atoll%s}\n"+
		"spec: {version: %q, programs: {amd64: {sha256: %s}}}\n", annotation, atoll, strings.Repeat("a", 64))
}

func TestUpgradesThatSkipAMinorAreHeld(t *testing.T) {
	const held, passes = "app atoll stays as it is on 1 site (oslo)", "!stays as it is"
	previous, older := (skew.Own() - 1).String(), (skew.Own() - 2).String()
	for name, row := range map[string]struct {
		servers, atoll, annotation string
		want                       []string
	}{
		"one up":            {"v1.36.3", "v2", "1.37", []string{"!warning", "!refused"}},
		"one down":          {"v1.36.3", "v2", "1.35", []string{"!warning", "!refused"}},
		"never connected":   {"", "v2", "1.38", []string{"!warning", "!refused"}},
		"two up":            {"v1.36.3", "v2", "1.38", []string{held, "with Kubernetes 1.37", "app after stays", "!app till stays"}},
		"two down":          {"v1.36.3", "v2", "1.34", []string{held, "with Kubernetes 1.35"}},
		"partly upgraded":   {"v1.37.3 v1.36.3+atoll1", "v2", "1.38", []string{held, "it runs 1.36"}},
		"a site's value":    {"v1.36.3", "v2", "${own}", []string{held, "has 1.39"}},
		"a default":         {"v1.36.3", "v2", "${other}", []string{held, "has 1.40"}},
		"unstated, near":    {previous, "v2", "", []string{passes, "is missing", "!refused"}},
		"unstated, far":     {older, "v2", "", []string{held, "might skip"}},
		"unstated, running": {older, "v1", "", []string{passes, `set it to "` + older, "!refused"}},
		"no version":        {"v1.36.3", "v2", "latest", []string{"refused", "is not a Kubernetes version"}},
		"mistyped":          {"", "v2", "1.73", []string{"far ahead", "!refused"}},
		"a site knows":      {"v1.36.3", "v1", "1.37", []string{"refused", "atoll v1 has Kubernetes 1.36"}},
		"the hub knows":     {"v1.36.3", version.Version, previous, []string{"refused", "has Kubernetes " + skew.Own().String()}},
	} {
		files := repoOf(
			"atoll/app.yaml", "variables: {own: {type: string, required: true}, other: {type: string, default: '1.40'}}",
			"atoll/m.yaml", clusterVersionOf(row.atoll, row.annotation),
			"after/app.yaml", "dependsOn: [atoll]", "after/m.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}",
			"till/app.yaml", "", "till/m.yaml", workloadOf("Deployment", "", "a", ""))
		servers := strings.Split(row.servers, " ")
		site := render.Site{
			Name: "oslo", Atoll: "v1", Kubernetes: servers[0], OtherKubernetes: servers[1:], Variables: map[string]any{"own": "1.39"},
		}
		expectText(t, name, outcomeOf(files, []render.Site{site}, render.Index{}), row.want...)
	}
}

// Only Kubernetes 1.35 has a pod's workloadRef.
func TestObjectsMustSuitTheNewestKubernetes(t *testing.T) {
	till := workloadOf("Deployment", "", "a", ", workloadRef: {name: a, podGroup: b}")
	refused := []string{"refused", "workloadRef", "in Kubernetes 1.36, the newest of the fleet"}
	for name, row := range map[string]struct {
		second, target string
		want           []string
	}{
		"all sites have the field": {"v1.35.1", "1.35", []string{"!refused"}},
		"a site is newer":          {"v1.36.3", "1.35", refused},
		"the push upgrades":        {"v1.35.1", "1.36", refused},
	} {
		files := repoOf("till/app.yaml", "", "till/m.yaml", till, "atoll/app.yaml", "", "atoll/m.yaml", clusterVersionOf("v2", row.target))
		sites := []render.Site{{Name: "a", Kubernetes: "v1.35.1"}, {Name: "b", Kubernetes: row.second}}
		expectText(t, name, outcomeOf(files, sites, render.Index{}), row.want...)
	}
}

func TestTheTrialPeriodIsChecked(t *testing.T) {
	for _, row := range []struct {
		runs, annotation string
		want             []string
	}{
		{"v1.36.3", "atoll.dev/confirm-after: 72h", []string{"!warning", "!refused"}},
		{"v1.36.3", "atoll.dev/confirm-after: 3d", []string{"refused", "such as 72h"}},
		{"v1.36.3", "atoll.dev/confirm-after: -1h", []string{"refused"}},
		{"v1.37.3", "atoll.dev/confirmAfter: 72h", []string{"has no effect", "!refused"}},
		{"v1.36.3", "team: ops", []string{"while waves still bake", "72h or more", "!refused"}},
		{"v1.37.3", "team: ops", []string{"!warning", "!refused"}},
	} {
		files := repoOf("atoll/app.yaml", "strategy: {waves: [{count: 1, bake: 24h}, {percent: 10, bake: 24h}]}",
			"atoll/m.yaml", strings.Replace(clusterVersionOf("v2", "1.37"), "annotations: {", "annotations: {"+row.annotation+", ", 1))
		sites := []render.Site{{Name: "oslo", Atoll: "v1", Kubernetes: row.runs}}
		expectText(t, row.annotation, outcomeOf(files, sites, render.Index{}), row.want...)
	}
}
