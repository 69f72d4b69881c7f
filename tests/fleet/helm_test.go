package fleet_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	utilyaml "k8s.io/apimachinery/pkg/util/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestChartsRenderAsHelmDoes holds atoll's Helm engine against Helm's own binary, on charts drawn from the places where two
// implementations can differ. ATOLL_SEED draws other charts.
func TestChartsRenderAsHelmDoes(t *testing.T) {
	tier.Full(t, time.Minute)
	helm := buildTool(t, "helm", "helm", "tool")
	defer log.SetOutput(log.Writer())
	log.SetOutput(io.Discard)                                      // Helm warns of every collision between a mapping and a scalar
	first, _ := strconv.ParseUint(os.Getenv("ATOLL_SEED"), 10, 64) // 0 when it is not set
	for seed := first; seed < first+40; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range (chartDrawer{rand.New(rand.NewPCG(seed, 0))}).repository() {
				noError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
				noError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			}
			want, got := helmTemplate(t, helm, dir), atollTemplate(t, dir)
			if len(want) < 4 || !slices.Equal(got, want) {
				t.Errorf("atoll gives\n%s\nHelm gives\n%s", strings.Join(got, ""), strings.Join(want, ""))
			}
		})
	}
}

func canonical(t *testing.T, objects []wire.Manifest) (texts []string) {
	for _, o := range objects {
		text, err := wire.Canonical(o)
		noError(t, err)
		texts = append(texts, string(text))
	}
	slices.Sort(texts)
	return texts
}

func helmTemplate(t *testing.T, helm, dir string) []string {
	cmd := exec.Command(helm, "template", "web", "chart", "--namespace", "shop", "--kube-version", "1.36.0", "--skip-tests",
		"-f", "first.yaml", "-f", "second.yaml", "-f", "../.inline.yaml")
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr, cmd.Env = filepath.Join(dir, "web"), &stderr, []string{"HOME=" + dir}
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, &stderr)
	}
	var objects []wire.Manifest
	for decoder := utilyaml.NewYAMLToJSONDecoder(bytes.NewReader(out)); ; {
		var text json.RawMessage
		var o wire.Manifest
		if decoder.Decode(&text) != nil {
			return canonical(t, objects) // a document that is cut short shows as a difference
		}
		if wire.Unmarshal(text, &o) == nil && o != nil {
			objects = append(objects, o)
		}
	}
}

func atollTemplate(t *testing.T, dir string) []string {
	_, result, findings := (&render.Renderer{}).Check(t.Context(), os.DirFS(dir), nil, render.Index{})
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	views, err := result.Views("oslo", "web")
	noError(t, err)
	for _, h := range views[0].Hooks {
		views[0].Objects = append(views[0].Objects, h.Object)
	}
	return canonical(t, views[0].Objects)
}

type chartDrawer struct{ *rand.Rand }

func (d chartDrawer) one(of ...string) string { return of[d.IntN(len(of))] }

// values draws a mapping whose keys collide with those of other draws, so that merging and deleting by null are exercised.
func (d chartDrawer) values(indent string, depth int) string {
	text := indent + "always: here\n"
	for _, key := range []string{"a", "b", "c", "sub", "global"} {
		switch nested := key == "sub" || key == "global"; {
		case d.IntN(3) == 0 || (nested && depth == 0):
		case nested || (depth > 0 && d.IntN(3) == 0):
			text += indent + key + ":\n" + d.values(indent+"  ", depth-1)
		default:
			text += indent + key + ": " + d.one("no", "Off", "yes", "y", "'no'", "true", "null", "~", "0421", "0x1F", "1_000", "30", "1.0", "1.10",
				"10000000", "12345678901234567890", "1e3", "2026-01-02", "12:30", "''", "[1, on, {k: n}]", "{}", "Grüße", `"tab\tand\nline"`, "${HOME}/$${1}") + "\n"
		}
	}
	return text
}

