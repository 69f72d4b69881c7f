package render_test

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf16"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const greeting = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: greeting}\ndata: {text: Grüße}\n"

// greetingsOf is the text of each ConfigMap that site s gets, with the plan, or the findings.
func greetingsOf(t *testing.T, files fs.FS) string {
	t.Helper()
	_, r, findings := new(render.Renderer).Check(t.Context(), files, []render.Site{{Name: "s"}}, render.Index{})
	if len(findings) > 0 {
		return "refused: " + findings.Error()
	}
	views, err := r.Views("s", "")
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, v := range views {
		for _, o := range v.Objects {
			fmt.Fprintln(&out, v.App, o["data"])
		}
	}
	return out.String() + r.Plan.String()
}

func littleEndian(text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = append(out, byte(unit), byte(unit>>8))
	}
	return string(out)
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	const (
		chart  = "apiVersion: v2\nname: till\nversion: 1.0.0\n"
		number = "variables: {n: {type: int}}"
	)
	read := []string{"till map[text:Grüße]", "!warning"}
	warned := func(text string) []string { return []string{"till map[text:Grüße]", "warning: " + text} }
	app := func(more ...string) fstest.MapFS {
		return repoOf(append([]string{"till/app.yaml", "", "till/m.yaml", greeting}, more...)...)
	}
	renamed := app("Fleet.YML", "fleet: 1")
	delete(renamed, "fleet.yaml")
	counted := strings.Replace(greeting, "Grüße", "'no. ${n}'", 1)
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  []string
	}{
		"app.yml":              {repoOf("till/app.yml", "", "till/m.yaml", greeting), read},
		"capitals":             {repoOf("till/App.YAML", "name: till", "till/M.YAML", greeting), read},
		"Fleet.YML":            {renamed, read},
		"mistake in app.yml":   {repoOf("till/app.yml", "namspace: a", "till/m.yaml", greeting), []string{"refused: till/app.yml:1: namspace"}},
		"two fleet files":      {app("fleet.yml", "fleet: 1"), warned("fleet.yml: is not read, because there is also fleet.yaml")},
		"two app files":        {app("till/app.yml", "name: other"), warned("till/app.yml: is not read as an app")},
		"another tool's file":  {app("deploy/app.yml", "- hosts: all"), warned("deploy/app.yml: is not read as an app")},
		"saved by Notepad":     {app("till/more.yaml.txt", greeting), warned("till/more.yaml.txt: is not read as YAML")},
		"Sites":                {app("Sites/a.yaml", "site: s"), warned("Sites/a.yaml: is not read")},
		"sites as a table":     {app("sites/a.csv", "site\ns"), warned("sites/a.csv: is not read")},
		"README among sites":   {app("sites/README.md", "text", "sites/app.yml", "site: s"), read},
		"trailing separators":  {app("fleet.yaml", "---\nfleet: 1\n---\n", "till/app.yaml", "name: till\n---\n# end\n", "sites/a.yaml", "site: s\n---\n"), read},
		"manifest as app.yml":  {repoOf("till/app.yaml", "", "till/app.yml", greeting), read},
		"manifest as app.yaml": {repoOf("till/app.yaml", "", "till/k8s/app.yaml", greeting), read},
		"manifest in place":    {repoOf("till/app.yaml", greeting), []string{"refused: till/app.yaml: holds Kubernetes objects"}},
		"broken, as app.yaml":  {app("till/k8s/app.yaml", "metadata: {name: x}"), []string{"refused: till/k8s/app.yaml:1: apiVersion: is missing"}},
		"shared template": {repoOf("till/app.yaml", "path: ../charts/till", "charts/till/Chart.yaml", chart,
			"charts/till/templates/app.yaml", "{{ if true }}\n"+greeting+"{{ end }}"), read},
		"shared values": {repoOf("till/app.yaml", "valuesFiles: [../values/app.yml]", "till/Chart.yaml", chart,
			"till/templates/m.yaml", greeting, "values/app.yml", "name: a\nreplicas: 2"), read},
		"kustomize resource": {repoOf("till/app.yaml", "", "till/kustomization.yaml", "resources: [../base]",
			"base/kustomization.yaml", "resources: [app.yaml]", "base/app.yaml", greeting), read},
		"generator's file": {repoOf("till/app.yaml", "", "till/config/app.yaml", "server: Grüße",
			"till/kustomization.yaml", "configMapGenerator: [{name: c, files: [config/app.yaml]}]"), []string{"till map[app.yaml:server: Grüße]"}},
		"BOM and CRLF":       {app("till/m.yaml", "\ufeff"+strings.ReplaceAll(greeting, "\n", "\r\n")), read},
		"joined, with BOMs":  {app("sites/a.yaml", "\ufeffsite: s\n---\n\ufeffsite: t\n"), read},
		"UTF-16":             {app("till/m.yaml", littleEndian("\ufeff"+greeting), "till/app.yaml", littleEndian("\ufeffname: till")), read},
		"UTF-16 without BOM": {app("till/app.yaml", littleEndian("name: till")), []string{"till/app.yaml:1: the byte 0x00 is not UTF-8 text"}},
		"Latin-1":            {app("till/m.yaml", strings.Replace(greeting, "üß", "\xfc\xdf", 1)), []string{"till/m.yaml:4: the byte 0xFC", "save the file as UTF-8"}},
		"control character":  {app("till/m.yaml", greeting+"\x1a"), []string{"till/m.yaml:5: has the control character U+001A"}},
		"tab":                {app("till/app.yaml", "targets:\n\t- sites: a"), []string{"till/app.yaml:2: not YAML: the line is indented with a tab"}},
		"no-break space":     {app("sites/a.yaml", "site:\u00a0s\ntimeZone: UTC"), []string{"sites/a.yaml:1: not YAML: the line has a no-break space"}},
		"mistake on line 1":  {app("sites/a.yaml", "site: s: t"), []string{"sites/a.yaml:1: not YAML"}},
		"empty sites file":   {app("sites/a.yaml", ""), warned("sites/a.yaml: is empty")},
		"0421": {app("till/app.yaml", number, "till/m.yaml", counted, "sites/a.yaml", "site: s\nvariables: {n: 0421}"), []string{
			"refused: sites/a.yaml:2: variables.n: 0421 has a leading zero", `write 421 for the number, "0421" for text, or 0o421`,
		}},
		"0489":       {app("till/app.yaml", number, "sites/a.yaml", "site: s\nvariables: {n: 0489}"), []string{"0489 has a leading zero"}},
		"007":        {app("till/app.yaml", number, "till/m.yaml", counted, "sites/a.yaml", "site: s\nvariables: {n: 007}"), []string{"text:no. 7"}},
		"in a bound": {app("till/app.yaml", "variables: {n: {type: int, max: 010}}"), []string{"variables.n.max: 010 has a leading zero"}},
	} {
		expectText(t, name, greetingsOf(t, row.files), row.want...)
	}
}

