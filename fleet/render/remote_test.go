package render_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
)

// referring is a fleet with one site and one app, whose files are in a/. ORIGIN stands for the host of the origin.
type referring struct {
	t       *testing.T
	origin  *remotetest.Origin
	files   fstest.MapFS
	workers *render.Workers
}

func newReferring(t *testing.T, o *remotetest.Origin, files map[string]string) *referring {
	r := &referring{t, o, fstest.MapFS{}, newWorkers(t, render.Limits{})}
	r.write(map[string]string{"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: s", "a/app.yaml": "name: a"})
	r.write(files)
	return r
}

func (r *referring) write(files map[string]string) {
	for name, text := range files {
		r.files[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "ORIGIN", r.origin.Host))}
	}
}

// renderer has an empty cache each time, as a hub has that sees a lock for the first time.
func (r *referring) renderer() *render.Renderer {
	return &render.Renderer{Workers: r.workers, Remote: fetch.New(fetch.Config{Dir: r.t.TempDir(), Unpack: r.workers.Unpack, Hosts: func(context.Context) ([]fetch.Host, error) {
		return []fetch.Host{{Name: r.origin.Host, CA: r.origin.CA}}, nil
	}})}
}

// lock returns the actions that it took on pins, or the findings.
func (r *referring) lock(update bool) string {
	locked, findings := r.renderer().Lock(r.t.Context(), r.files, update)
	if len(findings) > 0 {
		return findings.Error()
	}
	r.files[render.LockFile] = &fstest.MapFile{Data: locked.Content}
	var actions []string
	for _, pin := range locked.Pins {
		actions = append(actions, pin.Action)
	}
	return strings.Join(actions, " ")
}

// rendered returns the ConfigMaps as name{key=value}, or the findings.
func (r *referring) rendered() string {
	_, result, findings := r.renderer().Check(r.t.Context(), r.files, nil, render.Index{})
	if len(findings) > 0 {
		return findings.Error()
	}
	views, err := result.Views("s", "a")
	if err != nil {
		r.t.Fatal(err)
	}
	var all []string
	for _, o := range views[0].Objects {
		metadata, _ := o["metadata"].(map[string]any)
		data, _ := o["data"].(map[string]any)
		var pairs []string
		for _, key := range slices.Sorted(maps.Keys(data)) {
			pairs = append(pairs, fmt.Sprint(key, "=", data[key]))
		}
		if o["kind"] == "ConfigMap" {
			all = append(all, fmt.Sprintf("%s{%s}", metadata["name"], strings.Join(pairs, " ")))
		}
	}
	return strings.Join(slices.Sorted(slices.Values(all)), " ")
}

func (r *referring) equal(got, want string) {
	r.t.Helper()
	if got != want {
		r.t.Fatalf("got  %s\nwant %s", got, want)
	}
}

func (r *referring) contains(got, want string) {
	r.t.Helper()
	if !strings.Contains(got, strings.ReplaceAll(want, "ORIGIN", r.origin.Host)) {
		r.t.Fatalf("got  %s\nwant %s", got, want)
	}
}

func mapWith(name, data string) string {
	return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + "}\ndata: {" + data + "}\n"
}

