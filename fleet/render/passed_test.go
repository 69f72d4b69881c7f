package render_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
)

// One worker gets a sound commit and then each edit twice, and must answer as a renderer without caches does.
func TestCachedResultsEqualFreshOnes(t *testing.T) {
	service := "apiVersion: v1\nkind: Service\nmetadata: {name: web, annotations: {x: '${shop}'}}\n" +
		"spec: {ports: [{port: 80, name: 'a${id}${suffix}'}]}\n"
	crd := endlessRule[strings.Index(endlessRule, "---"):]
	sound := map[string]string{
		"fleet.yaml":    "fleet: 1\n",
		"sites/a.yaml":  "site: s2\nvariables: {shop: Shop 2, id: " + strings.Repeat("b", 60) + ", size: 10000000Gi}\n",
		"sites/b.yaml":  "site: s1\nvariables: {shop: one, id: a, size: 1Gi}\nnetwork: {bytesPerSecond: 100}\n",
		"web/app.yaml":  "variables: {shop: {type: string}, id: {type: string}, suffix: {type: string, default: x}}\n",
		"web/a.yaml":    service,
		"web/b.yaml":    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: dns, namespace: kube-system}\ndata: {a.server: 'a.example {${shop}'}\n",
		"disk/app.yaml": "variables: {size: {type: string, default: 1Gi}}\n",
		"disk/a.yaml":   "apiVersion: example.com/v1\nkind: Disk\nmetadata: {name: a}\nspec: {size: '${size}'}\n" + crd,
	}
	cached := render.Renderer{Workers: newWorkers(t, render.Limits{})}
	check := func(t *testing.T, file, old, edited string) string {
		files := fstest.MapFS{}
		for name, text := range sound {
			if name == file {
				text = strings.Replace(text, old, edited, 1)
			}
			files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		_, want, wantFindings := (&render.Renderer{}).Check(t.Context(), files, nil, render.Index{})
		_, got, findings := cached.Check(t.Context(), files, nil, render.Index{})
		if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(findings, wantFindings) {
			t.Errorf("the results differ; findings %v, want %v", findings, wantFindings)
		}
		if len(findings) > 0 {
			return findings.Error()
		}
		return fmt.Sprint("accepted ", got.Plan.Warnings)
	}
	for _, row := range []struct{ name, file, old, edited, want string }{
		{"a sound value", "sites/b.yaml", "one", "two", "accepted"},
		{"a bad value", "sites/b.yaml", "id: a", "id: A", "variables of site s1"},
		{"an object", "web/a.yaml", "annotations", "labels", "variables of site s2"},
		{"a default", "web/app.yaml", "default: x", "default: xxxx", "variables of site s2"},
		{"a kind's schema", "disk/a.yaml", "maxLength: 20", "maxLength: 5", "variables of site s2"},
		{"a warning", "web/b.yaml", "name: dns", "name: coredns-custom", "nodes will refuse"},
		{"a finding in a site file", "sites/b.yaml", "network", "netwrk", "netwrk"},
		{"an objection to a site file", "sites/b.yaml", "100", "0100", "leading zero"},
		{"an empty site file", "sites/b.yaml", sound["sites/b.yaml"], "", "is empty"},
		{"a copied site file", "sites/b.yaml", sound["sites/b.yaml"], sound["sites/a.yaml"], "is also in"},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := check(t, "", "", "")
			if !strings.HasPrefix(got, "accepted") {
				t.Fatal(got)
			}
			for range 2 {
				got = check(t, row.file, row.old, row.edited)
				if !strings.Contains(got, row.want) {
					t.Errorf("got %s", got)
				}
			}
		})
	}
}
