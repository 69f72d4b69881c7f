package render_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func databaseOf(metadata, spec, class string) string {
	if class != "" {
		class = "storageClassName: " + class + ", "
	}
	return workloadOf("StatefulSet", metadata, "db", "") + spec + "  volumeClaimTemplates:\n" +
		"    - metadata: {name: data}\n      spec: {" + class + "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n"
}

func TestVolumesInThePlan(t *testing.T) {
	const warned, held = "keeps claim data on one node's disk", "the app needs capability level 4"
	mounting := workloadOf("Deployment", "", "a", ", volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]") + "---\n"
	driver := "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nprovisioner: replicated.atoll.dev\n" +
		"metadata: {name: till, annotations: {storageclass.kubernetes.io/is-default-class: 'true'}}\n---\n"
	local := func(metadata string) string {
		return strings.Replace(claimOf(metadata, "1Gi"), "spec: {", "spec: {storageClassName: local-path, ", 1)
	}
	for name, row := range map[string]struct {
		manifest     string
		nodes, level int
		want         string
	}{
		"the default class":       {databaseOf("", "", ""), 3, wire.Capability, "!warning"},
		"local-path by name":      {databaseOf("", "  replicas: 1\n", "local-path"), 3, wire.Capability, warned},
		"nodes not known yet":     {databaseOf("", "", "local-path"), 0, wire.Capability, warned},
		"a Deployment's claim":    {mounting + local(""), 3, wire.Capability, warned},
		"a claim that is to move": {mounting + local(", annotations: {atoll.dev/migrate-to: replicated}"), 3, wire.Capability, "!warning"},
		"a site of one node":      {databaseOf("", "", "local-path"), 1, wire.Capability, "!warning"},
		"the app replicates":      {databaseOf("", "  replicas: 3\n", "local-path"), 3, wire.Capability, "!warning"},
		"accepted":                {databaseOf(", annotations: {fleet.atoll.dev/local-data: accepted}", "", "local-path"), 3, wire.Capability, "!warning"},
		"replicated":              {databaseOf("", "", "replicated"), 3, wire.Capability, "!warning"},
		"another default class":   {driver + databaseOf("", "", ""), 3, wire.Capability, "!warning"},
		"replicated, an old site": {databaseOf("", "", "replicated"), 3, wire.CapabilityStaging, held},
		"the driver, an old site": {driver, 3, wire.CapabilityStaging, held},
		"local-path, an old site": {databaseOf("", "", ""), 1, wire.CapabilityStaging, "!warning"},
	} {
		sites := []render.Site{{Name: "s", Nodes: row.nodes, Capability: &row.level}}
		expectText(t, name, outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", row.manifest), sites, render.Index{}), row.want, "!refused")
	}
}

func TestClassMayChangeToReplicated(t *testing.T) {
	claim := func(class string) string {
		return strings.Replace(claimOf("", "1Gi"), "spec: {", "spec: {storageClassName: "+class+", ", 1)
	}
	sites := []render.Site{{Name: "s", Nodes: 1}}
	for name, row := range map[string]struct{ before, after, want string }{
		"a template":           {databaseOf("", "", ""), databaseOf("", "", "replicated"), "!refused"},
		"and its revert":       {databaseOf("", "", "replicated"), databaseOf("", "", ""), "!refused"},
		"a claim":              {claim("local-path"), claim("replicated"), "!refused"},
		"another class":        {databaseOf("", "", ""), databaseOf("", "", "nfs"), "refused"},
		"the size changes too": {databaseOf("", "", ""), strings.Replace(databaseOf("", "", "replicated"), "1Gi", "2Gi", 1), "refused"},
	} {
		before, findings := load(repoOf("a/app.yaml", "", "a/m.yaml", row.before), sites, render.Index{})
		if len(findings) > 0 {
			t.Fatalf("%s: %v", name, findings)
		}
		expectText(t, name, outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", row.after), sites, before.Index()), row.want)
	}
}

func TestStorageThatNoSiteCanProvide(t *testing.T) {
	claim := func(class string, edits ...string) string {
		text := strings.Replace(claimOf("", "1Gi"), "spec: {", "spec: {storageClassName: "+class+", ", 1)
		return strings.NewReplacer(edits...).Replace(text)
	}
	class := func(name, provisioner, parameters string) string {
		return "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {name: " + name + "}\n" +
			"provisioner: " + provisioner + "\nparameters: {" + parameters + "}\n---\n"
	}
	const ours = "replicated.atoll.dev"
	shared := func(class string) string { return claim(class, "ReadWriteOnce", "ReadWriteMany") }
	ephemeral := ", volumes: [{name: v, ephemeral: {volumeClaimTemplate: {spec: " +
		"{storageClassName: replicated, accessModes: [ReadOnlyMany], resources: {requests: {storage: 1Gi}}}}}}]"
	passes := []string{"!refused", "!warning"}
	sites := []render.Site{{Name: "s", Nodes: 1}}
	for name, row := range map[string]struct {
		before, after string
		want          []string
	}{
		"ReadWriteMany":          {"", shared("replicated"), []string{"refused", "a/m.yaml:4: spec.accessModes", "cannot be ReadWriteMany"}},
		"on a class of its own":  {"", class("till", ours, "") + shared("till"), []string{"refused", "cannot be ReadWriteMany"}},
		"an ephemeral volume":    {"", workloadOf("Deployment", "", "a", ephemeral), []string{"refused", "cannot be ReadOnlyMany"}},
		"another driver's class": {"", class("replicated", "nfs.example.com", "server: a") + shared("replicated"), passes},
		"a block device":         {"", claim("replicated", "spec: {", "spec: {volumeMode: Block, "), []string{"refused", "volumeMode Block"}},
		"too large":              {"", claim("replicated", "1Gi", "2Ti"), []string{"refused", "at most 1Ti"}},
		"a misspelt class":       {"", databaseOf("", "", "replicatd"), []string{"refused", "volumeClaimTemplates[0]", `write "replicated"`}},
		"an unknown class":       {"", claim("nfs"), []string{"!refused", `the StorageClass "nfs" is not built in`}},
		"a class from elsewhere": {"", claim("local-data", "name: data", `name: data, annotations: {fleet.atoll.dev/schema: "off"}`), passes},
		"a misspelt parameter":   {"", class("till", ours, "minimumCopys: '1'"), []string{"refused", "parameters.minimumCopys", "minimumCopies"}},
		"a wrong value":          {"", class("till", ours, "minimumCopies: '3'"), []string{"refused", "parameters.minimumCopies"}},
		"a right parameter":      {"", class("till", ours, "minimumCopies: '1'") + claim("till"), passes},
		"released already": {
			class("local-data", "nfs.example.com", "") + claim("local-data"), claim("local-data"),
			[]string{"!refused", `the StorageClass "local-data" is not built in`},
		},
	} {
		var previous render.Index
		if row.before != "" {
			before, findings := load(repoOf("a/app.yaml", "", "a/m.yaml", row.before), sites, previous)
			if len(findings) > 0 {
				t.Fatalf("%s: %v", name, findings)
			}
			previous = before.Index()
		}
		expectText(t, name, outcomeOf(repoOf("a/app.yaml", "", "a/m.yaml", row.after), sites, previous), row.want...)
	}
}

func TestHostDataInThePlan(t *testing.T) {
	const warned = "writes to the node's /srv/db"
	const manifest = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: db}, spec: {selector: {matchLabels: {a: b}},
  template: {metadata: {labels: {a: b}}, spec: {nodeSelector: {kubernetes.io/os: linux},
    containers: [{name: db, image: "db:1", volumeMounts: [{name: v, mountPath: /d, readOnly: false}]}],
    volumes: [{name: v, hostPath: {path: /srv/db}}]}}}}`
	for name, row := range map[string]struct{ from, to, want string }{
		"on any node": {"", "", warned},
		"pinned":      {"io/os", "io/hostname", "!writes to"},
		"read-only":   {"false", "true", "!writes to"},
		"a socket":    {"/srv/db", "/run/dbus", "!writes to"},
	} {
		files := repoOf("a/app.yaml", "namespace: db\nnamespaceLabels: {pod-security.kubernetes.io/enforce: privileged}",
			"a/m.yaml", strings.Replace(manifest, row.from, row.to, 1))
		expectText(t, name, outcomeOf(files, []render.Site{{Name: "s", Nodes: 3}}, render.Index{}), row.want, "!refused")
	}
}
