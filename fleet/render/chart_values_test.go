package render_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
)

const menuApp = `variables:
  debug: {type: bool, default: false}
  lanes: {type: int, default: 4}
  city: {type: string, default: Oslo}
values: {debug: '${debug}', lanes: '${lanes}', city: '${city}', site: '${site}'}
`

func menuRepo(data string, more ...string) fstest.MapFS {
	return chartRepo(menuApp, configMap+"  "+data+"\n", append([]string{
		"sites/s.yaml", "site: oslo\n---\nsite: rome\nvariables: {debug: true, lanes: 12, city: Roma Termini}\n---\nsite: bergen\nvariables: {city: Bergen}",
	}, more...)...)
}

func objectsAt(t *testing.T, result *render.Result, site string) string {
	t.Helper()
	views, err := result.Views(site, "")
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(views)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestAChartSeesTheValue(t *testing.T) {
	for _, row := range []struct {
		name, data, oslo, rome string
		bundles                int
	}{
		{"if", `a: {{ if .Values.debug }}debug{{ else }}info{{ end }}`, `"a":"info"`, `"a":"debug"`, 2},
		{"int", `a: {{ int .Values.lanes | add 1 | quote }}`, `"a":"5"`, `"a":"13"`, 2},
		{"b64enc", `a: {{ b64enc .Values.city }}`, `"a":"T3Nsbw=="`, `"a":"Um9tYSBUZXJtaW5p"`, 3},
		{"eq", `a: {{ eq .Values.city "Oslo" | quote }}`, `"a":"true"`, `"a":"false"`, 2},
		{"hasPrefix", `a: {{ hasPrefix "Rom" .Values.city | quote }}`, `"a":"false"`, `"a":"true"`, 2},
		{"replace", `a: {{ replace " " "-" .Values.city }}`, `"a":"Oslo"`, `"a":"Roma-Termini"`, 2},
		{"trimSuffix", `a: {{ trimSuffix "mini" .Values.city }}`, `"a":"Oslo"`, `"a":"Roma Ter"`, 2},
		{"trunc", `a: {{ trunc 10 .Values.city }}`, `"a":"Oslo"`, `"a":"Roma Termi"`, 2},
		{"eq after lower", `a: {{ eq (lower .Values.city) "roma termini" | quote }}`, `"a":"false"`, `"a":"true"`, 2},
		{"a comparison that a string fails", `a: {{ gt .Values.lanes 8.0 | quote }}`, `"a":"false"`, `"a":"true"`, 2},
		{"one behind another", `a: x{{ if not .Values.debug }}{{ upper .Values.city }}{{ end }}`, `"a":"xOSLO"`, `"a":"x"`, 3},
		{"copies", `a: {{ printf "%s in %s" .Values.site .Values.city | trunc 63 | quote }}`, `"a":"oslo in Oslo"`, `"a":"rome in Roma Termini"`, 1},
		{"a number as text", `a: {{ quote .Values.lanes }}`, `"a":"4"`, `"a":"12"`, 1},
		{"the same where sites render", `a: {{ quote .Values.lanes }}` + "\n  b: {{ randAlpha 4 }}", `"a":"4"`, `"a":"12"`, 2},
		{"a checksum", "a: {{ .Values.city }}\n---\n" + strings.Replace(greeting, "name: greeting", "name: greeting, annotations: {sum: {{ sha256sum .Values.city }} }", 1),
			`"a":"Oslo"`, `"a":"Roma Termini"`, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, result, findings := (&render.Renderer{}).Check(t.Context(), menuRepo(row.data), nil, render.Index{})
			if len(findings) > 0 {
				t.Fatal(findings)
			}
			expect(t, objectsAt(t, result, "oslo"), row.oslo)
			expect(t, objectsAt(t, result, "rome"), row.rome)
			if len(result.Bundles) != row.bundles {
				t.Errorf("want %d bundles: %+v", row.bundles, result.Variants)
			}
		})
	}
	for _, row := range [][3]string{
		{`{{ toYaml .Values.city | printf "c: %s" | quote }}`, `"1.10"`, `"a":"c: \"1.10\""`},
		{`{{ toYaml .Values.city | printf "c: %s" | quote }}`, `"a: b"`, `"a":"c: 'a: b'"`},
		{`{{ toJson .Values.city | quote }}`, `'a"b'`, `"a":"\"a\\\"b\""`},
		{`{{ .Values.city }}`, `"a: b"`, `"a":"a: b"`},
		{`"{{ .Values.city }}"`, `'a"b'`, `"a":"a\"b"`},
		{`{{ .Values.city }}`, `"007"`, `"a":"007"`},
	} {
		t.Run(row[1]+" in "+row[0], func(t *testing.T) {
			files := menuRepo("a: "+row[0], "sites/t.yaml", "site: odd\nvariables: {city: "+row[1]+"}")
			_, result, findings := (&render.Renderer{}).Check(t.Context(), files, nil, render.Index{})
			if len(findings) > 0 {
				t.Fatal(findings)
			}
			expect(t, objectsAt(t, result, "odd"), row[2])
		})
	}
	t.Run("a schema that wants a number", func(t *testing.T) {
		files := menuRepo(`a: {{ quote .Values.lanes }}`, "web/chart/values.schema.json", `{"properties": {"lanes": {"type": "integer"}}}`)
		expect(t, outcome(t, &render.Renderer{Workers: newWorkers(t, render.Limits{})}, files, render.Index{}), "accepted", `"a":"4"`)
	})
}