func (d chartDrawer) template(name string) string {
	text := ""
	for i := range 1 + d.IntN(3) {
		text += d.one("---\n", "--- \n", "---# a comment\n", "---\n# nothing here\n---\n", "---")
		text += fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: %s-%d\n  namespace: {{ .Release.Namespace }}\n", name, i)
		text += d.one("", "", "  labels: {a: first, a: last}\n", "  annotations: {helm.sh/hook: 'pre-install, Post-Upgrade', helm.sh/hook-weight: '-5'}\n",
			"  annotations: {helm.sh/hook: pre-delete}\n")
		text += "data:\n  script: ${PORT:-80}\n  values: {{ toJson .Values | quote }}\n"
		text += "  x: {{ " + d.one(".Values.a", "kindOf .Values.b", `ternary "set" "unset" (empty .Values.c)`, `.Values.a | default "fallback"`,
			`(.Files.Glob "conf/*").AsConfig`, `tpl "{{ .Release.Name }}-{{ .Chart.Name }}" .`, `include "name" .`, ".Capabilities.KubeVersion.Version",
			`.Capabilities.APIVersions.Has "apps/v1"`, `keys .Values | sortAlpha`, `"given" | default (randAlpha 5)`, "until 3", `repeat 2 "ab" | nindent 2`,
			`.Template.Name`, `lookup "v1" "Secret" "shop" "none"`) + " | toString | quote }}\n"
		text += "  last: " + d.one("plain\n", "|\n    block\n", "|+\n    kept\n\n", ">-\n    folded\n    text\n")
	}
	return d.one("", "\xef\xbb\xbf") + text + d.one("", "---\n", "{{- /* no last newline */ -}}\n",
		"---\n{apiVersion: v1, kind: Pod, metadata: {name: test-{{ randAlpha 5 }}, annotations: {helm.sh/hook: test}}}\n")
}

func (d chartDrawer) repository() map[string]string {
	inline := d.values("  ", 2)
	return map[string]string{
		"fleet.yaml": "fleet: 1\nkubernetes: '1.36'", "sites/oslo.yaml": "site: oslo", ".inline.yaml": inline,
		"web/app.yaml":    "namespace: shop\npath: chart\nvaluesFiles: [first.yaml, second.yaml]\nvalues:\n" + inline,
		"web/first.yaml":  d.values("", 2) + d.one("", "---\n", "---\n"+d.values("", 1)),
		"web/second.yaml": strings.ReplaceAll(d.values("", 2)+"enabled: "+d.one("yes", "no", "true")+"\n", "\n", d.one("\n", "\r\n")),

		"web/chart/Chart.yaml":  "apiVersion: v2\nname: web\nversion: 1.0.0\ndependencies: [{name: part, alias: sub, version: 1.0.0, condition: enabled}]",
		"web/chart/values.yaml": d.values("", 2), "web/chart/.helmignore": d.one("", "*.orig\n", "# drafts\n*.draft\n*.orig\n", "conf/\n"),
		"web/chart/conf/a.conf": "a", "web/chart/conf/b.draft": "b",
		"web/chart/templates/_helpers.tpl": `{{ define "name" }}{{ .Chart.Name }}-{{ .Chart.Version }}{{ end }}`,
		// `helm template` trims the end of its objects and of its hooks, which `helm install` does not; Services come last.
		"web/chart/templates/last.yaml": "{apiVersion: v1, kind: Service, metadata: {name: a, namespace: shop}, spec: {clusterIP: None}}\n---\n" +
			"{apiVersion: v1, kind: Service, metadata: {name: b, namespace: shop, annotations: {helm.sh/hook: pre-install}}, spec: {clusterIP: None}}",
		"web/chart/templates/NOTES.txt": "Installed at {{ now }}",
		"web/chart/templates/app.yaml":  d.template("app"), "web/chart/templates/deep/more.yml": d.template("more"),
		"web/chart/templates/old.yaml.orig": d.template("old"), "web/chart/templates/.hidden.yaml": d.template("hidden"),

		"web/chart/charts/part/Chart.yaml": "apiVersion: v2\nname: part\nversion: 1.0.0", "web/chart/charts/part/values.yaml": d.values("", 1),
		"web/chart/charts/part/templates/part.yaml": d.template("part"),
	}
}
