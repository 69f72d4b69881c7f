package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

const fourGi = "storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 4Gi}}"

// teamPods is a workload. spec holds further keys, and ends in a comma.
func teamPods(kind, spec, memory string) string {
	return strings.NewReplacer("Deployment", kind, "replicas: 2,", spec).Replace(tillWith("resources: {limits: {memory: " + memory + "}},"))
}

func TestTeamQuota(t *testing.T) {
	const deployment, stuck = "Deployment", "an update of Deployment a/till cannot finish|maxSurge: 0|Recreate|"
	claim := manifestOf("v1", "PersistentVolumeClaim", "data", fourGi)
	snapshot := func(name, source string) string {
		return manifestOf("snapshot.storage.k8s.io/v1", "VolumeSnapshot", name, "source: {persistentVolumeClaimName: "+source+"}")
	}
	set := func(replicas string) string {
		return teamPods("StatefulSet", "replicas: "+replicas+", volumeClaimTemplates: [{metadata: {name: d}, spec: {"+fourGi+"}}],", "100Mi")
	}
	job := strings.NewReplacer("apps/v1", "batch/v1", "selector: {matchLabels: {app: till}},", "", "containers:", "restartPolicy: Never, containers:").
		Replace(teamPods("Job", "", "1Gi"))
	for name, row := range map[string]struct{ before, now, want string }{
		"no room to surge":         {"", teamPods(deployment, "", "1200Mi"), stuck + "needs 2400Mi|on 2 sites (new, old)"},
		"exactly enough":           {"", teamPods(deployment, "", "1Gi"), "silent"},
		"Recreate":                 {"", teamPods(deployment, "strategy: {type: Recreate},", "1200Mi"), "silent"},
		"no surge":                 {"", teamPods(deployment, "strategy: {rollingUpdate: {maxSurge: 0}},", "1200Mi"), "silent"},
		"a pod may stop first":     {"", teamPods(deployment, "replicas: 4,", "512Mi"), "silent"},
		"no pod may stop first":    {"", teamPods(deployment, "replicas: 4, strategy: {rollingUpdate: {maxUnavailable: 0}},", "512Mi"), stuck + "2560Mi"},
		"room for part of a surge": {"", teamPods(deployment, "replicas: 3, strategy: {rollingUpdate: {maxSurge: 100%}},", "512Mi"), "silent"},
		"larger old pods":          {teamPods(deployment, "", "1200Mi"), teamPods(deployment, "", "1000Mi"), stuck + "2200Mi"},
		"replicas":                 {"", teamPods(deployment, "replicas: 3,", "1Gi"), "need 3Gi|!cannot finish"},
		"replicas of one site":     {"", teamPods(deployment, `replicas: "${num}",`, "1Gi"), stuck + "on 1 site (new)"},
		"a StatefulSet":            {"", teamPods("StatefulSet", "", "1200Mi"), "silent"},
		"a DaemonSet":              {"", teamPods("DaemonSet", "", "1Gi"), "on 1 site (new)|need 3Gi"},
		"a DaemonSet's surge": {"", teamPods("DaemonSet", "updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}},", "600Mi"),
			"needs 2400Mi|updateStrategy"},
		"a Job":                 {"", teamPods("StatefulSet", "", "1200Mi") + job, "Job a/till cannot start|2224Mi"},
		"claim templates":       {"", set("3"), "the claims in namespace a need 12Gi"},
		"a claim never fitted":  {strings.Replace(claim, "4Gi", "20Gi", 1), claim, "asks for less than before"},
		"a claim shrinks":       {strings.Replace(claim, "4Gi", "8Gi", 1), claim, "refused|cannot be changed"},
		"one snapshot":          {"", claim + snapshot("a", "data"), "silent"},
		"two snapshots":         {"", claim + snapshot("a", "data") + snapshot("b", "data"), "snapshots in namespace a need 12Gi|!do not count"},
		"a kept snapshot":       {claim + snapshot("a", "data"), claim + snapshot("b", "data"), "need 12Gi"},
		"a template's snapshot": {"", set("2") + snapshot("a", "d-till-1"), "snapshots in namespace a need 12Gi"},
	} {
		o := newOwners(t, "quota: {limits.memory: 2Gi, requests.storage: 10Gi}",
			render.Site{Name: "new", Nodes: 3, Variables: map[string]any{"num": int64(2)}}, render.Site{Name: "old"})
		if row.before != "" {
			o.expect(name+", before", o.push("a", row.before), "")
		}
		o.expect(name, o.push("a", row.now), row.want)
	}
	o := newOwners(t, "quota: {requests.storage: 10Gi}", render.Site{Name: "k3s", Adopted: true})
	o.expect("an adopted cluster", o.push("a", strings.Replace(claim, "replicated", "longhorn", 1)+snapshot("a", "data")+snapshot("b", "data")),
		"snapshots do not count in 1 adopted cluster (k3s)")
	o = newOwners(t, "quota: {limits.memory: 2Gi}")
	o.expect("without sites", o.push("a", teamPods(deployment, "", "1200Mi")), stuck+"on a future site")
}

