package render_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const example = "../../manifests/examples/fleet"

// copyOf is the example with some files replaced; no content removes a file.
func copyOf(t *testing.T, changes ...string) fstest.MapFS {
	t.Helper()
	m := fstest.MapFS{}
	root := os.DirFS(example)
	err := fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := fs.ReadFile(root, name)
		m[name] = &fstest.MapFile{Data: data}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(changes); i += 2 {
		m[changes[i]] = &fstest.MapFile{Data: []byte(changes[i+1])}
		if changes[i+1] == "" {
			delete(m, changes[i])
		}
	}
	return m
}

func edit(t *testing.T, m fstest.MapFS, name, from, to string) fstest.MapFS {
	t.Helper()
	text := string(m[name].Data)
	if !strings.Contains(text, from) {
		t.Fatalf("%s does not contain %q", name, from)
	}
	m[name] = &fstest.MapFile{Data: []byte(strings.Replace(text, from, to, 1))}
	return m
}

func load(files fs.FS, sites []render.Site, previous render.Index) (*render.Result, repo.Findings) {
	fleet, findings := repo.Load(files)
	if len(findings) > 0 {
		return nil, findings
	}
	return render.Render(context.Background(), fleet, sites, previous)
}

func mustRender(t *testing.T, files fs.FS, sites []render.Site, previous render.Index) *render.Result {
	t.Helper()
	r, findings := load(files, sites, previous)
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	return r
}

func TestExample(t *testing.T) {
	r := mustRender(t, os.DirFS(example), nil, render.Index{})
	if got := fmt.Sprint(len(r.Variants), len(r.Bundles), len(r.Plan.Warnings)); got != "7 7 0" {
		t.Errorf("variants, bundles, warnings: %s: %v", got, r.Plan.Warnings)
	}
	t.Logf("\n%s", r.Plan)
	for _, v := range r.Variants {
		b, err := wire.DecodeBundle(r.Bundles[v.Digest])
		if err != nil {
			t.Fatal(err)
		}
		for site, apps := range r.Sites {
			for _, a := range apps {
				if a.Digest != v.Digest {
					continue
				}
				values, err := wire.Resolve(b.Variables, a.Variables)
				if err != nil {
					t.Errorf("%s on %s: %v", a.App, site, err)
				}
				for _, o := range b.Objects {
					if _, err := wire.Fill(o, values); err != nil {
						t.Errorf("%s on %s: %v", a.App, site, err)
					}
				}
			}
		}
		if v.App == "pos" && v.Name == "large" {
			if kinds := objectKinds(b); kinds != "ConfigMap Service Deployment Job Ingress" {
				t.Errorf("order of pos: %s", kinds)
			}
			if replicas := fmt.Sprint(b.Objects[2]["spec"].(map[string]any)["replicas"]); replicas != "3" {
				t.Errorf("the overlay was not applied: %s replicas", replicas)
			}
			if strings.Contains(string(r.Bundles[v.Digest]), "config.kubernetes.io/origin") {
				t.Error("annotations of the build are in the bundle")
			}
		}
		if v.App == "signage" && !strings.Contains(string(r.Bundles[v.Digest]), `"replicas":6`) {
			t.Error("values of the overlay were not used")
		}
	}
}

func objectKinds(b *wire.Bundle) string {
	var all []string
	for _, o := range b.Objects {
		all = append(all, o["kind"].(string))
	}
	return strings.Join(all, " ")
}

func TestSameCommitSameDigests(t *testing.T) {
	first := mustRender(t, os.DirFS(example), nil, render.Index{})
	for range 3 {
		again := mustRender(t, copyOf(t), nil, render.Index{})
		if !maps.EqualFunc(first.Bundles, again.Bundles, func(a, b []byte) bool { return string(a) == string(b) }) {
			t.Fatal("bundles differ")
		}
		if first.Plan.String() != again.Plan.String() {
			t.Errorf("plans differ:\n%s\n%s", first.Plan, again.Plan)
		}
	}
}

