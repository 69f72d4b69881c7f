package render_test

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/secrets"
)

// chartRepo is a repository with one site and the app web, whose chart has one template. more are names and contents of files.
func chartRepo(app, template string, more ...string) fstest.MapFS {
	return repoOf(append([]string{
		"sites/s.yaml", "site: oslo", "web/app.yaml", "path: chart\n" + app,
		"web/chart/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0", "web/chart/templates/t.yaml", template,
	}, more...)...)
}

func rawRepo(app, manifest string, more ...string) fstest.MapFS {
	return chartRepo("", "", append([]string{"web/app.yaml", "path: raw\n" + app, "web/raw/m.yaml", manifest}, more...)...)
}

// outcome is all that a user sees of a repository: the refusal, or the plan, the site's objects and what the bundles ask for.
func outcome(t *testing.T, r *render.Renderer, files fstest.MapFS, before render.Index) string {
	t.Helper()
	_, result, findings := r.Check(t.Context(), files, nil, before)
	if len(findings) > 0 {
		return "refused: " + findings.Error()
	}
	views, err := result.Views("oslo", "")
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(views)
	if err != nil {
		t.Fatal(err)
	}
	for _, data := range result.Bundles {
		b, err := wire.DecodeBundle(data)
		if err != nil {
			t.Fatal(err)
		}
		if b.Requires > 0 {
			text = append(text, " needs an upgraded site"...)
		}
		if b.Namespace != nil {
			text = append(text, " creates "+b.Namespace.Name...)
		}
	}
	return "accepted: " + result.Plan.String() + string(text)
}

// expect checks parts of a text. A part that begins with ! must not be there.
func expect(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if unwanted, not := strings.CutPrefix(part, "!"); strings.Contains(text, unwanted) == not {
			t.Errorf("want %q in\n%s", part, text)
		}
	}
}