func TestTeamAntiAffinity(t *testing.T) {
	for term, wide := range map[string]bool{
		"":                      false,
		"namespaces: [a]":       false,
		"namespaces: [a, shop]": true,
		"namespaceSelector: {}": true,
		"namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: a}}":                                 false,
		"namespaceSelector: {matchExpressions: [{key: fleet.atoll.dev/team, operator: In, values: [a]}]}":    false,
		"namespaceSelector: {matchExpressions: [{key: fleet.atoll.dev/team, operator: NotIn, values: [a]}]}": true,
	} {
		o := newOwners(t, "", render.Site{Name: "new"}, render.Site{Name: "k3s", Adopted: true})
		team, platform := "silent", "silent"
		if wide {
			team, platform = "m.yaml:4|only to the team's pods|(k3s)", "app app-a of team a|off a node in 1 adopted cluster"
		}
		o.expect(term, o.push("a", strings.Replace(tillWith(""), "containers:", "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "+
			"[{topologyKey: kubernetes.io/hostname, labelSelector: {}, "+term+"}]}}, containers:", 1)), team)
		o.expect(term+", for the platform", o.push("", configWith("a", "a")), platform)
	}
}

func definitionOf(kind, scope string) string {
	plural := strings.ToLower(kind) + "s"
	return manifestOf("apiextensions.k8s.io/v1", "CustomResourceDefinition", plural+".example.com",
		"group: example.com, scope: "+scope+", names: {kind: "+kind+", plural: "+plural+"}, versions: [{name: v1, served: true, storage: true, "+
			"schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {type: {type: string}}}}}}}]")
}

func TestTeamKinds(t *testing.T) {
	const monitors = "monitors.example.com"
	custom := func(kind, metadata, spec string) string { return manifestOf("example.com/v1", kind, metadata, spec) }
	for name, row := range map[string]struct{ kinds, platform, object, team string }{
		"granted":                   {monitors, "silent", custom("Monitor", "m", ""), "silent"},
		"not granted":               {"", "silent", custom("Monitor", "m", ""), "refused|add monitors.example.com to teams.a.kinds|!apiVersions|!CustomResourceDefinition"},
		"another kind of the group": {monitors, "silent", custom("Service", "m", ""), "refused|add services.example.com"},
		"a misspelt kind":           {monitors, "silent", custom("Monitr", "m", ""), "refused|no app of the platform defines"},
		"the schema":                {monitors, "silent", custom("Monitor", "m", "typo: 1"), "refused|spec.typo"},
		"another namespace":         {monitors, "silent", custom("Monitor", "m, namespace: b", ""), "refused|not a namespace of team a"},
		"a built-in kind's name":    {"services.example.com", "silent", custom("Service", "m", "type: ExternalName"), "silent"},
		"a Role": {monitors, "silent", "{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: r}, " +
			"rules: [{apiGroups: [example.com], resources: [monitors], verbs: [create]}]}", "silent"},
		"defined elsewhere":     {"probes.example.com", "only sites check", custom("Probe", "m", ""), "silent"},
		"a cluster-wide object": {monitors, "silent", custom("Issuer", "m", ""), "refused|is cluster-wide|!teams.a.kinds"},
		"a cluster-wide grant":  {kinds: "issuers.example.com", platform: "refused|is cluster-wide"},
		"a singular":            {kinds: "monitor.example.com", platform: "write monitors.example.com"},
		"a kind's name":         {kinds: "Monitor", platform: "refused|PLURAL.GROUP"},
		"a wildcard":            {kinds: `"*.example.com"`, platform: "refused|PLURAL.GROUP"},
		"a kind of Kubernetes":  {kinds: "endpointslices.discovery.k8s.io", platform: "refused|belongs to Kubernetes"},
		"a kind of atoll":       {kinds: "devices.atoll.dev", platform: "refused|or atoll"},
	} {
		for _, sites := range [][]render.Site{nil, {{Name: "s"}}} {
			o := newOwners(t, "kinds: ["+row.kinds+"]", sites...)
			o.expect(name+", the platform", o.push("", definitionOf("Monitor", "Namespaced")+definitionOf("Service", "Namespaced")+definitionOf("Issuer", "Cluster")), row.platform)
			if row.object != "" {
				o.expect(name, o.push("a", row.object), row.team)
			}
		}
	}
}

func TestATeamsChartSeesOnlyGrantedKinds(t *testing.T) {
	for kinds, want := range map[string]string{"monitors.example.com": `"has":"true"`, "": `"has":"false"`} {
		o := newOwners(t, "kinds: ["+kinds+"]", render.Site{Name: "s"})
		o.expect("the definition", o.push("", definitionOf("Monitor", "Namespaced")), "silent")
		o.write(".teams/a/chart/app.yaml", "namespace: a")
		o.write(".teams/a/chart/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")
		o.write(".teams/a/chart/templates/m.yaml",
			"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: m}\ndata:\n  has: '{{ .Capabilities.APIVersions.Has \"example.com/v1/Monitor\" }}'\n")
		o.expect("the chart", o.pushFiles("a"), "")
		expectText(t, kinds, string(o.released.Bundles[o.released.Sites["s"][0].Digest]), want)
	}
}

func TestAGrantedKindFromElsewhere(t *testing.T) {
	o := newOwners(t, "kinds: [probes.example.com]", render.Site{Name: "s"})
	o.write("apps/probes/app.yaml", "apiVersions: [example.com/v1/Probe]")
	o.write("apps/probes/m.yaml", configWith("a", "a"))
	o.expect("the remedy", o.pushFiles(""), "silent")
}
