package render_test

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const (
	secretKey = "variables: {apiKey: {type: secret}}\n"
	// The renderer opens no value.
	encryptedKey = "ENC[atoll,1,0123]"
	keyFile      = "sites/apiKey.enc.yaml"
	osloKey      = "variable: apiKey\nencrypted:\n  oslo: " + encryptedKey + "\n"
	keyInSecret  = secretOf + "  key: ${apiKey}\n"
)

func TestSecretVariables(t *testing.T) {
	raw := func(app, manifest string, more ...string) fstest.MapFS {
		return rawRepo(app, manifest, append([]string{keyFile, osloKey}, more...)...)
	}
	chart := func(app, template string) fstest.MapFS { return chartRepo(secretKey+app, template, keyFile, osloKey) }
	const (
		misplaced = "may stand only under stringData of a Secret"
		inValues  = "values: {key: '${apiKey}'}\n"
		inData    = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\ndata:\n"
		optional  = "variables: {apiKey: {type: secret, required: false}}\n"
	)
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  []string
	}{
		"in a Secret":       {raw(secretKey, keyInSecret), []string{"accepted", encryptedKey, "needs an upgraded site", "!warning"}},
		"in a URL":          {raw(secretKey, secretOf+"  url: postgres://till:${apiKey}@db\n"), []string{"accepted"}},
		"as a pull secret":  {raw(secretKey, secretOf+"  .dockerconfigjson: ${apiKey}\ntype: kubernetes.io/dockerconfigjson\n"), []string{"accepted", "!warning"}},
		"escaped":           {raw(secretKey, configMap+"  a: $${apiKey}\n"), []string{"accepted", "!" + encryptedKey}},
		"in a ConfigMap":    {raw(secretKey, configMap+"  a: ${apiKey}\n"), []string{"m.yaml:5: data.a", misplaced, "secretKeyRef"}},
		"in env":            {raw(secretKey, podWith("{name: A, value: '${apiKey}'}")), []string{misplaced}},
		"under data":        {raw(secretKey, inData+"  a: ${apiKey}\n"), []string{misplaced}},
		"in its annotation": {raw(secretKey, strings.Replace(keyInSecret, "name: s", "name: s, annotations: {a: '${apiKey}'}", 1)), []string{misplaced}},
		"in an image":       {raw(secretKey+"images: ['a:${apiKey}']\n", keyInSecret), []string{misplaced}},
		"in a generator": {
			raw(secretKey+"engine: kustomize\n", "", "web/raw/kustomization.yaml", "secretGenerator: [{name: s, literals: ['a=${apiKey}']}]"),
			[]string{"in base64", "under stringData"},
		},

		"a chart copies it":    {chart(inValues, secretOf+"  key: {{ .Values.key | quote }}\n"), []string{"accepted", encryptedKey}},
		"a chart encodes it":   {chart(inValues, inData+"  key: {{ .Values.key | b64enc }}\n"), []string{"the chart computes with ${apiKey}", "patches", "!clear text"}},
		"a chart misplaces it": {chart(inValues, configMap+"  key: {{ .Values.key | quote }}\n"), []string{misplaced}},
		"a patch adds it": {
			chart("patches:\n- target: {kind: Secret}\n  patch: '[{\"op\": \"add\", \"path\": \"/stringData\", \"value\": {\"key\": \"${apiKey}\"}}]'\n", inData+"  key: ''\n"),
			[]string{"accepted", encryptedKey},
		},

		"a site lacks it":          {raw(secretKey, keyInSecret, "sites/t.yaml", "site: rome"), []string{"site rome has no value for apiKey", "secret import"}},
		"it is optional":           {raw(optional, keyInSecret, "sites/t.yaml", "site: rome"), []string{"accepted"}},
		"it has a default":         {raw("variables: {apiKey: {type: secret, default: hunter2}}", keyInSecret), []string{"is not for a secret", "!hunter2"}},
		"an app takes it as text":  {raw("variables: {apiKey: {type: string}}", configMap+"  a: ${apiKey}\n"), []string{"refused", "`type: secret`"}},
		"no app declares it":       {raw("", configMap), []string{keyFile + ":1", "no app declares"}},
		"a site sets it in clear":  {rawRepo(secretKey, keyInSecret, "sites/s.yaml", "site: oslo\nvariables: {apiKey: hunter2}"), []string{"in clear text", "!hunter2"}},
		"a group sets it in clear": {rawRepo(secretKey, keyInSecret, "fleet.yaml", "fleet: 1\ngroups: {all: {sites: '!a', variables: {apiKey: 4711}}}"), []string{"in clear text", "!4711"}},
		"its file has it in clear": {raw(secretKey, keyInSecret, keyFile, "variable: apiKey\nencrypted: {oslo: hunter2}"), []string{"is not encrypted", "!hunter2", "!has no value"}},
		"it is in a site file":     {rawRepo(secretKey, keyInSecret, "sites/s.yaml", "site: oslo\nvariables: {apiKey: '"+encryptedKey+"'}"), []string{"a file of its own"}},
		"it is set twice":          {raw(secretKey, keyInSecret, "sites/more.enc.yaml", osloKey), []string{"is also set in"}},
		"its site is gone":         {raw(secretKey, keyInSecret, keyFile, osloKey+"  rome: "+encryptedKey), []string{"accepted", "does not declare: rome"}},
	} {
		t.Run(name, func(t *testing.T) { expect(t, outcome(t, &render.Renderer{}, row.files, render.Index{}), row.want...) })
	}
}

