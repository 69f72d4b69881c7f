package render_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// oneApp is a fleet whose only app has one file.
func oneApp(app, manifest string) fstest.MapFS {
	return fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\n")}, "till/app.yaml": {Data: []byte(app)}, "till/m.yaml": {Data: []byte(manifest)}}
}

const (
	cronJob = `apiVersion: batch/v1
kind: CronJob
metadata: {name: prices}
spec:
  schedule: every day
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: sync
              image: registry.example/sync:1
              resources:
                requests:
                  cpu: 2
                limits:
                  cpu: 1
`
	tillKind = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tills.shop.example}
spec:
  group: shop.example
  scope: Namespaced
  names: {kind: Till, listKind: TillList, plural: tills, singular: till}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              x-kubernetes-validations: [{rule: self.open <= self.lanes, message: more tills are open than there are}]
              properties: {lanes: {type: integer}, open: {type: integer}}
---
apiVersion: shop.example/v1
kind: Till
metadata: {name: front}
spec:
  lanes: 3
  open: 4
`
)

// What an API server would refuse is refused before any site gets it: all of it at once, and where it was written.
func TestWhatSitesWouldRefuse(t *testing.T) {
	for name, row := range map[string]struct{ manifest, want string }{
		"all at once": {cronJob + "  successfulJobsHistorylimit: 1\n", `till/m.yaml:5: spec.schedule: is "every day": expected exactly 5 fields, found 2: [every day]
till/m.yaml:16: spec.jobTemplate.spec.template.spec.containers[0].resources.requests.cpu: is 2: must be less than or equal to cpu limit of 1
till/m.yaml:19: spec.successfulJobsHistorylimit: there is no such key`},
		"wrong type beside it": {strings.Replace(cronJob, "image: registry.example/sync:1", "image: [a]", 1), `till/m.yaml:5: spec.schedule: is "every day": expected exactly 5 fields, found 2: [every day]