func TestChartByReference(t *testing.T) {
	o := remotetest.New(t, "")
	o.Publish("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	r := newReferring(t, o, map[string]string{"a/app.yaml": "values: {note: '!'}\nchart: {repository: 'https://ORIGIN/charts', name: till, version: ^1}"})
	r.equal(r.rendered(), "a/app.yaml:2: chart: chart till ^1 from "+o.URL+"/charts is not pinned in fleet.lock\n  try: run `atoll fleet lock` and commit fleet.lock")
	r.equal(r.lock(false), "added")
	o.Publish("till", "1.1.0", remotetest.Package(t, "till", "1.1.0", nil))
	r.equal(r.lock(false), "kept")
	r.equal(r.rendered(), "till{from=1.0.0!}")
	r.equal(r.lock(true), "updated")
	r.equal(r.rendered(), "till{from=1.1.0!}")
	r.write(map[string]string{"a/app.yaml": "chart: {repository: 'https://ORIGIN/charts', name: till, version: 1.0.0}"})
	r.equal(r.lock(false), "added removed")
	r.write(map[string]string{render.LockFile: "<<<<<<< HEAD"})
	r.contains(r.rendered(), "after a merge conflict")
	r.equal(r.lock(true), "added")
	for app, want := range map[string]string{
		"chart: till":                            "chart: must be",
		"chart: {name: till}":                    "chart: has no repository",
		"path: .\nchart: {name: a/b}":            "path: cannot be combined with chart",
		"chart: {version: latest}":               "is neither a version nor a range",
		"chart: {repository: 'https://u:p@h/x'}": "chart.repository: contains a login",
	} {
		r.write(map[string]string{"a/app.yaml": app})
		r.contains(r.rendered(), want)
	}
}

func TestChartDependencies(t *testing.T) {
	o := remotetest.New(t, "")
	for _, v := range []string{"1.0.0", "1.1.0", "2.0.0"} {
		o.Publish("db", v, remotetest.Package(t, "db", v, nil))
		o.Push("cache", v, remotetest.Package(t, "cache", v, nil))
	}
	r := newReferring(t, o, map[string]string{
		"a/Chart.yaml": `{apiVersion: v2, name: a, version: 1.0.0, dependencies: [
			{name: db, alias: old, version: ^1, repository: 'https://ORIGIN/charts'},
			{name: db, alias: new, version: ^2, repository: 'https://ORIGIN/charts'},
			{name: local, version: ^3, repository: 'file://../shared/local'},
			{name: kept, version: 4.0.0, repository: 'https://ORIGIN/nowhere'}]}`,
		"a/values.yaml":                   "old: {note: '!'}",
		"a/charts/any-name.tgz":           string(remotetest.Package(t, "kept", "4.0.0", nil)),
		"shared/local/Chart.yaml":         "{apiVersion: v2, name: local, version: 3.0.0, dependencies: [{name: cache, version: ~1.0, repository: 'oci://ORIGIN/team'}]}",
		"shared/local/templates/map.yaml": remotetest.Template,
		"shared/local/templates/old.yaml": "{{ fail }}",
		"shared/local/.helmignore":        "old.yaml",
	})
	r.contains(r.rendered(), "shared/local/Chart.yaml: dependencies[0]: chart cache ~1.0 from oci://ORIGIN/team is not pinned")
	r.equal(r.lock(false), "added added added")
	r.equal(r.rendered(), "cache{from=1.0.0} kept{from=4.0.0} local{from=3.0.0} new{from=2.0.0} old{from=1.1.0!}")

	chart := func(version, repository string) map[string]string {
		return map[string]string{"a/Chart.yaml": fmt.Sprintf("{apiVersion: v2, name: a, version: 1.0.0, dependencies: [{name: db, version: %s, repository: '%s'}]}", version, repository)}
	}
	r = newReferring(t, o, chart("^1", "@team"))
	r.contains(r.lock(false), "write the repository's URL, or commit Chart.lock")
	r.write(chart("^1", "file://../../db"))
	r.contains(r.lock(false), "leads out of the repository")
	r.write(chart("^1", "file://."))
	r.contains(r.lock(false), "form a cycle")
	r.write(chart("^1", "@team"))
	r.write(map[string]string{"a/Chart.lock": "dependencies: [{name: db, version: 1.0.0, repository: 'https://ORIGIN/charts'}]"})
	r.equal(r.lock(true), "added")
	r.equal(r.rendered(), "db{from=1.0.0}")
	r.write(chart("^2", "https://ORIGIN/charts"))
	r.contains(r.rendered(), "Chart.lock has no entry for db ^2")
}

func TestRemoteBases(t *testing.T) {
	o := remotetest.New(t, "")
	o.Commit("inner", map[string]string{"kustomization.yaml": "resources: [m.yaml]", "m.yaml": mapWith("inner", "v: one")})
	o.Commit("bases", map[string]string{
		"base/kustomization.yaml":   "resources: [m.yaml, '" + o.URL + "/git/inner']",
		"base/m.yaml":               mapWith("base", "v: one"),
		"shop/kustomization.yaml":   "resources: [../base]\nnamePrefix: shop-",
		"extra/kustomization.yaml":  "kind: Component\nresources: [m.yaml]",
		"extra/m.yaml":              mapWith("extra", ""),
		"escape/kustomization.yaml": "resources: [../../../a/m.yaml]",
	})
	o.Git("bases", "tag", "v1")
	o.Put("/releases/v1/install.yaml", []byte(mapWith("file", "v: one")))
	o.Put("/patch", []byte(mapWith("file", "patched: 'yes'")))
	o.Put("/menu.txt", []byte("soup"))
	r := newReferring(t, o, map[string]string{
		"a/app.yaml": "path: base\noverlays: [{name: large, sites: size=large, path: large}]",
		"a/base/kustomization.yaml": `Resources: ['https://ORIGIN/git/bases//shop?ref=v1', 'https://ORIGIN/releases/v1/install.yaml']
components: ['https://ORIGIN/git/bases/extra?ref=v1']
patches: [{path: 'https://ORIGIN/patch'}]
configMapGenerator: [{name: menu, files: ['https://ORIGIN/menu.txt'], options: {disableNameSuffixHash: true}}]`,
		"a/large/kustomization.yaml": "resources: ['https://ORIGIN/git/bases//base?ref=main']",
	})
	r.contains(r.rendered(), "a/base/kustomization.yaml:2: components[0]: Git repository https://ORIGIN/git/bases at v1 is not pinned")
	r.equal(fmt.Sprint(len(o.Logins()), " requests"), "0 requests")
	r.equal(r.lock(false), "added added added added added added")
	o.Commit("inner", map[string]string{"m.yaml": mapWith("inner", "v: two")})
	r.equal(r.rendered(), "extra{} file{patched=yes v=one} menu{menu.txt=soup} shop-base{v=one} shop-inner{v=one}")
	r.equal(r.lock(true), "kept kept updated kept kept kept")
	r.contains(r.rendered(), "shop-inner{v=two}")

	for entry, want := range map[string]string{
		"https://ORIGIN/git/bases//escape?ref=v1": "leads out of the repository",
		"https://ORIGIN/git/bases//none?ref=v1":   "check the path and the ref",
		"https://ORIGIN/releases/v2/install.yaml": "answered 404",
		"file://" + o.GitDir + "/inner":           "only https://, http:// and ssh://",
		"../../.atoll-remote/x":                   "is reserved",
	} {
		r.write(map[string]string{"a/base/kustomization.yaml": "resources: ['" + entry + "']"})
		r.contains(r.lock(false), want)
	}
}

func TestBuiltinPlugins(t *testing.T) {
	o := remotetest.New(t, "")
	o.Put("/patch.yaml", []byte(mapWith("m", "remote: patch")))
	const builtin = "apiVersion: builtin\nmetadata: {name: p, annotations: {config.kubernetes.io/local-config: 'true'}}\n"
	r := newReferring(t, o, map[string]string{
		"a/kustomization.yaml": `resources: [m.yaml]
generators: [generator.yaml]
transformers: [suffix.yaml, configs, '{apiVersion: builtin, kind: SuffixTransformer, metadata: {name: q}, suffix: -first, fieldSpecs: [{path: metadata/name}]}']
validators: ['{apiVersion: builtin, kind: LabelTransformer, metadata: {name: v}}']`,
		"a/m.yaml":         mapWith("m", ""),
		"a/generator.yaml": builtin + "kind: ConfigMapGenerator\nliterals: ['url=https://ORIGIN/text']\noptions: {disableNameSuffixHash: true}",
		"a/suffix.yaml":    builtin + "kind: SuffixTransformer\nsuffix: -second\nfieldSpecs: [{path: metadata/name}]",
		// The URL is in no plugin configuration until this kustomization has been built.
		"a/configs/kustomization.yaml": "resources: [p.yaml]\npatches: [{target: {name: p}, patch: '- {op: add, path: /Path, value: \"https://ORIGIN/patch.yaml\"}'}]",
		"a/configs/p.yaml":             builtin + "kind: PatchTransformer",
	})
	r.contains(r.rendered(), "transformers[1]: https://ORIGIN/patch.yaml is not pinned")
	r.equal(fmt.Sprint(len(o.Logins()), " requests"), "0 requests")
	r.equal(r.lock(false), "added")
	r.equal(r.rendered(), "m-first-second{remote=patch} p-first-second{url="+o.URL+"/text}")

	r.write(map[string]string{"a/kustomization.yaml": "resources: [m.yaml]\ntransformers: [p.yaml]"})
	for config, want := range map[string]string{
		builtin + "kind: PatchStrategicMergeTransformer\npaths: ['https://ORIGIN/x']":                                                       "is not pinned",
		builtin + "kind: ReplacementTransformer\nreplacements: [{path: 'https://ORIGIN/x'}]":                                                "is not pinned",
		builtin + "kind: ValueAddTransformer\ntargetFilePath: https://ORIGIN/x":                                                             "is not pinned",
		builtin + "kind: SecretGenerator\nenvs: ['https://ORIGIN/x']":                                                                       "is not pinned",
		builtin + "kind: HelmChartInflationGenerator":                                                                                       "would have to run helm",
		"apiVersion: example.com/v1\nkind: Tool\nmetadata: {name: t, annotations: {config.kubernetes.io/function: 'exec: {path: ./tool}'}}": "is not a builtin plugin",
	} {
		r.write(map[string]string{"a/p.yaml": config})
		r.contains(r.rendered(), want)
	}
	r.write(map[string]string{"a/kustomization.yaml": "transformers: [.]"})
	r.contains(r.rendered(), "a builds on itself")
}

func TestKustomizationAtTheRoot(t *testing.T) {
	r := newReferring(t, remotetest.New(t, ""), map[string]string{"a/app.yaml": "path: ..", "kustomization.yaml": "resources: [m.yaml]", "m.yaml": mapWith("m", "")})
	r.equal(r.rendered(), "m{}")
	r.write(map[string]string{"m.yaml": mapWith("m", "") + "dta: {}"})
	r.equal(strings.SplitN(r.rendered(), " ", 2)[0], "m.yaml:5:")
}
