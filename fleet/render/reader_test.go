package render_test

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/text/encoding/unicode"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/checktest"
)

const lfsPointer = "version https://git-lfs.github.com/spec/v1\n" +
	"oid sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\nsize 3000\n"

func encodings() map[string]func(string) string {
	crlf := strings.NewReplacer("\n", "\r\n").Replace
	return map[string]func(string) string{
		"utf8": strings.Clone, "crlf": crlf, "cr": strings.NewReplacer("\n", "\r").Replace,
		"bom":     func(text string) string { return "\ufeff" + text },
		"joined":  func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "---\n", "\ufeff---\n\ufeff") },
		"utf16le": func(text string) string { return littleEndian("\ufeff" + crlf(text)) },
		"utf16be": func(text string) string {
			return checktest.Must(unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(text))
		},
	}
}

func TestEachEncodingGivesTheSameObjects(t *testing.T) {
	const object = `{"apiVersion":"v1","data":{%s},"kind":"ConfigMap","metadata":{"name":"%s","namespace":"shop"}}`
	manifests, want := texts{}, []string{"!refused", "!warning"}
	for name, save := range encodings() {
		manifests[name+".yaml"] = save(mapWith(name+"-1", "a: Grüße 😀") + "---\n---\n" + mapWith(name+"-2", "a: b") + "---\n")
		manifests[name+"-forms.yaml"] = save(strings.Replace(configMap, "name: c", "name: "+name, 1) +
			"  8080: till\n  day: 2026-01-02\n  script: >\n    a\n      b\n    c\n  word: no\n")
		want = append(want, fmt.Sprintf(object, `"a":"Grüße 😀"`, name+"-1"), fmt.Sprintf(object, `"a":"b"`, name+"-2"),
			fmt.Sprintf(object, `"8080":"till","day":"2026-01-02","script":"a\n  b\nc\n","word":"no"`, name))
	}
	eachRoute(t, func(r route) { r.commit(r.holding(manifests)).expect(want...) })
}

func TestEachEncodingOfTheOtherFiles(t *testing.T) {
	const data = "\xff\xfea\x00\r\x00\n\x00" // keeps its bytes
	carried := base64.StdEncoding.EncodeToString([]byte(data))
	eachRoute(t, func(r route) {
		for name, save := range encodings() {
			if r.source != "path" && name != "utf16le" {
				continue // a source only decides where the bytes come from
			}
			files := r.holding(texts{"m.yaml": mapWith("m", "a: b")})
			app, want := "patches: [{path: patch.yaml}]\n", []string{"!refused", "!warning", `"p":"2026-01-02","q":"ü"`}
			switch r.engine {
			case "kustomize":
				files["kustomization.yaml"] += "patches: [{path: ./p.yaml}]\n" +
					"configMapGenerator: [{name: g, envs: [./g.env], files: [./data]}]\n"
				files["p.yaml"], files["g.env"] = mapWith("m", "c: d")+"---\n"+mapWith("m", "e: f"), "A=ü\nB=2\n"
				want = append(want, `"c":"d","e":"f"`, `"A":"ü","B":"2"`, carried)
			case "helm":
				files["values.yaml"], files["values.schema.json"] = "a: ü\n---\nb: two\n", "{\n\"required\": [\"b\"]}\n"
				files["templates/_t.tpl"] = "{{ define \"t\" }}{{ .a }}\n{{ .b }} {{ .global.c }}{{ end }}\n"
				files["templates/m.yaml"] = mapWith("m", `a: {{ include "t" .Values | quote }}, b: {{ .Files.Get "data" | b64enc }} `)
				app, want = app+"valuesFiles: [values.yaml]\n", append(want, `"a":"ü\ntwo three"`, carried)
				if r.source == "path" {
					files[".helmignore"], files["templates/old.yaml"] = "# old\nold.yaml\n", "{{ fail }}"
				}
			}
			for file, text := range files {
				if text != "" && (r.source != "url" || file != "kustomization.yaml") {
					files[file] = save(text)
				}
			}
			files["data"] = data
			c := r.commit(files)
			c.files["a/app.yaml"], c.files[render.LockFile] = save(c.files["a/app.yaml"]+app), save(c.files[render.LockFile])
			c.files["a/values.yaml"] = save("global: {c: one}\n---\nglobal: {c: three}\n")
			c.files["a/patch.yaml"] = save(mapWith("m", "p: 2026-01-02") + "---\n" + mapWith("m", "q: ü"))
			r.Log(name)
			c.expect(want...)
		}
	})
}

