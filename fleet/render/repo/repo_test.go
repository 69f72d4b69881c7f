package repo_test

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render/repo"
)

func files(content ...string) fstest.MapFS {
	m := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\n")}}
	for i := 0; i < len(content); i += 2 {
		m[content[i]] = &fstest.MapFile{Data: []byte(content[i+1])}
	}
	return m
}

func TestExample(t *testing.T) {
	f, findings := repo.Load(os.DirFS("../../../manifests/examples/fleet"))
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	var got []string
	for _, a := range f.Apps {
		for _, s := range f.Sites {
			if a.Wants(s.Labels, nil) {
				got = append(got, fmt.Sprintf("%s@%s%v", a.Name, s.Name, a.OverlaysFor(s.Labels, nil)))
			}
		}
	}
	want := "base@store-0107[] base@store-0421[] base@store-0422[] ledger@store-0107[] ledger@store-0421[] ledger@store-0422[] " +
		"pos@store-0107[0] pos@store-0421[0] pos@store-0422[] price-sync@store-0107[] price-sync@store-0421[0] price-sync@store-0422[0] signage@store-0107[0] signage@store-0421[0]"
	if strings.Join(got, " ") != want {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	pos := f.Apps[2]
	values := f.ValuesFor(pos, f.Sites[1].Labels, f.Sites[1].Variables)
	if values["lanes"].Value != int64(14) || values["currency"].Value != "EUR" {
		t.Errorf("values of %s: %v", f.Sites[1].Name, values)
	}
	if pos.Engine != repo.Kustomize || pos.Namespace != "shop" || pos.Guards.MaxDeletePercent != 30 || len(pos.Health) != 2 {
		t.Errorf("pos is %+v", pos)
	}
}

func TestFindings(t *testing.T) {
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  string // lines of findings, without remedies
		try   string // one remedy among them
	}{
		"no fleet.yaml": {fstest.MapFS{"a": {}}, "fleet.yaml: there is no fleet.yaml at the root", "write one"},
		"all at once": {
			files("apps/pos/app.yaml", "namspace: a\nvariables:\n  lanes:\n    type: integer\ntargets:\n- sites: 'a in'\n- {}\n", "sites/a.yaml", "site: A_b\ntimeZone: Mars/Base\n"),
			`apps/pos/app.yaml:1: namspace: there is no such key
apps/pos/app.yaml:4: variables.lanes.type: "integer" is no type
apps/pos/app.yaml:6: targets[0].sites: is no selector of labels: unable to parse requirement: found '' expected: '('
apps/pos/app.yaml:7: targets[1]: does not say which sites are meant
sites/a.yaml:1: site: "A_b" cannot be a name
sites/a.yaml:2: timeZone: there is no time zone "Mars/Base"`, "did you mean namespace?",
		},
		"not YAML":          {files("apps/a/app.yaml", "name: a\n  path: b\n"), "apps/a/app.yaml:2: not YAML: mapping values are not allowed in this context", "mind indentation"},
		"key twice":         {files("apps/a/app.yaml", "path: .\npath: .\n"), "apps/a/app.yaml:2: path: stands twice", "keep one"},
		"version as number": {files("fleet.yaml", "fleet: 1\nkubernetes: 1.30\n"), "fleet.yaml:2: kubernetes: must be text", "quotes"},
		"out of the repository": {files("apps/a/app.yaml", "path: ../../../etc\n", "apps/b/app.yaml", "path: /etc\n", "apps/c/app.yaml", "engine: helm\nvaluesFiles: [../../../x]\n"),
			`apps/a/app.yaml:1: path: "../../../etc" leads out of the repository
apps/b/app.yaml:1: path: "/etc" leads out of the repository
apps/c/app.yaml:2: valuesFiles[0]: "../../../x" leads out of the repository`, ""},
		"link":            {fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1")}, "x": {Mode: fs.ModeSymlink, Data: []byte("/etc/passwd")}}, "x: is a symbolic link: only plain files are allowed", "copy"},
		"submodule":       {fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1")}, "x": {Mode: fs.ModeIrregular}}, "x: is a submodule: only plain files are allowed", ""},
		"circle":          {files("apps/a/app.yaml", "dependsOn: [b]", "apps/b/app.yaml", "dependsOn: [a]"), "apps/a/app.yaml:1: dependsOn: goes in a circle: a -> b -> a", ""},
		"unknown app":     {files("apps/ledger/app.yaml", "", "apps/b/app.yaml", "dependsOn: [leger]"), `apps/b/app.yaml:1: dependsOn: there is no app "leger"`, "did you mean ledger?"},
		"app in an app":   {files("apps/a/app.yaml", "", "apps/a/x/y/app.yaml", ""), "apps/a/x/y/app.yaml: is inside of the folder of app a", ""},
		"same name":       {files("a/x/app.yaml", "", "b/x/app.yaml", ""), `b/x/app.yaml: name: app "x" is also in a/x/app.yaml`, ""},
		"same site":       {files("sites/a.yaml", "site: s\n---\nsite: s\n"), `sites/a.yaml:3: site: site "s" is also in sites/a.yaml:1`, ""},
		"unknown promise": {files("sites/a.yaml", "site: s\nnetwork: {bytesPerMonth: 3}"), "sites/a.yaml:2: network.bytesPerMonth: there is no such key", "bytesPerSecond"},
		"unknown value":   {files("apps/pos/app.yaml", "variables: {lanes: {type: int}}", "sites/a.yaml", "site: s\nvariables:\n  lans: 3\n  pos.lanse: 3\n  till.lanes: 3\n"), "sites/a.yaml:3: variables.lans: no app declares a variable \"lans\"\nsites/a.yaml:4: variables.pos.lanse: no app declares a variable \"lanse\"\nsites/a.yaml:5: variables.till.lanes: there is no app \"till\"", "did you mean lanes?"},
		"value of a list": {files("sites/a.yaml", "site: s\nvariables: {a: [1]}"), "sites/a.yaml:2: variables.a: must be text, a whole number, true or false", ""},
		"default out of bounds": {files("apps/a/app.yaml", "variables:\n  n: {type: int, default: 9, max: 5}\n  s: {type: string, default: 'x', pattern: '^y'}\n  o: {type: string, default: a, oneOf: [b]}\n  b: {type: bool, default: 'no'}"),
			"apps/a/app.yaml:2: variables.n.default: 9 is out of bounds\napps/a/app.yaml:3: variables.s.default: \"x\" does not match ^y\napps/a/app.yaml:4: variables.o.default: a is not one of [b]\napps/a/app.yaml:5: variables.b.default: \"no\" is not of type bool", ""},
		"archive without checksum": {files("apps/a/app.yaml", "engine: raw\narchive: {url: 'http://x/y.tgz'}"), "apps/a/app.yaml:2: archive: has no checksum\napps/a/app.yaml:2: archive.url: must begin with https://", "sha256sum"},
		"health":                   {files("apps/a/app.yaml", "health:\n- name: a\n  cel: {apiVersion: v1, kind: Pod, name: x, healthy: 'object.status +'}\n- {}\n- name: c\n  http: {service: x}\n"), "apps/a/app.yaml:3: health[0].cel.healthy: no expression of CEL: mismatched input '<EOF>' expecting\napps/a/app.yaml:4: health[1]: has no name\napps/a/app.yaml:4: health[1]: needs exactly one of cel, http, job and metrics\napps/a/app.yaml:6: health[2].http: has no port", ""},
		"guards":                   {files("apps/a/app.yaml", "guards: {allowDelete: [Namespaces], maxDeletePercent: 0}"), "apps/a/app.yaml:1: guards.allowDelete[0]: \"Namespaces\" is not guarded\napps/a/app.yaml:1: guards.maxDeletePercent: must be a whole number from 1 to 100", "did you mean Namespace?"},
		"helm keys for raw":        {files("apps/a/app.yaml", "values: {a: 1}\noverlays: [{name: x, sites: a=b, values: {b: 1}}]"), "apps/a/app.yaml:1: values: is only for Helm, and this app's engine is raw\napps/a/app.yaml:2: overlays[0]: has values, and the engine is raw", ""},
		"escape codes":             {files("sites/a.yaml", "site: \"a\\e[2Jb\""), `sites/a.yaml:1: site: "a\x1b[2Jb" cannot be a name`, ""},
	} {
		_, findings := repo.Load(row.files)
		for _, f := range findings {
			if f.Try == "" {
				t.Errorf("%s: no remedy: %s", name, f)
			}
		}
		var got []string
		for _, line := range strings.Split(findings.Error(), "\n") {
			if !strings.HasPrefix(line, "  try: ") {
				got = append(got, line)
			}
		}
		for i, want := range strings.Split(row.want, "\n") {
			if i >= len(got) || !strings.HasPrefix(got[i], want) || len(got) != strings.Count(row.want, "\n")+1 {
				t.Errorf("%s: got\n%s\nwant\n%s", name, strings.Join(got, "\n"), row.want)
				break
			}
		}
		if !strings.Contains(findings.Error(), row.try) {
			t.Errorf("%s: no remedy %q in\n%s", name, row.try, findings)
		}
	}
}

func TestBombs(t *testing.T) {
	lol := "a: &a [x,x,x,x,x,x,x,x,x,x]\n"
	for c := 'b'; c <= 'k'; c++ {
		lol += fmt.Sprintf("%c: &%c [%s]\n", c, c, strings.TrimSuffix(strings.Repeat(fmt.Sprintf("*%c,", c-1), 10), ","))
	}
	for name, text := range map[string]string{
		"aliases of aliases": lol,
		"deep":               strings.Repeat("[", 5000),
		"deep, closed":       strings.Repeat("[", 500) + strings.Repeat("]", 500),
		"long":               strings.Repeat("#", repo.MaxFileBytes+1),
		"documents":          strings.Repeat("---\na: 1\n", 6000),
		"alias of itself":    "a: &a [*a]",
	} {
		if _, findings := repo.Load(files("sites/a.yaml", text)); len(findings) == 0 {
			t.Errorf("%s: taken", name)
		}
	}
	many := files()
	for i := range repo.MaxFiles + 1 {
		many[fmt.Sprintf("f/%d", i)] = &fstest.MapFile{}
	}
	if _, findings := repo.Load(many); len(findings) != 1 {
		t.Errorf("%d files: %v", len(many), findings)
	}
}

func FuzzLoad(f *testing.F) {
	for _, name := range []string{"fleet.yaml", "apps/pos/app.yaml", "apps/signage/app.yaml", "sites/south.yaml"} {
		data, err := os.ReadFile("../../../manifests/examples/fleet/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data, data, data)
	}
	f.Add([]byte("fleet: 1\ngroups: {a: {sites: x, variables: {<<: {b: 1}}}}"), []byte("values: {? [a] : b}"), []byte("<<: [1, *x]"))
	f.Fuzz(func(t *testing.T, fleet, app, sites []byte) {
		m := fstest.MapFS{"fleet.yaml": {Data: fleet}, "apps/a/app.yaml": {Data: app}, "sites/a.yaml": {Data: sites}}
		_, findings := repo.Load(m)
		text := findings.Error()
		if _, again := repo.Load(m); again.Error() != text {
			t.Error("two readings differ")
		}
		for _, finding := range findings {
			if strings.ContainsAny(finding.String(), "\x1b\x00\r") {
				t.Errorf("%q would steer a terminal", finding)
			}
		}
	})
}