func TestSitesOfTheHub(t *testing.T) {
	sites := []render.Site{
		{Name: "store-0900", Labels: map[string]string{"format": "small"}, Variables: map[string]any{"shopName": "New"}, TimeZone: "Europe/Paris", Offline: true},
		{Name: "store-0421", Labels: map[string]string{"format": "not what the file says"}},
	}
	r := mustRender(t, os.DirFS(example), sites, render.Index{})
	if len(r.Sites) != 4 || len(r.Sites["store-0900"]) != 4 || len(r.Sites["store-0421"]) != 5 || r.Plan.Offline != 1 {
		t.Errorf("sites: %v", r.Sites)
	}
	for _, a := range r.Sites["store-0900"] {
		if a.App == "pos" && fmt.Sprint(a.Variables) != "map[shopName:New site:store-0900 timezone:Europe/Paris]" {
			t.Errorf("values: %v", a.Variables)
		}
	}
}

// A site that came by itself and lacks what an app needs goes without that app; it refuses no push and keeps nobody else from anything.
func TestSitesThatCannotRunAnApp(t *testing.T) {
	good := render.Site{Name: "store-0900", Variables: map[string]any{"shopName": "New"}}
	told := mustRender(t, os.DirFS(example), []render.Site{good, {Name: "store-0500", Variables: map[string]any{"shopName": "Before"}}}, render.Index{})
	for name, row := range map[string]struct {
		site render.Site
		want string
	}{
		"no value":      {render.Site{Name: "store-0500"}, "the site has no value for shopName: add `shopName:` under variables of the site (kubectl edit site store-0500), or of one of its groups in fleet.yaml"},
		"wrong type":    {render.Site{Name: "store-0500", Variables: map[string]any{"shopName": "A", "lanes": "3"}}, "variable lanes: \"3\" is not of type int: write a value of type int (kubectl edit site store-0500)"},
		"out of bounds": {render.Site{Name: "store-0500", Variables: map[string]any{"shopName": "A", "lanes": int64(41)}}, "variable lanes: 41 is out of bounds: write at most 40, the max of the variable (kubectl edit site store-0500)"},
	} {
		r := mustRender(t, os.DirFS(example), []render.Site{good, row.site}, told.Index())
		unfit := map[string]string{}
		for _, site := range []string{"store-0500", "store-0900"} {
			for _, a := range r.Sites[site] {
				if a.Unfit != "" {
					unfit[site+" "+a.App] = a.Unfit
				}
			}
		}
		if len(unfit) != 1 || unfit["store-0500 pos"] != row.want || len(r.Sites["store-0500"]) != len(r.Sites["store-0900"]) {
			t.Errorf("%s: %v", name, unfit)
		}
		if text := r.Plan.String(); !strings.Contains(text, "warning: app pos stays as it is on 1 site (store-0500): ") || r.Plan.SitesChanged != 0 {
			t.Errorf("%s:\n%s", name, text)
		}
	}
	// What the repository itself says is for its author, until the commit is accepted: then it is in nobody's way.
	m := edit(t, copyOf(t), "sites/south.yaml", "  shopName: Ostia Lido\n", "  lanes: 3\n")
	if _, findings := load(m, nil, render.Index{}); len(findings) != 1 {
		t.Errorf("a declared site without a value: %v", findings)
	}
	fleet, _ := repo.Load(m)
	r, findings := (&render.Renderer{Accepted: true}).Render(t.Context(), fleet, nil, render.Index{})
	if len(findings) > 0 || len(r.Sites) != 3 || r.Sites["store-0422"][2].Unfit == "" || r.Sites["store-0421"][2].Unfit != "" {
		t.Errorf("an accepted commit: %v %+v", findings, r)
	}
}

// Two apps that own one object would take it from each other for ever: a site that gets both by its labels keeps what it has of them.
func TestAppsThatClashAtASite(t *testing.T) {
	m := copyOf(t, "apps/other/app.yaml", "targets: [{sites: other=yes}]\n", "apps/other/l.yaml", "apiVersion: v1\nkind: Service\nmetadata:\n  name: ledger\n  namespace: shop\nspec: {clusterIP: None}\n")
	r := mustRender(t, m, []render.Site{{Name: "both", Labels: map[string]string{"other": "yes"}, Variables: map[string]any{"shopName": "A"}}}, render.Index{})
	var unfit []string
	for _, a := range r.Sites["both"] {
		if strings.HasPrefix(a.Unfit, "Service shop/ledger is in the apps ledger and other: ") {
			unfit = append(unfit, a.App)
		}
	}
	if fmt.Sprint(unfit) != "[ledger other]" {
		t.Errorf("unfit: %v", r.Sites["both"])
	}
}