func TestUnreadableManifestsAreNamed(t *testing.T) {
	eachRoute(t, func(r route) {
		r.commit(r.holding(texts{"lfs.yaml": lfsPointer, "latin.yaml": mapWith("m", "a: \xfc"), "wide.yaml": littleEndian(greeting)})).expect(
			"refused", "lfs.yaml: is a Git LFS pointer", "latin.yaml:4: the byte 0xFC", "wide.yaml:1: the byte 0x00 is not UTF-8 text")
	})
}

func TestAPointerRefusesOnlyAnAppThatReadsIt(t *testing.T) {
	eachRoute(t, func(r route) {
		files := r.holding(texts{"m.yaml": greeting})
		files["icon.png"], files["logo.png"], files["map.png"] = lfsPointer, lfsPointer, lfsPointer
		r.commit(files).expect("!refused", "Grüße")
		switch r.engine {
		case "raw":
			return
		case "kustomize":
			files["kustomization.yaml"] += "configMapGenerator: [{name: logo, files: [./logo.png]}]"
		case "helm":
			files["templates/logo.yaml"] = mapWith("logo", `a: {{ .Files.Get "logo.png" | b64enc }} `)
		}
		c, try := r.commit(files), "dependency or remote source"
		if r.source == "path" || r.source == "subchart" {
			try = "git lfs untrack"
		}
		c.expect("refused", "logo.png: is a Git LFS pointer", try, "!icon.png", "!map.png")
		c.renderer.Accepted = true // an older hub has released the commit
		c.expect("!refused", `"name":"logo`)
	})
}