till/m.yaml:13: spec.jobTemplate.spec.template.spec.containers[0].image: is a list, must be text
till/m.yaml:16: spec.jobTemplate.spec.template.spec.containers[0].resources.requests.cpu: is 2: must be less than or equal to cpu limit of 1`},
		"port twice": {"apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec:\n  ports:\n    - {name: web, port: 80}\n    - {name: web, port: 81}\n", `till/m.yaml:7: spec.ports[1].name: is "web" that stands twice`},
		"label":      {"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n  labels:\n    x: y\n    shop: Roma Termini\n", `till/m.yaml:7: metadata.labels.shop: is "Roma Termini": a valid label must be`},
		"rule of a custom kind in the same release": {tillKind, `till/m.yaml:24: spec: more tills are open than there are`},
		"definition": {strings.Replace(tillKind, "self.open <=", "self.opne <=", 1), `till/m.yaml:18: spec.versions[0].schema.openAPIV3Schema.properties.spec.x-kubernetes-validations[0].rule: `},
	} {
		_, findings := load(oneApp("", row.manifest), []render.Site{{Name: "s"}}, render.Index{})
		var got []string
		for _, f := range findings {
			if f.Try == "" {
				t.Errorf("%s: no remedy: %s", name, f)
			}
			f.Try = ""
			got = append(got, f.String())
		}
		wanted := strings.Split(row.want, "\n")
		for i := range max(len(got), len(wanted)) {
			if i >= len(got) || i >= len(wanted) || !strings.HasPrefix(got[i], wanted[i]) {
				t.Errorf("%s: got\n%s\nwant\n%s", name, strings.Join(got, "\n"), row.want)
				break
			}
		}
	}
}

// The kind by which atoll itself is upgraded is known to all sites, and checked.
func TestClusterVersionIsKnown(t *testing.T) {
	m := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\n")}}
	for _, name := range []string{"app.yaml", "cluster-version.yaml"} {
		data, err := os.ReadFile("../../manifests/examples/atoll/" + name)
		if err != nil {
			t.Fatal(err)
		}
		m["atoll/"+name] = &fstest.MapFile{Data: data}
	}
	if _, findings := load(m, []render.Site{{Name: "s"}}, render.Index{}); len(findings) > 0 {
		t.Errorf("the example: %v", findings)
	}
	text := string(m["atoll/cluster-version.yaml"].Data)
	for want, wrong := range map[string][]string{
		"its name is atoll":       {"name: atoll", "name: other"},
		"spec.versoin":            {"  version:", "  versoin:"},
		"spec.programs.arm64.url": {"https://", "http://"},
	} {
		m["atoll/cluster-version.yaml"].Data = []byte(strings.NewReplacer(wrong...).Replace(text))
		if _, findings := load(m, []render.Site{{Name: "s"}}, render.Index{}); !strings.Contains(findings.Error(), want) {
			t.Errorf("it does not speak of %s:\n%v", want, findings)
		}
	}
}

// What only sites fill in is refused when a site fills in something wrong, and not before.
func TestWhatOnlySitesKnow(t *testing.T) {
	manifest := strings.NewReplacer("every day", "${when}", "cpu: 1", "cpu: ${cpus}").Replace(cronJob)
	app := "variables:\n  when: {type: string, required: true}\n  cpus: {type: int, required: true}\n"
	for name, row := range map[string]struct {
		values string
		want   string
	}{
		"no site yet": {"", ""},
		"right":       {"{when: 0 3 * * *, cpus: 2}", ""},
		"wrong":       {"{when: at three, cpus: 2}", `till/m.yaml:5: spec.schedule: is "at three": expected exactly 5 fields, found 2: [at three] (with the variables of site s)`},
		"too small":   {"{when: 0 3 * * *, cpus: 1}", "requests.cpu: is 2: must be less than or equal to cpu limit of 1 (with the variables of site s)"},
	} {
		m := oneApp(app, manifest)
		if row.values != "" {
			m["sites/s.yaml"] = &fstest.MapFile{Data: []byte("site: s\nvariables: " + row.values)}
		}
		_, findings := load(m, nil, render.Index{})
		if got := findings.Error(); !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, row.want)
		}
	}
}

// Encrypted values are looked at as a sample, which is no login for a registry, no quantity and no schedule: that is nobody's fault.
func TestWhatIsEncryptedIsNotGuessed(t *testing.T) {
	keys, err := secrets.LoadKeyring(filepath.Join(t.TempDir(), "secrets.key"))
	if err != nil {
		t.Fatal(err)
	}
	const login = "apiVersion: v1\nkind: Secret\nmetadata: {name: %s}\ntype: kubernetes.io/dockerconfigjson\n%s: {.dockerconfigjson: '%s'}\n---\n"
	plain := fmt.Sprintf(login, "a", "stringData", `{"auths":{}}`) + fmt.Sprintf(login, "b", "data", "eyJhdXRocyI6e319") +
		"apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: c}\nspec:\n  accessModes: [ReadWriteOnce]\n  resources: {requests: {storage: 1Gi}}\n"
	text, err := secrets.Encrypt([]byte(plain), []string{keys.Recipient()}, "^(data|stringData|storage)$", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	fleet, findings := repo.Load(oneApp("", string(text)))
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	renderer := render.Renderer{Secrets: keys.Open}
	if _, findings = renderer.Render(t.Context(), fleet, []render.Site{{Name: "s"}}, render.Index{}); len(findings) > 0 {
		t.Errorf("%s\n%s", findings, text)
	}
}

func TestWarningsRefuseNothing(t *testing.T) {
	manifest := "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  nodeSelector:\n    beta.kubernetes.io/arch: arm64\n  containers: [{name: a, image: x:1}]\n"
	r := mustRender(t, oneApp("", manifest), []render.Site{{Name: "s"}}, render.Index{})
	want := `warning: till/m.yaml:6: spec.nodeSelector.beta.kubernetes.io/arch: deprecated since v1.14; use "kubernetes.io/arch" instead`
	if text := r.Plan.String(); strings.Count(text, "warning: ") != 1 || !strings.Contains(text, want) {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
}

// Every kind that the newest Kubernetes keeps is checked as its API server does: without a name it is refused.
func TestEveryKindIsChecked(t *testing.T) {
	kinds, err := schema.Version("")
	if err != nil {
		t.Fatal(err)
	}
	server := dryrun.New()
	for name := range kinds.Kinds {
		i := strings.LastIndexByte(name, '/')
		apiVersion, kind := name[:i], name[i+1:]
		if strings.HasSuffix(kind, "Review") || name == "v1/Binding" {
			continue // questions and orders, which are not kept
		}
		problems, _ := server.Create(map[string]any{"apiVersion": apiVersion, "kind": kind})
		if len(problems) == 0 {
			t.Errorf("%s is not checked", name)
		}
	}
}

// BenchmarkLargePush is a push of 30 apps to 10,000 sites, each with values of its own.
func BenchmarkLargePush(b *testing.B) {
	m := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\n")}}
	manifest := strings.NewReplacer("every day", "0 3 * * *", "cpu: 2", "cpu: 1", "image:", "env: [{name: SHOP, value: '${shop}'}]\n              image:").Replace(cronJob)
	for i := range 30 {
		dir := fmt.Sprintf("app%02d/", i)
		m[dir+"app.yaml"] = &fstest.MapFile{Data: []byte("variables: {shop: {type: string, required: true}}\n")}
		for j := range 5 {
			m[dir+fmt.Sprintf("%d.yaml", j)] = &fstest.MapFile{Data: []byte(strings.Replace(manifest, "name: prices", fmt.Sprintf("name: p-%d-%d", i, j), 1))}
		}
	}
	var sites []render.Site
	for i := range 10_000 {
		sites = append(sites, render.Site{Name: fmt.Sprintf("s-%05d", i), Variables: map[string]any{"shop": fmt.Sprint("shop ", i)}})
	}
	for b.Loop() {
		if _, findings := load(m, sites, render.Index{}); len(findings) > 0 {
			b.Fatal(findings)
		}
	}
}
