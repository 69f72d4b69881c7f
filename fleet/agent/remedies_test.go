package agent_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

// author pushes the app pos through the hub's renderer to a site.
type author struct {
	*shop
	engine, team string
	previous     render.Index
}

// plan returns the refusal or the plan, and the bundles of an accepted commit.
func (a *author) plan(app, manifest string) (said string, result *render.Result) {
	files, dir := fstest.MapFS{}, "pos/"
	write := func(name, text string) { files[name] = &fstest.MapFile{Data: []byte(text)} }
	write("fleet.yaml", "fleet: 1")
	if a.team != "" {
		write("fleet.yaml", fmt.Sprintf("fleet: 1\nteams: {%s: {namespaces: [%s], kinds: [scales.%[2]s.example]}}", a.team, a.name))
		dir = ".teams/" + a.team + "/pos/"
	}
	write(dir+"app.yaml", "namespace: "+a.name+"\n"+app)
	write(dir+"templates/m.yaml", manifest)
	switch a.engine {
	case "kustomize":
		write(dir+"kustomization.yaml", "resources: [templates/m.yaml]")
	case "helm-site": // lookup makes the site render the chart
		write(dir+"templates/lookup.yaml", `{{ $_ := lookup "v1" "ConfigMap" .Release.Namespace "none" }}`)
		fallthrough
	case "helm":
		write(dir+"Chart.yaml", "apiVersion: v2\nname: pos\nversion: 1.0.0")
		write(dir+"values.schema.json", `{"properties": {"size": {"type": "integer"}}}`)
	}
	fleet, findings := repo.Load(files)
	checktest.NoError(a.t, findings.Err())
	rest := render.Renderer{Accepted: true, Made: func(string, string) ([]byte, error) { return nil, nil }}
	result, findings = new(render.Renderer).RenderChange(a.t.Context(), fleet, render.Change{Team: a.team, Rest: rest},
		[]render.Site{{Name: a.name}}, a.previous)
	if len(findings) > 0 {
		return findings.Error(), nil
	}
	return result.Plan.String(), result
}

// push releases a commit that must pass.
func (a *author) push(app, manifest string) wire.Desired {
	a.t.Helper()
	said, result := a.plan(app, manifest)
	if result == nil {
		a.t.Fatalf("refused with %s:\n%s", app, said)
	}
	var bundles []wire.Bundle
	digests := map[string]wire.Digest{}
	for _, at := range result.Sites[a.name] {
		digests[at.App] = at.Digest
		bundles = append(bundles, *checktest.Must(wire.DecodeBundle(result.Bundles[at.Digest])))
	}
	a.previous = render.Index{
		Sites:  map[string]map[string]wire.Digest{a.name: digests},
		Bundle: func(d wire.Digest) ([]byte, error) { return result.Bundles[d], nil },
	}
	return a.release(bundles...)
}

// follow pastes the line with a key that the hub offers into app.yaml, and waits until the site has applied the commit.
func (a *author) follow(key, app, manifest string) {
	a.t.Helper()
	said, _ := a.plan(app, manifest)
	line := regexp.MustCompile("`(" + key + ": [^`]+)`").FindStringSubmatch(said)
	if line == nil {
		a.t.Fatalf("no line with %s in:\n%s", key, said)
	}
	a.applied(a.push(app+"\n"+line[1], manifest))
}

func (a *author) has(kind, name, want string) {
	a.t.Helper()
	if got := a.field(a.object(kind, name, ""), "spec"); !strings.Contains(got, want) {
		a.t.Errorf("the site's %s lacks %s: %s", kind, want, got)
	}
}

// forcedSet is a StatefulSet with further keys in its spec and in its container. Both end in a comma.
func forcedSet(spec, container string) string {
	return "apiVersion: apps/v1\nkind: StatefulSet\n" +
		"metadata: {name: db, annotations: {fleet.atoll.dev/health: 'off', fleet.atoll.dev/force: enabled}}\n" +
		strings.Replace(podsWith(spec, "", ""), "name: main,", "name: main, "+container, 1) + "\n"
}

