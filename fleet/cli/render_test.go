package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/internal/checktest"
)

func renderedFleet(t *testing.T, lanes string) string {
	dir := t.TempDir()
	remotetest.Write(t, dir, map[string]string{
		"fleet.yaml": "fleet: 1\n", "sites/s.yaml": "site: oslo\nlabels: {tills: 'yes'}\n---\nsite: rome\n",
		"pos/app.yaml":              "namespace: pos\npath: c\ntargets: [{sites: tills}]\nvalues: {shop: '${site}', lanes: " + lanes + "}\n",
		"pos/c/Chart.yaml":          "apiVersion: v2\nname: pos\nversion: 1.0.0\n",
		"pos/c/templates/map.yaml":  "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: pos}\ndata: {text: '{{ .Values.lanes }} at {{ .Values.shop }}'}\n",
		"pos/c/templates/pin.yaml":  "apiVersion: v1\nkind: Secret\nmetadata: {name: pos}\nstringData: {pin: 'tulip{{ .Values.lanes }}'}\n",
		"pos/c/templates/hook.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: uninstall, annotations: {helm.sh/hook: pre-delete}}\n",
	})
	return dir
}

func TestRender(t *testing.T) {
	dir, broken := renderedFleet(t, "4"), renderedFleet(t, "[")
	for _, row := range []struct {
		line      string
		code      int
		out, errs string
	}{
		{"pos --site oslo " + dir, 0, "text: 4 at oslo", "1 secret value"},
		{"pos --site oslo " + dir, 0, "kind: Namespace", "Left out: 1 hook"},
		{"pos --site oslo --hooks " + dir, 0, "name: uninstall", ""},
		{"pos --site oslo -o json " + dir, 0, `"kind": "List"`, ""},
		{"pos --site rome " + dir, 1, "", "site rome gets no app pos"},
		{"pos --site bern " + dir, 1, "", "there is no site bern"},
		{"pos --site oslo " + broken, 3, "", "pos/app.yaml:"},
		{"pos " + dir, 2, "", "name one app and one site"},
		{"pos newest --site oslo", 2, "", "leave out --local"},
		{"pos --site oslo --trusted " + dir, 2, "", "add --team"},
	} {
		code, out, errs := call(t, strings.Fields("fleet render --local "+row.line)...)
		if code != row.code || !strings.Contains(out, row.out) || !strings.Contains(errs, row.errs) {
			t.Errorf("%s: exit code %d\n%s%s", row.line, code, out, errs)
		}
		if strings.Contains(out, "tulip") || (code != 0 && out != "") || strings.Contains(out, "uninstall") != strings.Contains(row.line, "--hooks") {
			t.Errorf("%s prints too much:\n%s", row.line, out)
		}
	}
}

func TestLocalPlanHasTheDiff(t *testing.T) {
	_, out, errs := call(t, "fleet", "plan", "-o", "markdown", "--against", renderedFleet(t, "4"), renderedFleet(t, "6"))
	for _, want := range []string{"```diff\n", "\n+  text: 6 at ${site}\n", "\n-  pin: (hidden)\n+  pin: (hidden, changed)\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s%s", want, out, errs)
		}
	}
}

func TestInitForATeam(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "apps")
	for _, step := range []struct {
		flags string
		code  int
		want  string
	}{
		{"--team ../x", 2, "not the name of a team"},
		{"--namespace points", 2, "--team TEAM"},
		{"--team loyalty --renovate", 1, "does not exist"},
		{"--team loyalty --namespace points", 0, "plan --hub --team loyalty"},
		{"--team loyalty", 1, "init --team loyalty --schemas"},
		{"--team loyalty --schemas", 0, "app.schema.json"},
		{"--renovate", 1, "add --team"},
		{"--team loyalty --renovate", 0, "renovate.json"},
		{"--team loyalty --renovate", 1, "already exists"},
	} {
		code, out, errs := call(t, append(strings.Fields("fleet init "+step.flags), dir)...)
		if code != step.code || !strings.Contains(out+errs, step.want) {
			t.Fatalf("%s: exit code %d\n%s%s", step.flags, code, out, errs)
		}
	}
	for name, want := range map[string]string{"apps/loyalty-hello/app.yaml": `namespace: "points"`, "renovate.json": `"atoll fleet lock --team loyalty"`} {
		if text := string(checktest.Must(os.ReadFile(filepath.Join(dir, name)))); !strings.Contains(text, want) {
			t.Errorf("no %s in %s:\n%s", want, name, text)
		}
	}
}