func TestWhatAnEngineWouldMisread(t *testing.T) {
	kustomized := func(keys, manifest string, more ...string) fstest.MapFS {
		return rawRepo("", manifest, append(more, "web/raw/kustomization.yaml", "resources: [m.yaml]\n"+keys)...)
	}
	const plain = "configMapGenerator: [{name: g, envs: [e]}]"
	const env, pointer = "secretGenerator: [{name: g, envs: [e]}]", ": is a Git LFS pointer"
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  string // parts, with | between them
	}{
		"app.yaml in LFS":    {rawRepo("", greeting, "web/app.yaml", lfsPointer), "refused: web/app.yaml" + pointer},
		"sites in LFS":       {rawRepo("", greeting, "sites/t.yaml", lfsPointer), "refused: sites/t.yaml" + pointer},
		"values in LFS":      {chartRepo("valuesFiles: [v.yaml]", greeting, "web/v.yaml", lfsPointer), "refused: web/v.yaml" + pointer},
		"a package in LFS":   {chartRepo("", greeting, "web/chart/charts/db.tgz", lfsPointer), "refused|db.tgz" + pointer},
		"an icon in LFS":     {chartRepo("", greeting, "web/chart/i.png", lfsPointer), "warning: web/chart/i.png" + pointer},
		"an env file in LFS": {kustomized(env, greeting, "web/raw/e", lfsPointer), "refused: web/raw/e" + pointer},
		"a plugin's file in LFS": {kustomized("generators: [g.yaml]", greeting, "web/raw/e", lfsPointer, "web/raw/g.yaml",
			"{apiVersion: builtin, kind: SecretGenerator, metadata: {name: g}, files: [e]}"), "refused|web/raw/e" + pointer},
		"a Latin-1 password": {kustomized(env, greeting, "web/raw/e", "A=1\nB=hunter\xfc"), "refused: web/raw/e:2|!hunter"},
		"a Latin-1 comment":  {chartRepo("", "{{/* \xfc */}}\n"+greeting), "warning: web/chart/templates/t.yaml:1: the byte 0xFC"},
		"a long env line":    {kustomized(env, greeting, "web/raw/e", "A="+strings.Repeat("a", 1<<16)), "warning: web/raw/e:1"},
		"a quoted env value": {kustomized(plain, greeting, "web/raw/e", "# A=1 \nB=a#b\nC='1'"), "warning: web/raw/e:3"},
		"an env comment":     {kustomized(plain, greeting, "web/raw/e", "A=1 # one"), "warning: web/raw/e:1"},
		"an env space":       {kustomized(plain, greeting, "web/raw/e", "A=1\r\nB=2 \r\n"), "warning: web/raw/e:2"},
		"an empty resource":  {kustomized(plain, "", "web/raw/e", "A=1"), "warning: web/raw/m.yaml: is empty"},
		"a tab in a chart":   {chartRepo("", configMap+"\ta: b"), "refused|line 5 is indented with a tab"},
		"two kustomizations": {kustomized("---\nnamePrefix: a", greeting), "warning: web/raw/kustomization.yaml:3"},
		"a directive":        {kustomized("", "%YAML 1.1\n---\n"+greeting), "accepted|Grüße"},
		"NEL line ends":      {kustomized("", strings.ReplaceAll(configMap+"---\n"+greeting, "\n", "\u0085")), "accepted|Grüße"},
		"U+2028 line ends":   {kustomized("", strings.ReplaceAll(configMap+"---\n"+greeting, "\n", "\u2028")), "accepted|Grüße"},
		"NEL in a chart":     {chartRepo("", strings.ReplaceAll(configMap+"---\n"+greeting, "\n", "\u0085")), "accepted|Grüße"},
		"U+2028 in a chart":  {chartRepo("", strings.ReplaceAll(configMap+"---\n---\n---\n"+greeting, "\n", "\u2028")), "accepted|Grüße"},
		"CR in a chart":      {chartRepo("", strings.ReplaceAll(configMap+"--- # next\n"+greeting, "\n", "\r")), "accepted|Grüße"},
		"U+2028 in strings":  {chartRepo("", configMap+"  a: 'b\u2028---c'\n  d: |\n    e\u2028    --- f\n"), `accepted|---c"|--- f`},
		"a comma in a name":  {kustomized("namespace: a,b\nnamePrefix: a\npatches: [{target: {name: a}, patch: '[]'}]", greeting), "refused|a comma"},
		"an inline date":     {kustomized(fmt.Sprintf("patches: [{patch: %q}]", mapWith("greeting", "a: 2026-01-02")), greeting), `"a":"2026-01-02"`},
		"lines after a date": {kustomized("", "# a\n\n\n"+mapWith("m", "a: 2026-01-02")+"odd: 1"), "refused: web/raw/m.yaml:8: odd"},
		"only a mark":        {rawRepo("", greeting, "web/raw/n.yaml", "\xff\xfe"), "warning: web/raw/n.yaml: is empty"},
		"Helm's keys":        {chartRepo("", configMap+"  no: Norsk"), "warning: web/chart/templates/t.yaml:5: data.no"},
		"Helm's merges":      {chartRepo("", configMap+"  a: b\n  <<: {a: c}"), "warning|move << above"},
		"Helm's octals":      {chartRepo("", "apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {ports: [{port: 0443}]}"), "warning|0443"},
		"Helm's separators":  {chartRepo("", greeting+"...\n"+configMap), "warning|Helm ignores the text"},
	} {
		t.Run(name, func(t *testing.T) {
			expect(t, outcome(t, &render.Renderer{}, row.files, render.Index{}), strings.Split(row.want, "|")...)
		})
	}
}