func TestRemediesReachTheSite(t *testing.T) {
	for _, engine := range []string{"raw", "kustomize", "helm", "helm-site"} {
		for _, owner := range []string{"platform", "team"} {
			t.Run(engine+"/"+owner, func(t *testing.T) {
				if engine != "helm" || owner != "platform" { // a sample
					slowtest.Skip(t)
				}
				a := &author{shop: openShop(t, 1), engine: engine}
				if owner == "team" {
					a.team = a.name
				}
				a.followAllow()
				a.followGuards()
				a.followAPIVersions()
			})
		}
	}
}

func (a *author) followAllow() {
	const set = "apps/v1 StatefulSet"
	a.applied(a.push("", forcedSet("", "env: [{name: MODE, value: demo}, {name: MODE, value: live}],")))
	a.has(set, "db", "env:[map[name:MODE value:live]]")

	values := ""
	if strings.HasPrefix(a.engine, "helm") {
		a.follow("allow", "", forcedSet("", `imagePullPolicy: "", args: [lenient],`)+"status: {odd: 1}")
		a.has(set, "db", "lenient")
		a.follow("allow", "values: {size: large}", forcedSet("", "args: [{{ .Values.size }}],"))
		a.has(set, "db", "large")
		values = "values: {password: hunter2}"
	}
	a.follow("allow", values, forcedSet("", "env: [{name: PASSWORD, value: hunter2}],"))
	a.has(set, "db", "hunter2")

	if a.team == "" {
		a.follow("namespaceLabels", "", forcedSet("", "ports: [{containerPort: 80, hostPort: 80}],"))
		if labels := a.field(agenttest.Namespace(a.name), "metadata", "labels"); !strings.Contains(labels, "enforce:privileged") {
			a.t.Errorf("the namespace has the labels %s", labels)
		}
	}
}

func (a *author) followGuards() {
	const set = "apps/v1 StatefulSet"
	a.follow("guards", "", forcedSet("serviceName: second, persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete},", ""))
	a.has(set, "db", "serviceName:second")
	third, more := forcedSet("serviceName: third,", ""), ""
	for _, name := range []string{"a", "b"} {
		more += "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + "}\n"
	}
	a.follow("guards", "", third+more)
	a.has(set, "db", "serviceName:third")

	a.push("", third)
	a.eventually("the site names the guard", func() bool {
		status, _ := a.hub.State(a.name, "pos")
		return strings.Contains(status.Text, "allow it with guards.maxDeletePercent")
	})
	a.applied(a.push("guards: {maxDeletePercent: 100}", third))
	a.exists(false, a.object("v1 ConfigMap", "a", ""))
}

func (a *author) followAPIVersions() {
	definition := a.manifest(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.%s.example},
  spec: {group: %[1]s.example, scope: Namespaced, names: {kind: Scale, plural: scales},
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`, a.name)
	a.create(definition)
	const app = "guards: {allowDelete: [StatefulSet]}"
	scale := "apiVersion: " + a.name + ".example/v1\nkind: Scale\nmetadata: {name: deli}\n"
	if a.team == "" {
		a.follow("apiVersions", app, scale)
	} else {
		a.applied(a.push(app, scale)) // the team's grant vouches for the kind
	}
	a.exists(true, a.object(a.name+".example/v1 Scale", "deli", ""))

	a.release()
	a.eventually("the apps are gone", func() bool {
		_, app := a.hub.State(a.name, "pos")
		_, guard := a.hub.State(a.name, "team-"+a.name)
		return !app && !guard
	})
	client, name := a.resource(definition)
	checktest.NoError(a.t, client.Delete(a.t.Context(), name, metav1.DeleteOptions{}))
}