const (
	configMap = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n"
	secretOf  = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData:\n"
	printers  = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: printers.shop.example}, spec: {group: shop.example,
  scope: Namespaced, names: {kind: Printer, plural: printers}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`
	printer = "{apiVersion: shop.example/v1, kind: Printer, metadata: {name: p}}"
)

func podWith(env string) string {
	return "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: 'i:1', env: [" + env + "]}]}}"
}

func hookJob(name, events string) string {
	return "---\n{apiVersion: batch/v1, kind: Job, metadata: {name: " + name + ", annotations: {helm.sh/hook: '" + events + "'}}," +
		" spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: 'i:1'}]}}}}\n"
}

func TestThirdPartyFiles(t *testing.T) {
	key := "-----BEGIN " + "PRIVATE KEY-----\n" + strings.Repeat("MIIE", 16)
	const schema = `{"additionalProperties": false, "properties": {"size": {"$ref": "https://schemas.example/size"}}}`
	const needsPrinter = `{{ if not (.Capabilities.APIVersions.Has "shop.example/v1/Printer") }}{{ fail "no printers" }}{{ end }}` + printer
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  []string
	}{
		"kubeVersion":       {chartRepo("", configMap, "web/chart/Chart.yaml", "{apiVersion: v2, name: web, version: 1.0.0, kubeVersion: <1.30.0}"), []string{"refused: web/chart/Chart.yaml: kubeVersion:"}},
		"schema":            {chartRepo("values: {sise: 1}", configMap, "web/chart/values.schema.json", schema), []string{"refused:", "sise"}},
		"remote schema":     {chartRepo("values: {size: 1}", configMap, "web/chart/values.schema.json", schema), []string{"accepted:", "not checked against https://schemas.example/size"}},
		"schema allowed":    {chartRepo("values: {sise: 1}\nallow: {schema: [values.schema.json]}", configMap, "web/chart/values.schema.json", schema), []string{"accepted:"}},
		"a key twice":       {chartRepo("", configMap+"  a: first\n  a: last"), []string{`"a":"last"`, "warning: web/chart/templates/t.yaml: a key stands twice"}},
		"yes as text":       {chartRepo("", configMap+"  a: yes"), []string{`"a":"yes"`}},
		"yes as a switch":   {rawRepo("", configMap+"  a: yes\nimmutable: yes"), []string{`"a":"yes"`, `"immutable":true`}},
		"served kinds only": {chartRepo("", configMap+`  a: "{{ .Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget" }} {{ .Capabilities.APIVersions.Has "policy/v1beta1" }}"`), []string{"true false"}},
		"another app's CRD": {chartRepo("", needsPrinter, "z/app.yaml", "", "z/crd.yaml", printers), []string{`"kind":"Printer","metadata":{"name":"p","namespace":"default"}`}},
		"its own crds":      {chartRepo("", needsPrinter, "web/chart/crds/p.yaml", printers), []string{"accepted:"}},
		"a CRD if missing":  {chartRepo("", `{{ if not (.Capabilities.APIVersions.Has "shop.example/v1") }}`+printers+"{{ end }}"), []string{"printers.shop.example"}},
		"apiVersions":       {chartRepo("apiVersions: [shop.example/v1/Printer]\nnamespace: shop", needsPrinter), []string{`"name":"p","namespace":"shop"`, "creates shop"}},
		"unknown kind":      {chartRepo("", printer), []string{"refused:", "apiVersions: [shop.example/v1/Printer]"}},
		"generated":         {chartRepo("", secretOf+"  password: {{ randAlpha 8 }}"), []string{`"password":"xxxxxxxx"`, "rendered at each site", "needs an upgraded site"}},
		"lookup alone":      {chartRepo("", configMap+`  a: "{{ len (lookup "v1" "Node" "" "") }}"`), []string{"rendered at each site", "!needs an upgraded site"}},
		"keep":              {chartRepo("", "{apiVersion: v1, kind: ConfigMap, metadata: {name: c, annotations: {helm.sh/resource-policy: keep}}}"), []string{"needs an upgraded site"}},
		"generateName":      {chartRepo("", strings.Replace(hookJob("m-", "pre-install"), "{name: m-", "{generateName: m-", 1)), []string{"pre-install on 1 site: Job default/m-"}},
		"unknown hook":      {chartRepo("", configMap+hookJob("j", "crd-install")), []string{"unknown event", "!Job"}},
		"raw uninstaller":   {rawRepo("", configMap+hookJob("wipe", "pre-delete")), []string{"is left out", `!"kind":"Job"`}},

		"a script":          {chartRepo("variables: {lanes: {type: int, default: 4}}", configMap+"  a: ${HOME} ${lane} ${lanes}"), []string{"${HOME} ${lane} 4", "!warning"}},
		"a slip in values":  {chartRepo("variables: {lanes: {type: int}}\nvalues: {a: '${lane}'}", configMap), []string{"refused: web/app.yaml:3: a: ${lane}", "did you mean ${lanes}?"}},
		"an undeclared one": {rawRepo("", configMap+"  a: ${lanes} ${LANES}"), []string{"${lanes} ${LANES}", "declares no such variable: ${lanes};"}},
		"doubt":             {chartRepo("", configMap+"  a: ${site} $${1}"), []string{"oslo ${1}", "substitute: variables"}},
		"off":               {rawRepo("substitute: off", configMap+"  a: ${site} $${1} ${Site}"), []string{"${site} $${1} ${Site}"}},

		"a Secret of settings":  {chartRepo("values: {user: anna}", secretOf+"  user: {{ .Values.user }}\n  conf: 'a: b'"), []string{"accepted:", "!warning"}},
		"a default password":    {chartRepo("", secretOf+"  pw: {{ .Values.password }}", "web/chart/values.yaml", "password: admin"), []string{"accepted:", "chart's default for password"}},
		"the user's password":   {chartRepo("valuesFiles: [v.yaml]", secretOf+"  url: db://a:{{ .Values.db.password }}@h", "web/v.yaml", "db:\n  password: hunter2"), []string{"refused: web/v.yaml:2: db.password:", "clearText: [Secret/s]", "!hunter2"}},
		"nothing encrypted":     {chartRepo("valuesFiles: [v.yaml]", configMap, "web/v.yaml", "licence: abc\nsops: {mac: x}"), []string{"refused: web/v.yaml: sops has"}},
		"a password allowed":    {chartRepo("values: {password: hunter2}\nallow: {clearText: [Secret/*]}", secretOf+"  a: {{ .Values.password }}"), []string{"accepted:"}},
		"names and switches":    {rawRepo("", podWith("{name: TLS_SECRET, value: till-tls}, {name: ALLOW_EMPTY_PASSWORD, value: 'no'}, {name: DB_PASSWORD, value: $(OTHER)}")), []string{"accepted:"}},
		"a secret in env":       {rawRepo("", podWith("{name: JWT_SECRET, value: s3cr3tvalue}")), []string{"refused:", "clearText: [Pod/p]"}},
		"a PEM header":          {rawRepo("", "# -----BEGIN RSA "+"PRIVATE KEY-----\n# ...\n"+configMap), []string{"accepted:", "!warning"}},
		"a chart's test key":    {chartRepo("", configMap, "web/chart/ci/key.pem", key), []string{"accepted:", "warning: web/chart/ci/key.pem:1"}},
		"the user's key":        {rawRepo("", configMap, "web/key.pem", key), []string{"refused:", "clearText: [/web/key.pem]"}},
		"a key in UTF-16":       {rawRepo("", configMap, "web/key.txt", "\xfe\xff\x00"+strings.Join(strings.Split(key, ""), "\x00")), []string{"refused: web/key.txt:1"}},
		"the user's key, known": {rawRepo("allow: {clearText: [/web/key.pem]}", configMap, "web/key.pem", key), []string{"accepted:", "!warning"}},

		"a merge patch":    {rawRepo("patches: [{path: raw/p.yaml}]", configMap+"  a: b", "web/raw/p.yaml", configMap+"  c: ${site}"), []string{`"data":{"a":"b","c":"oslo"}`}},
		"a JSON patch":     {chartRepo("patches: [{target: {kind: ConfigMap}, patch: '[{op: remove, path: /data/a}]'}]", configMap+"  a: b\n  c: d"), []string{`"data":{"c":"d"}`}},
		"a hook removed":   {chartRepo("patches: [{patch: {apiVersion: batch/v1, kind: Job, metadata: {name: j}, $patch: delete}}]", configMap+hookJob("j", "pre-install")), []string{"accepted:", "!Job", "!upgraded"}},
		"a patch for none": {rawRepo("patches: [{patch: {kind: ConfigMap, metadata: {name: x}}}]", configMap), []string{"refused: web/app.yaml:2: patches: the app has no object", "name one of ConfigMap/c"}},
		"a failing patch":  {rawRepo("patches: [{target: {name: c}, patch: '[{op: remove, path: /x}]'}]", configMap), []string{"refused: web/app.yaml:2: patches:", "/x"}},
	} {
		t.Run(name, func(t *testing.T) { expect(t, outcome(t, &render.Renderer{}, row.files, render.Index{}), row.want...) })
	}
}