// An archive that nobody answers for is in the way of its own app alone, once the commit is accepted.
func TestAcceptedWithoutAnArchive(t *testing.T) {
	m := edit(t, copyOf(t), "apps/price-sync/app.yaml", "path: manifests", "engine: raw\narchive: {url: 'https://e/x.tgz', checksum: 'sha256:"+strings.Repeat("0", 64)+"'}")
	fleet, findings := repo.Load(m)
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	cut := func(context.Context, string, string) (fs.FS, error) { return nil, errors.New("no answer") }
	if _, findings := (&render.Renderer{Archives: cut}).Render(t.Context(), fleet, nil, render.Index{}); len(findings) == 0 {
		t.Error("a push without its archive passed")
	}
	r, findings := (&render.Renderer{Archives: cut, Accepted: true}).Render(t.Context(), fleet, nil, render.Index{})
	if len(findings) > 0 || fmt.Sprint(r.Missing) != "map[price-sync:no answer]" {
		t.Fatalf("%v %v", findings, r)
	}
	whole := mustRender(t, copyOf(t), nil, render.Index{})
	for site, apps := range r.Sites {
		for i, a := range apps {
			if want := whole.Sites[site][i].Digest; a.App != "price-sync" && a.Digest != want || a.App == "price-sync" && a.Digest != "" {
				t.Errorf("%s on %s: %s, not %s", a.App, site, a.Digest, want)
			}
		}
	}
}

// What was made of a commit before is taken again, whatever would come out now, and without the archive.
func TestAReleaseStaysWhatItWas(t *testing.T) {
	whole := mustRender(t, copyOf(t), nil, render.Index{})
	before := map[string][]byte{}
	for _, v := range whole.Variants {
		before[v.App+v.Key] = whole.Bundles[v.Digest]
	}
	m := edit(t, copyOf(t), "apps/price-sync/app.yaml", "path: manifests", "engine: raw\narchive: {url: 'https://e/x.tgz', checksum: 'sha256:"+strings.Repeat("0", 64)+"'}")
	fleet, findings := repo.Load(edit(t, m, "apps/pos/base/deployment.yaml", "hello:1", "hello:2"))
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	r, findings := (&render.Renderer{
		Archives: func(context.Context, string, string) (fs.FS, error) { return nil, errors.New("no answer") }, Accepted: true,
		Made: func(app, key string) ([]byte, error) { return before[app+key], nil },
	}).Render(t.Context(), fleet, nil, render.Index{})
	if len(findings) > 0 || len(r.Missing) > 0 {
		t.Fatalf("%v %v", findings, r.Missing)
	}
	if !reflect.DeepEqual(r.Sites, whole.Sites) {
		t.Errorf("sites get something else: %v, not %v", r.Sites, whole.Sites)
	}
}

