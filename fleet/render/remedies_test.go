package render_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

// TestRemediesReachTheSite in fleet/agent follows these remedies as far as an API server.

// restrictedPod is a pod that a team may run. keys are further keys of its container.
func restrictedPod(name, keys string) string {
	return "apiVersion: v1\nkind: Pod\nmetadata: {name: " + name + "}\nspec:\n" +
		"  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}\n  containers:\n" +
		"  - name: a\n    image: a:1\n    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}\n    " + keys + "\n"
}

const modeTwice = "env: [{name: MODE, value: demo}, {name: MODE, value: live}]"

// follow pastes the line that a refusal offers into app.yaml, and expects the next push to pass.
func (c commit) follow() {
	c.Helper()
	said, _ := c.push()
	line := regexp.MustCompile("`(allow: [^`]+)`").FindStringSubmatch(said)
	if line == nil || !strings.HasPrefix(said, "refused") {
		c.Fatalf("no refusal with a line to paste:\n%s", said)
	}
	c.files["a/app.yaml"] += line[1]
	c.expect("!refused", "!likely to refuse")
}

func TestTheLastEnvironmentVariableWins(t *testing.T) {
	const live = `"env":[{"name":"MODE","value":"live"}]`
	eachRoute(t, func(r route) {
		c := r.commit(r.holding(texts{"m.yaml": restrictedPod("p", modeTwice)}))
		c.expect("!refused", "MODE is set more than once", live)
		if r.source != "path" {
			return
		}
		app := c.files["a/app.yaml"]
		for _, patch := range []string{
			"[{op: remove, path: /spec/containers/0/env/0}]", "{kind: Pod, metadata: {name: p, labels: {a: b}}}",
			"{kind: Pod, metadata: {name: p}, spec: {containers: [{name: a, image: 'a:2'}]}}",
		} {
			c.files["a/app.yaml"] = app + "patches: [{target: {kind: Pod}, patch: " + patch + "}]"
			c.expect("!refused", live)
		}
	})
	level := wire.CapabilitySearch - 1
	for generated, want := range map[string]string{"": "!needs an upgrade", "\n    args: [{{ randAlpha 5 }}]": "needs an upgrade"} {
		files := chartRepo("", restrictedPod("p", modeTwice+generated))
		expect(t, mustRender(t, files, []render.Site{{Name: "oslo", Capability: &level}}, render.Index{}).Plan.String(), want)
	}
}

func TestAllowIsNotOfferedForWhatSitesRefuse(t *testing.T) {
	manifests := texts{
		"key.yaml": restrictedPod("key", "odd: 1"), "type.yaml": restrictedPod("type", "args: 1"),
		"value.yaml": restrictedPod("value", "ports: [{containerPort: 70000}]"),
		"port.yaml":  restrictedPod("port", "ports: [{containerPort: 80}, {containerPort: 80}]"),
		"env.yaml":   restrictedPod("env", "env: [{name: A, value: a}, {name: A, value: $(A)b}]"),
		"uid.yaml":   restrictedPod("uid, uid: abc", ""),
	}
	eachRoute(t, func(r route) {
		c, names := r.commit(r.holding(manifests)), slices.Collect(maps.Keys(manifests))
		c.expect(append(names, "refused", "!allow:")...)
		c.files["a/app.yaml"] += "allow: {schema: [Pod/*]}"
		c.expect(append(names, "!refused", "likely to refuse")...)
	})
}

func TestAllowLinesCanBePasted(t *testing.T) {
	const lenient = `imagePullPolicy: ""` // the schema refuses this, and an API server fills in the default
	eachRoute(t, func(r route) {
		if r.engine == "helm" || r.source != "path" {
			r.commit(r.holding(texts{"m.yaml": restrictedPod("p", lenient)})).follow()
		}
		c := r.commit(r.holding(texts{"m.yaml": restrictedPod("'p-${site}'", "env: [{name: PASSWORD, value: hunter2}]")}))
		if r.engine == "helm" {
			c.files["a/app.yaml"] += "values: {password: hunter2, at: '${site}'}\n"
		}
		c.follow()
		if r.engine == "helm" {
			files := r.holding(texts{"m.yaml": greeting})
			files["values.schema.json"] = `{"required": ["size"]}`
			r.commit(files).follow()
		}
		if r.source != "path" {
			return
		}
		c = r.commit(r.holding(texts{"m.yaml": greeting}))
		c.files["keys/Ann's [old], #1.txt"] = "glpat-" + strings.Repeat("a", 20)
		c.follow()
		if r.engine == "helm" {
			hook := strings.Replace(restrictedPod("p-, annotations: {helm.sh/hook: pre-install}", lenient), "{name:", "{generateName:", 1)
			r.commit(r.holding(texts{"m.yaml": hook})).follow()
		}
	})
}

func TestRemediesSuitTheOwner(t *testing.T) {
	eachRoute(t, func(r route) {
		pick := func(platform, team string) string { return map[bool]string{true: platform, false: team}[r.team == ""] }
		ask := pick("!ask the platform", "ask the platform team to")
		c := r.commit(r.holding(texts{"m.yaml": greeting}))
		if strings.Contains(c.files[render.LockFile], r.origin.Host) {
			delete(c.files, render.LockFile)
			c.expect(pick("`atoll fleet lock`", "`atoll fleet lock --team crew`"))
		}
		if r.source != "path" {
			return
		}
		c.files["a/app.yaml"] += "variables: {lanes: {type: int, required: true}}"
		c.expect("add `lanes:`", ask)
		c.files["token"] = "glpat-" + strings.Repeat("a", 20)
		c.expect(pick("secret encrypt FILE`", "secret encrypt --team crew FILE`"))
		r.commit(r.holding(texts{"m.yaml": printer})).expect("refused", pick("to this repository", "!to this repository"))
		r.commit(r.holding(texts{"m.yaml": "{apiVersion: apps/v1, kind: Deploymnt, metadata: {name: a}}"})).expect("did you mean", "!apiVersions")
		if r.engine == "helm" {
			r.commit(texts{"Chart.yaml": tillMetadata + "kubeVersion: <1.20"}).expect("`kubernetes:`", ask)
		}
	})
}

func TestAnAppThatWaitsForItsHandoverCanAllowAFile(t *testing.T) {
	fleet, findings := repo.Load(repoOf("fleet.yaml", "fleet: 1\nteams: {crew: {namespaces: [shop]}}",
		"a/app.yaml", "namespace: shop", "a/m.yaml", greeting, ".teams/crew/a/m.yaml", greeting,
		".teams/crew/a/app.yaml", "namespace: shop\nallow: {clearText: [/token]}", ".teams/crew/token", "glpat-"+strings.Repeat("a", 20)))
	checktest.NoError(t, findings.Err())
	_, findings = render.Render(t.Context(), fleet.Of("crew"), nil, render.Index{})
	checktest.NoError(t, findings.Err())
}

func TestANetworkInTheDefaultRanges(t *testing.T) {
	for prefix, want := range map[string]string{"10.42": "subnet: 10.42.0.0/24 overlaps", "10.43": "subnet: 10.43.0.0/24 overlaps", "10.44": "!overlaps"} {
		files := rawRepo("variables: {subnet: {type: string, required: true}}", strings.ReplaceAll(paymentSettings, "10.20", prefix),
			"sites/s.yaml", "site: oslo\nvariables: {subnet: "+prefix+".0.0/24}")
		expect(t, outcome(t, &render.Renderer{}, files, render.Index{}), "accepted", want)
	}
}