func TestSitesThatCannotTakeASecretVariable(t *testing.T) {
	version := "apiVersion: atoll.dev/v1\nkind: ClusterVersion\nmetadata: {name: atoll}\n" +
		"spec: {version: v2, programs: {amd64: {sha256: " + strings.Repeat("a", 64) + "}}}\n"
	files := rawRepo(secretKey, keyInSecret, keyFile, osloKey, "upgrade/app.yaml", "", "upgrade/m.yaml", version)
	sites := []render.Site{
		{Name: "oslo", Capability: new(wire.OldestCapability)}, {Name: "undeclared"}, {Name: "clear", Variables: map[string]any{"apiKey": "hunter2"}},
	}
	r := mustRender(t, files, sites, render.Index{})
	for site, want := range map[string]string{"oslo": "the site needs an upgrade", "undeclared": "declare the site", "clear": "in clear text"} {
		if held := r.HeldBack(site); len(held) != 1 || !strings.Contains(held["web"], want) || strings.Contains(held["web"], "hunter2") {
			t.Errorf("%s is without %v", site, held)
		}
	}
}

func TestATeamGetsOnlyTheSecretVariablesThatItMayRead(t *testing.T) {
	dir := repo.TeamsFolder + "/a/points/"
	for listed, want := range map[string]bool{"apiKey": true, "other": false} {
		fleet, findings := repo.Load(repoOf(
			"fleet.yaml", "fleet: 1\nteams: {a: {namespaces: [a], variables: ["+listed+"]}}\n", "sites/s.yaml", "site: oslo", keyFile, osloKey,
			"web/app.yaml", secretKey, "web/m.yaml", keyInSecret, dir+"app.yaml", "namespace: a\n"+secretKey, dir+"m.yaml", keyInSecret,
		))
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		r, findings := (&render.Renderer{Accepted: true}).Render(t.Context(), fleet, nil, render.Index{})
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		if points := r.Sites["oslo"][0]; points.App != "points" || (points.Variables["apiKey"] == encryptedKey) != want {
			t.Errorf("with %s listed, the site gets %+v", listed, points)
		}
	}
}

func TestTheScannerFindsClearSecretVariables(t *testing.T) {
	files := repoOf("web/app.yaml", "variables: {pin: {type: secret}, lanes: {type: int}}")
	scanner := render.NewSecretScanner(files.ReadFile)
	scanner.SecretVariables = func() []string { return render.ReadSecretVariables(files) }
	for _, row := range []struct {
		file, text string
		found      int
	}{
		{"sites/a.yaml", "site: a\nvariables: {pin: 4711, web.pin: '4712', lanes: 4}", 2},
		{"fleet.yaml", "groups: {all: {variables: {pin: 4711}}}", 1},
		{keyFile, "# a: comment\n" + osloKey + "  # another: one\n", 0},
		{keyFile, osloKey + "  rome: hunter2\r\n", 1},
		{"web/m.yaml", secretOf + "  url: db://till:${pin}@db\n", 0},
		{"web/m.yaml", secretOf + "  url: db://till:hunter2@db/${lanes}\n", 1},
		{"keys.csv", "site;\"Secret: pin\"\r\na;4711\r\n", 1},
		{"shops.csv", "site,variable:lanes,note\na,4,top secret. really\n", 0},
	} {
		if found := scanner.Scan(row.file, []byte(row.text)); len(found) != row.found {
			t.Errorf("%s with %q: found %v", row.file, row.text, found)
		}
	}
}