func TestPlanListsTheHooksThatRun(t *testing.T) {
	hooks := hookJob("setup", "pre-install") + hookJob("migrate", "pre-upgrade") + hookJob("undo", "post-rollback") + hookJob("wipe", "pre-delete")
	plan := func(files fstest.MapFS, before render.Index) string {
		return mustRender(t, files, nil, before).Plan.String()
	}
	first := chartRepo("", configMap+"  a: b\n"+hooks)
	before := mustRender(t, first, nil, render.Index{}).Index()
	expect(t, plan(first, render.Index{}), "+1 ~0 -0", "pre-install on 1 site: Job default/setup", "!migrate", "!undo", "!wipe")
	expect(t, plan(first, before), "!hooks")
	expect(t, plan(chartRepo("", configMap+hooks), before), "pre-upgrade on 1 site: Job default/migrate", "rolls back: Job default/undo", "!setup", "!wipe")
	delete(first, "web/app.yaml")
	expect(t, plan(first, before), "pre-delete on 1 site: Job default/wipe", "!migrate")
}

func TestEncryptedValues(t *testing.T) {
	keyring := func() *secrets.Keyring {
		text, err := secrets.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		keys, err := secrets.ParseKeyring(text)
		if err != nil {
			t.Fatal(err)
		}
		return keys
	}
	keys := keyring()
	values, err := secrets.Encrypt([]byte("password: swordfish\nsize: 2Gi"), []string{keys.Recipient()}, ".*", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	with := func(template string) fstest.MapFS {
		return chartRepo("valuesFiles: [v.yaml]", template, "web/v.yaml", string(values))
	}
	hub, good := &render.Renderer{Secrets: keys.Open}, with(secretOf+"  password: {{ .Values.password }}")
	expect(t, outcome(t, hub, good, render.Index{}), `"password":"encrypted`, "encrypted values size", "needs an upgraded site", "!swordfish", "!ENC[")
	_, atHub, _ := hub.Check(t.Context(), good, nil, render.Index{})
	if onLaptop := mustRender(t, good, nil, render.Index{}); onLaptop.Variants[0].Digest != atHub.Variants[0].Digest {
		t.Error("the bundle depends on the hub's key")
	}
	expect(t, outcome(t, &render.Renderer{Secrets: keyring().Open}, good, render.Index{}), "refused: web/v.yaml: it is not encrypted to this hub")
	expect(t, outcome(t, hub, with("{{ fail (upper .Values.password) }}"), render.Index{}), "refused:", "withheld", "!SWORDFISH")
	expect(t, outcome(t, hub, with(`{{ required "a host is needed" .Values.host }}`), render.Index{}), "t.yaml:1: a host is needed")
	expect(t, outcome(t, hub, chartRepo("", secretOf+"  a: {{ .Values.password | b64enc }}", "web/chart/values.yaml", string(values)), render.Index{}),
		"refused: web/chart/values.yaml", "valuesFiles")
}