// again renders a release once more, as a hub does for a new site.
func again(release *render.Result) *render.Renderer {
	return &render.Renderer{
		Accepted: true,
		Made: func(app, key string) ([]byte, error) {
			if i := slices.IndexFunc(release.Variants, func(v render.Variant) bool { return v.App == app && v.Key == key }); i >= 0 {
				return release.Bundles[release.Variants[i].Digest], nil
			}
			return nil, nil
		},
		MadeKeys: func(string) (keys []string) {
			for _, v := range release.Variants {
				keys = append(keys, v.Key)
			}
			return keys
		},
	}
}

func TestCorrectedOutputWaitsForAPush(t *testing.T) {
	const data = `a: {{ if .Values.debug }}debug{{ else }}info{{ end }}`
	check := func(r *render.Renderer, files fstest.MapFS, previous render.Index) *render.Result {
		_, result, findings := r.Check(t.Context(), files, nil, previous)
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		return result
	}
	old := check(again(&render.Result{Variants: []render.Variant{{Key: "[]"}}}), menuRepo(data), render.Index{})
	expect(t, objectsAt(t, check(again(old), menuRepo(data), render.Index{}), "oslo"), `"a":"debug"`)
	pushed := check(&render.Renderer{}, menuRepo(data), old.Index())
	expect(t, pushed.Plan.String(), "changed", "2 of 3")

	onlyRome := check(&render.Renderer{}, menuRepo(data, "sites/s.yaml", "site: rome\nvariables: {debug: true}"), render.Index{})
	expect(t, objectsAt(t, check(again(onlyRome), menuRepo(data), render.Index{}), "oslo"), `"a":"info"`)
}

func manySites(n int, variables func(i int) string) string {
	var text strings.Builder
	text.WriteString("site: oslo\n")
	for i := range n {
		fmt.Fprintf(&text, "---\nsite: s%04d\nvariables: {%s}\n", i, variables(i))
	}
	return text.String()
}

func TestTooManySetsOfValues(t *testing.T) {
	sites := manySites(1001, func(i int) string { return fmt.Sprint("city: c", i) })
	files := menuRepo(`a: {{ b64enc .Values.city }}`, "sites/s.yaml", sites)
	expect(t, outcome(t, &render.Renderer{}, files, render.Index{}), "refused", "computes with city", "patches")
	expect(t, outcome(t, &render.Renderer{}, files, indexOf(t, files)), "accepted", "warning", "computes with city")
	files = menuRepo("a: x", "sites/s.yaml", sites, "web/app.yaml", "path: chart\n"+menuApp+patchOf("/data/a", "'${city}'"))
	expect(t, outcome(t, &render.Renderer{}, files, render.Index{}), "accepted", `"a":"Oslo"`, "!warning")
}