// The hub renders released commits again and again, also those that it would not accept today.
func TestReleasedCommitsKeepLoading(t *testing.T) {
	files := repoOf("till/app.yaml", "variables: {n: {type: int}}", "till/m.yaml", greeting,
		"sites/a.yaml", "site: s\nvariables: {n: 0421}", "old/till/app.yml", "")
	fleet, findings := repo.Load(files)
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	r, findings := (&render.Renderer{Accepted: true}).Render(t.Context(), fleet, nil, render.Index{})
	if len(findings) > 0 || len(r.Sites["s"]) != 1 || r.Sites["s"][0].Variables["n"] != int64(273) {
		t.Errorf("the release changed: %v %v", findings, r)
	}
	expectText(t, "as a new commit", greetingsOf(t, files), "refused", `app "till" is also in`)
}

func TestSymbolicLinks(t *testing.T) {
	const refused = "is a symbolic link: only plain files"
	for name, row := range map[string]struct {
		links map[string]string
		want  []string
	}{
		"to a file":      {map[string]string{"till/m.yaml": "../shared/m.yaml"}, []string{"till map[text:Grüße]", "!warning"}},
		"to a directory": {map[string]string{"till/more": "../other", "other": "shared"}, []string{"till map[text:Grüße]"}},
		"lost README":    {map[string]string{"till/more": "../shared", "till/README.md": "../../README.md"}, []string{"Grüße", "warning: till/README.md"}},
		"lost manifest":  {map[string]string{"till/m.yaml": "gone.yaml"}, []string{refused}},
		"out":            {map[string]string{"till/m.yaml": "../../shared/m.yaml"}, []string{refused}},
		"absolute":       {map[string]string{"m.yaml": "/shared/m.yaml"}, []string{refused}},
		"hidden":         {map[string]string{"till/m.yaml": "../.tool/m.yaml"}, []string{refused}},
		"to itself":      {map[string]string{"till/a": "a"}, []string{refused}},
		"to its parent":  {map[string]string{"till/a": "../till"}, []string{refused}},
		"to each other":  {map[string]string{"till/a": "../shared", "till/b": "../shared", "shared/c": "../till"}, []string{"refused", "circle"}},
	} {
		files := repoOf("till/app.yaml", "", "shared/m.yaml", greeting, ".tool/m.yaml", greeting)
		for link, target := range row.links {
			files[link] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(target)}
		}
		expectText(t, name, greetingsOf(t, files), row.want...)
	}
}