func TestPlanOfAChange(t *testing.T) {
	before := mustRender(t, copyOf(t), nil, render.Index{})
	m := edit(t, copyOf(t, "apps/pos/base/service.yaml", "", "apps/signage/app.yaml", "", "apps/signage/values-all.yaml", "", "apps/base/namespaces.yaml", ""), "apps/pos/base/deployment.yaml", "hello:1", "hello:2")
	for name := range m {
		if strings.HasPrefix(name, "apps/signage") {
			delete(m, name)
		}
	}
	m = edit(t, edit(t, m, "apps/pos/base/kustomization.yaml", "  - service.yaml\n", ""), "sites/south.yaml", "screens", "no-screens")
	m = edit(t, edit(t, m, "fleet.yaml", "signage.brightness: 90", "currency: EUR"), "fleet.yaml", "      currency: EUR\n", "")
	after := mustRender(t, m, nil, before.Index())
	text := after.Plan.String()
	for _, want := range []string{
		"3 of 3 sites get something new; at most", "pos         changed  3", "+0 ~1 -1", "signage     removed  2", "ledger      changed  3", "- Service shop/pos on 3 sites\n",
		"- Namespace shop on 3 sites (kept: guards.allowDelete does not name Namespace)", "no app of site store-0107 makes namespace signage",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	if after.Plan.Apps[2].Bytes > 200 {
		t.Errorf("an image and a Service cost %d bytes", after.Plan.Apps[2].Bytes)
	}
	if again := mustRender(t, m, nil, after.Index()); again.Plan.SitesChanged != 0 {
		t.Errorf("nothing changed, but\n%s", again.Plan)
	}
}

func TestFindings(t *testing.T) {
	const deployment = "apps/pos/base/deployment.yaml"
	chart := "apps/signage/chart/templates/"
	for name, row := range map[string]struct {
		files fstest.MapFS
		want  string
	}{
		"key":                        {edit(t, copyOf(t), deployment, "replicas:", "replicsa:"), "apps/pos/base/deployment.yaml:6: spec.replicsa: there is no such key\n  try: did you mean replicas?"},
		"type":                       {edit(t, copyOf(t), "apps/ledger/ledger.yaml", "replicas: 1", `replicas: "1"`), "apps/ledger/ledger.yaml:18: spec.replicas: is \"1\", must be a whole number\n  try: take the quotes away"},
		"type by patch":              {edit(t, copyOf(t), "apps/pos/overlays/large/spread.yaml", "maxSkew: 1", "maxSkew: one"), "apps/pos/overlays/large/spread.yaml:10: spec.template.spec.topologySpreadConstraints[0].maxSkew: Deployment shop/pos: is \"one\", must be a whole number\n  try: write a number, or the ${name} of a variable of type int"},
		"rule, by patch":             {edit(t, copyOf(t), "apps/pos/overlays/large/spread.yaml", "maxSkew: 1", "maxSkew: -1"), "apps/pos/overlays/large/spread.yaml:10: spec.template.spec.topologySpreadConstraints[0].maxSkew: Deployment shop/pos: is -1: must be greater than zero"},
		"rule, by template":          {edit(t, copyOf(t), chart+"player.yaml", "replicas: ", "replicas: -"), "apps/signage/chart/templates/player.yaml:8: spec.replicas: Deployment signage/signage: is -"},
		"missing":                    {edit(t, copyOf(t), "apps/ledger/ledger.yaml", "        - name: ledger\n          image", "        - image"), "apps/ledger/ledger.yaml:28: spec.template.spec.containers[0].name: is missing\n  try: add it"},
		"enum":                       {edit(t, copyOf(t), "apps/price-sync/manifests/schedule.yaml", "Forbid", "Forbidden"), "apps/price-sync/manifests/schedule.yaml:8: spec.concurrencyPolicy: is \"Forbidden\", must be one of Allow, Forbid, Replace\n  try: did you mean Forbid?"},
		"quantity":                   {edit(t, copyOf(t), "apps/ledger/ledger.yaml", "128Mi", "128MiB"), "apps/ledger/ledger.yaml:39: spec.template.spec.containers[0].resources.limits.memory: \"128MiB\" is no quantity\n  try: write it as 500m, 2 or 128Mi"},
		"kind":                       {edit(t, copyOf(t), deployment, "kind: Deployment", "kind: Deploymnet"), "apps/pos/base/deployment.yaml:2: kind: Kubernetes v1.36.3 has no kind Deploymnet in apps/v1\n  try: did you mean Deployment?"},
		"version":                    {edit(t, copyOf(t), "apps/ledger/ledger.yaml", "apps/v1", "apps/v1beta1"), "apps/ledger/ledger.yaml:11: apiVersion: Kubernetes v1.36.3 has no kind StatefulSet in apps/v1beta1\n  try: use apiVersion apps/v1"},
		"selector":                   {edit(t, copyOf(t), "apps/ledger/ledger.yaml", "matchLabels: {app: ledger}", "matchLabels: {app: leger}"), "apps/ledger/ledger.yaml:23: spec.template.metadata.labels: `selector` does not match template `labels`\n  try: "},
		"unknown variable":           {edit(t, copyOf(t), "apps/ledger/ledger.yaml", "${site}", "${ledgerSise}"), "apps/ledger/ledger.yaml:31: spec.template.spec.containers[0].env[0].value: ${ledgerSise} is no variable of the app\n  try: did you mean ${ledgerSize}?"},
		"variable of the wrong type": {edit(t, copyOf(t), "apps/ledger/ledger.yaml", "replicas: 1", "replicas: ${ledgerSize}"), "apps/ledger/ledger.yaml:18: spec.replicas: is \"2Gi\", must be a whole number\n  try: write a number, or the ${name} of a variable of type int"},
		"value that breaks an object": {edit(t, edit(t, edit(t, copyOf(t), "apps/ledger/ledger.yaml", "${ledgerSize}", "${room}"), "apps/ledger/app.yaml", "variables:", "variables:\n  room: {type: string, default: 1Gi}"), "sites/north.yaml", "currency: NOK", "currency: NOK\n  room: lots"),
			"apps/ledger/ledger.yaml:49: spec.volumeClaimTemplates[0].spec.resources.requests.storage: \"lots\" is no quantity (with the variables of site store-0107)\n  try: write it as 500m, 2 or 128Mi"},
		"value out of bounds":           {edit(t, copyOf(t), "sites/south.yaml", "lanes: 14", "lanes: 41"), "sites/south.yaml:7: variables.lanes: variable lanes of app pos: 41 is out of bounds\n  try: write at most 40, the max of the variable"},
		"value missing":                 {edit(t, copyOf(t), "sites/south.yaml", "  shopName: Ostia Lido\n", "  lanes: 3\n"), "sites/south.yaml:12: variables: site store-0422 has no value for shopName, which app pos requires\n  try: add `shopName:` under variables of the site or of one of its groups"},
		"secret":                        {copyOf(t, "apps/base/s.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: s, namespace: shop}\nstringData:\n  password: hunter2\n"), "apps/base/s.yaml:5: stringData.password: a Secret in clear text"},
		"private key":                   {copyOf(t, "apps/pos/notes.txt", "a\n-----BEGIN RSA "+"PRIVATE KEY-----\n"+strings.Repeat("MIIE", 16)), "apps/pos/notes.txt:2: holds a private key in clear text"},
		"password in env":               {edit(t, copyOf(t), deployment, "{name: VERSION,", "{name: DB_PASSWORD,"), "apps/pos/base/deployment.yaml:19: spec.template.spec.containers[0].env[0].value: DB_PASSWORD looks like a secret in clear text"},
		"twice in an app":               {copyOf(t, "apps/base/zz.yaml", "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: shop\n"), "apps/base/zz.yaml:4: metadata.name: Namespace shop is also in apps/base/namespaces.yaml\n  try: keep one of them"},
		"two apps, one object":          {copyOf(t, "apps/price-sync/manifests/l.yaml", "apiVersion: v1\nkind: Service\nmetadata:\n  name: ledger\nspec: {clusterIP: None}\n"), "apps/price-sync/manifests/l.yaml:4: metadata.name: Service shop/ledger is also in app ledger (apps/ledger/ledger.yaml), and site store-0107 has both\n  try: keep it in one app, and let the other depend on it"},
		"dependency not there":          {edit(t, copyOf(t), "apps/pos/app.yaml", "[ledger]", "[ledger, signage]"), "apps/pos/app.yaml:3: dependsOn: site store-0422 has app pos, but not signage"},
		"template":                      {edit(t, copyOf(t), chart+"player.yaml", ".Values.screens", ".Values.screens.of.each"), "apps/signage/chart/templates/player.yaml:8: "},
		"template function":             {edit(t, copyOf(t), chart+"player.yaml", ".Values.screens", "nope .Values"), "apps/signage/chart/templates/player.yaml:8: "},
		"template value":                {edit(t, copyOf(t), "apps/signage/values-all.yaml", "image:", "img:"), "apps/signage/chart/templates/player.yaml:21: an image is needed"},
		"template gives no YAML":        {edit(t, copyOf(t), chart+"playlist.yaml", "data:", "data: x: y"), "apps/signage/chart/templates/playlist.yaml: "},
		"template key":                  {edit(t, copyOf(t), chart+"player.yaml", "replicas:", "replicsa:"), "apps/signage/chart/templates/player.yaml:8: spec.replicsa: Deployment signage/signage: there is no such key\n  try: did you mean replicas?"},
		"template of any size":          {edit(t, copyOf(t), chart+"playlist.yaml", "\ndata:", "\ndata:\n  x: {{ repeat 1000000000 \"ab\" }}"), "apps/signage/chart/templates/playlist.yaml:8: repeat makes more than"},
		"kustomize from elsewhere":      {edit(t, copyOf(t), "apps/pos/base/kustomization.yaml", "  - service.yaml", "  - https://example.com/x.yaml\n  - github.com/a/b\n  - service.yaml"), "apps/pos/base/kustomization.yaml:6: resources[1]: https://example.com/x.yaml is not pinned in fleet.lock"},
		"kustomize file from elsewhere": {edit(t, copyOf(t), "apps/pos/base/kustomization.yaml", "files: [settings.ini]", "files: [a=HTTPS://example.com/x]"), "apps/pos/base/kustomization.yaml:11: configMapGenerator.files: HTTPS://example.com/x is not pinned in fleet.lock"},
		"kustomize outside":             {edit(t, copyOf(t), "apps/pos/base/kustomization.yaml", "service.yaml", "../../../../etc/passwd"), "apps/pos/base/kustomization.yaml:6: resources[1]: \"../../../../etc/passwd\" leads out of the repository"},
		"kustomize plugin":              {edit(t, copyOf(t), "apps/pos/base/kustomization.yaml", "resources:", "generators: [service.yaml]\nresources:"), "apps/pos/base/kustomization.yaml:4: generators[0]: Service of v1 is not a builtin plugin"},
		"kustomize no file":             {edit(t, copyOf(t), "apps/pos/base/kustomization.yaml", "service.yaml", "sevice.yaml"), "apps/pos/base/kustomization.yaml:6: resources[1]: there is no apps/pos/base/sevice.yaml"},
		"kustomize YAML":                {edit(t, copyOf(t), "apps/pos/base/service.yaml", "spec:", "spec: x: y"), "apps/pos/base/service.yaml:5: not YAML: mapping values are not allowed in this context"},
		"kustomize aliases":             {copyOf(t, "apps/pos/base/service.yaml", bomb()), "apps/pos/base/service.yaml:1: more than 500000 values, aliases counted"},
		"kustomize patch":               {edit(t, copyOf(t), "apps/pos/overlays/large/spread.yaml", "name: pos", "name: pso"), "apps/pos/overlays/large/"},
		"no archives here":              {edit(t, copyOf(t), "apps/pos/app.yaml", "path: base", "engine: raw\narchive: {url: 'https://e/x.tgz', checksum: 'sha256:"+strings.Repeat("0", 64)+"'}"), "apps/pos/app.yaml:3: archive: archives cannot be fetched here"},
		"overlay that no site uses":     {edit(t, edit(t, copyOf(t), "apps/price-sync/app.yaml", "group: south", "sites: nobody=here"), "apps/price-sync/overlays/south/source.yaml", "\ndata:", "\ndta:"), "apps/price-sync/overlays/south/source.yaml:6: dta: there is no such key\n  try: did you mean data?"},
		"empty app":                     {copyOf(t, "apps/none/app.yaml", "description: x\n"), "apps/none: holds no manifests"},
		"no object":                     {copyOf(t, "apps/base/list.yaml", "- a\n"), "apps/base/list.yaml:1: is no object of Kubernetes"},
	} {
		_, findings := load(row.files, nil, render.Index{})
		for _, f := range findings {
			if f.Try == "" {
				t.Errorf("%s: no remedy: %s", name, f)
			}
		}
		if !strings.Contains("\n"+findings.Error(), "\n"+row.want) {
			t.Errorf("%s: got\n%s\nwant\n%s", name, findings, row.want)
		}
	}
}

// bomb is a small file whose aliases stand for billions of values.
func bomb() string {
	text := "a: &a [x,x,x,x,x,x,x,x,x,x]\n"
	for c := 'b'; c <= 'k'; c++ {
		text += fmt.Sprintf("%c: &%c [%s]\n", c, c, strings.TrimSuffix(strings.Repeat(fmt.Sprintf("*%c,", c-1), 10), ","))
	}
	return text
}

func TestCustomKinds(t *testing.T) {
	crd := `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tills.shop.example}
spec:
  group: shop.example
  scope: Namespaced
  names: {kind: Till, plural: tills, singular: till}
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
            required: [lane]
            properties:
              lane: {type: integer, minimum: 1}
              mode: {type: string, enum: [open, closed]}
`
	m := copyOf(t, "apps/base/crd.yaml", crd, "apps/base/till.yaml", "apiVersion: shop.example/v1\nkind: Till\nmetadata:\n  name: one\nspec:\n  lane: 0\n  mode: opne\n  x: 1\n---\napiVersion: other.example/v1\nkind: Thing\nmetadata:\n  name: a\n---\napiVersion: other.example/v1\nkind: Thing\nmetadata:\n  name: b\n  annotations: {fleet.atoll.dev/schema: 'off'}\n")
	_, findings := load(m, nil, render.Index{})
	var got []string
	for _, f := range findings {
		got = append(got, fmt.Sprintf("%d %s %s", f.Line, f.Key, f.Text))
	}
	want := []string{
		"6 spec.lane is 0, out of bounds", "7 spec.mode is \"opne\", must be one of open, closed", "8 spec.x there is no such key", "11 kind Kubernetes v1.36.3 has no kind Thing in other.example/v1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// What a plan says of a deletion is what the site does.
func TestPlanOfADeletion(t *testing.T) {
	one := func(name string) string {
		return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + ", namespace: default}\n"
	}
	app := func(objects ...string) fstest.MapFS {
		return fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1")}, "a/app.yaml": {Data: []byte("guards: {maxDeletePercent: 40}")}, "a/m.yaml": {Data: []byte(strings.Join(objects, "---\n"))}}
	}
	sites := []render.Site{{Name: "s"}}
	three := mustRender(t, app(one("a"), one("b"), one("c")), sites, render.Index{})
	for _, row := range []struct {
		after fstest.MapFS
		want  string
	}{
		{app(one("a"), one("b")), "  - ConfigMap default/c on 1 site\n"},
		{app(one("a")), "  - ConfigMap default/c on 1 site (kept: would delete 2 of 3 objects, which is more than 40 %; allow it with guards.maxDeletePercent)\n"},
	} {
		if text := mustRender(t, row.after, sites, three.Index()).Plan.String(); !strings.Contains(text, row.want) {
			t.Errorf("no %q in\n%s", row.want, text)
		}
	}
	single := mustRender(t, app(one("a")), sites, render.Index{})
	if text := mustRender(t, app(one("b")), sites, single.Index()).Plan.String(); strings.Contains(text, "kept") {
		t.Errorf("a single object is deleted by the site, and kept by the plan:\n%s", text)
	}
}

func TestPlanWhenOnlyValuesChange(t *testing.T) {
	before := mustRender(t, copyOf(t), nil, render.Index{})
	after := mustRender(t, edit(t, copyOf(t), "sites/south.yaml", "lanes: 14", "lanes: 15"), nil, before.Index())
	if text := after.Plan.String(); after.Plan.SitesChanged != 1 || !strings.Contains(text, "pos         values  1 of 3") {
		t.Errorf("\n%s", text)
	}
}

func TestValuesThatNobodyHasGivenYet(t *testing.T) {
	m := edit(t, edit(t, copyOf(t), "apps/ledger/app.yaml", "default: 2Gi", "required: true"), "apps/ledger/ledger.yaml", "replicas: 1", "replicas: ${copies}")
	m = edit(t, m, "apps/ledger/app.yaml", "variables:", "targets: [{sites: nobody=here}]\nvariables:\n  copies: {type: int, required: true}")
	m = edit(t, m, "apps/pos/app.yaml", "dependsOn: [ledger]", "dependsOn: [base]")
	mustRender(t, m, nil, render.Index{})
}

func TestObjectsMustSuitTheOldestSite(t *testing.T) {
	m := edit(t, copyOf(t), "apps/ledger/ledger.yaml", "apps/v1", "apps/v9")
	for version, want := range map[string]string{"v1.34.2+atoll": "Kubernetes v1.34.9 has no kind", "v1.35.0": "Kubernetes v1.35.6 has no kind", "1.40.1": "Kubernetes v1.36.3 has no kind", "": "Kubernetes v1.36.3 has no kind", "junk": "Kubernetes v1.36.3 has no kind"} {
		sites := []render.Site{{Name: "store-0107", Kubernetes: version}, {Name: "store-0421", Kubernetes: "v1.36.3"}}
		if _, findings := load(m, sites, render.Index{}); !strings.Contains(findings.Error(), want) {
			t.Errorf("%s: %s", version, findings)
		}
	}
}

func TestTenThousandSites(t *testing.T) {
	var sites []render.Site
	for i := range 10_000 {
		sites = append(sites, render.Site{Name: fmt.Sprintf("s-%05d", i), Labels: map[string]string{"format": []string{"large", "small"}[i%2]}, Variables: map[string]any{"shopName": fmt.Sprint("shop ", i)}})
	}
	r := mustRender(t, os.DirFS(example), sites, render.Index{})
	if len(r.Variants) != 7 || r.Plan.Sites != 10_003 {
		t.Errorf("%d variants for %d sites", len(r.Variants), r.Plan.Sites)
	}
}

func BenchmarkRender(b *testing.B) {
	for b.Loop() {
		if _, findings := load(os.DirFS(example), nil, render.Index{}); len(findings) > 0 {
			b.Fatal(findings)
		}
	}
}

func FuzzRaw(f *testing.F) {
	for _, name := range []string{"apps/pos/base/deployment.yaml", "apps/ledger/ledger.yaml", "apps/base/limits.yaml"} {
		data, err := os.ReadFile(example + "/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data, "v")
	}
	f.Add([]byte("apiVersion: v1\nkind: ConfigMapList\nitems: [{metadata: {name: ${x}}}]"), "${x}")
	f.Fuzz(func(t *testing.T, manifest []byte, value string) {
		m := fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1")}, "raw/app.yaml": {Data: []byte("variables: {x: {type: string, default: d}}")}, "raw/m.yaml": {Data: manifest}}
		sites := []render.Site{{Name: "s", Variables: map[string]any{"x": value}}}
		first, findings := load(m, sites, render.Index{})
		again, same := load(m, sites, render.Index{})
		if findings.Error() != same.Error() {
			t.Errorf("two readings differ:\n%s\n%s", findings, same)
		}
		if len(findings) > 0 {
			return
		}
		if first.Plan.String() != again.Plan.String() {
			t.Error("two plans differ")
		}
		for _, a := range first.Sites["s"] {
			b, err := wire.DecodeBundle(first.Bundles[a.Digest])
			if err != nil {
				t.Fatalf("accepted, but no site can read it: %v", err)
			}
			values, err := wire.Resolve(b.Variables, a.Variables)
			if err != nil {
				t.Fatalf("accepted, but no site can fill it in: %v", err)
			}
			for _, o := range b.Objects {
				if _, err := wire.Fill(o, values); err != nil && !wire.Untouched(o) {
					t.Fatalf("accepted, but no site can fill it in: %v", err)
				}
			}
		}
	})
}

func FuzzKustomization(f *testing.F) {
	f.Add([]byte("resources: [m.yaml]\nnamePrefix: a-\npatches: [{patch: '[]', target: {kind: ConfigMap}}]"))
	f.Add([]byte("resources: [m.yaml, ../../raw]\nconfigMapGenerator: [{name: x, files: [m.yaml], literals: ['a=http://x']}]"))
	f.Add([]byte("resources: [m.yaml]\ntransformers: ['{apiVersion: builtin, kind: PatchTransformer, metadata: {name: p}, path: m.yaml}']"))
	f.Add([]byte("bases: [.]\nreplacements: [{source: {kind: ConfigMap}, targets: [{select: {name: a}, fieldPaths: [data.a]}]}]"))
	f.Fuzz(func(t *testing.T, kustomization []byte) {
		m := fstest.MapFS{
			"fleet.yaml": {Data: []byte("fleet: 1")}, "k/app.yaml": {Data: []byte("path: b")}, "k/b/m.yaml": {Data: []byte("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {a: b}")},
			"k/b/kustomization.yaml": {Data: kustomization},
		}
		if _, findings := load(m, []render.Site{{Name: "s"}}, render.Index{}); len(findings) > 0 && findings.Error() == "" {
			t.Error("a finding without text")
		}
	})
}

func FuzzChart(f *testing.F) {
	f.Add([]byte("apiVersion: v2\nname: a\nversion: 1.0.0"), []byte("a: b"), []byte("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: {{ .Release.Name }}}\ndata: {{ toJson .Values }}"))
	f.Add([]byte("apiVersion: v2\nname: a\nversion: 1.0.0\ndependencies: [{name: b, import-values: [c]}]"), []byte("a: &a [*a]"), []byte(`{{ define "a" }}{{ include "a" . }}{{ end }}{{ include "a" . }}`))
	f.Fuzz(func(t *testing.T, chart, values, template []byte) {
		m := fstest.MapFS{
			"fleet.yaml": {Data: []byte("fleet: 1")}, "h/app.yaml": {Data: []byte("path: c")},
			"h/c/Chart.yaml": {Data: chart}, "h/c/values.yaml": {Data: values}, "h/c/templates/m.yaml": {Data: template},
		}
		if _, findings := load(m, []render.Site{{Name: "s"}}, render.Index{}); len(findings) > 0 && findings.Error() == "" {
			t.Error("a finding without text")
		}
	})
}
