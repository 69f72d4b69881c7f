package render_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/importer"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/checktest"
)

// These tests compare imports with the tools' own code, which tests/importing/reference runs.

type tree = importer.Tree

func referenceProgram(t *testing.T) string {
	t.Helper()
	program := os.Getenv("ATOLL_IMPORT_REFERENCE")
	if program == "" {
		t.Skip("needs ATOLL_IMPORT_REFERENCE, the code of Flux, Argo CD and Rancher Fleet; `scripts/soak import/reference` builds it")
	}
	return program
}

func runReference(t *testing.T, args ...string) []byte {
	t.Helper()
	program := referenceProgram(t)
	var problems strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("reference %s: %v\n%s", args, err, &problems)
	}
	return out
}

func TestImportReferenceHasTheListedFields(t *testing.T) {
	const file = "importer/fields/testdata/fields.txt"
	if got := runReference(t, "fields"); string(got) != string(checktest.Must(os.ReadFile(file))) {
		t.Errorf("%s is stale: write it with `reference fields`", file)
	}
}

func TestImportReferenceAgreesOnGeneratedRepositories(t *testing.T) {
	referenceProgram(t) // skips once, and not for each seed
	first, _ := strconv.Atoi(os.Getenv("ATOLL_IMPORT_SEED"))
	count := checktest.Must(strconv.Atoi(cmp.Or(os.Getenv("ATOLL_IMPORT_SEEDS"), "100")))
	for tool, generate := range map[string]func(*generator){"flux": (*generator).flux, "argo": (*generator).argo, "rancher": (*generator).rancher} {
		for seed := first; seed < first+count; seed++ {
			t.Run(fmt.Sprint(tool, "/", seed), func(t *testing.T) {
				g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), files: texts{}}
				generate(g)
				dir, old := t.TempDir(), fstest.MapFS{}
				for name, text := range g.files {
					old[name] = &fstest.MapFile{Data: []byte(text)}
				}
				checktest.NoError(t, os.CopyFS(filepath.Join(dir, "old"), old))
				args, options := []string{tool, filepath.Join(dir, "old")}, render.ImportOptions{Files: old}
				if g.clusters != "" {
					options.Clusters, args = []byte(g.clusters), append(args, filepath.Join(dir, "clusters.yaml"))
					checktest.NoError(t, os.WriteFile(args[2], options.Clusters, 0o600))
				}
				want := runReference(t, append(args, g.starts...)...)
				result, err := (&render.Renderer{}).Import(t.Context(), options)
				if err != nil && string(want) == "null\n" { // no cluster gets anything
					return
				}
				checktest.NoError(t, err)
				if found := differences(t, want, result.Files); len(found)+len(result.Left) > 0 {
					t.Errorf("%s\nleft: %s\n%s\n%s", strings.Join(found, "\n"), result.Left.Error(), toYAML(g.files), g.clusters)
				}
			})
		}
	}
}

// ATOLL_IMPORTED names the result of an import, and ATOLL_IMPORT_ARGUMENTS has the reference's arguments for the old repository.
func TestImportReferenceAgreesOnARepository(t *testing.T) {
	dir := os.Getenv("ATOLL_IMPORTED")
	if dir == "" {
		t.Skip("compares an import of your choice: set ATOLL_IMPORTED")
	}
	files := map[string][]byte{}
	checktest.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	}))
	printed := runReference(t, strings.Fields(os.Getenv("ATOLL_IMPORT_ARGUMENTS"))...)
	for _, line := range append(differences(t, printed, files), refusedByPush(files)...) {
		t.Error(line)
	}
}

func toYAML(value any) []byte { return checktest.Must(yaml.Marshal(value)) }

// differences lists how the objects of each site differ from those that the reference has printed.
func differences(t *testing.T, printed []byte, files map[string][]byte) (found []string) {
	var apps []struct {
		Site, Name, Namespace, Error string
		Objects                      []tree
	}
	checktest.NoError(t, json.Unmarshal(printed, &apps))
	outcome := (&render.Renderer{}).RenderEach(t.Context(), withEchoCharts(t, files))
	type placed struct {
		app    string
		object tree
	}
	got := map[string][]placed{} // by site, kind and name
	keyOf := func(site string, o tree) string {
		return fmt.Sprint(site, " ", o["kind"], "/", manifest.Text(o, "metadata", "name"))
	}
	for file := range files {
		site, isSite := strings.CutPrefix(strings.TrimSuffix(file, ".yaml"), "sites/")
		for _, name := range slices.Sorted(maps.Keys(outcome.Apps)) {
			if isSite && site != "sites" {
				for _, o := range slices.DeleteFunc(outcome.Apps[name].At(site), isHook) {
					got[keyOf(site, o)] = append(got[keyOf(site, o)], placed{name, o})
				}
			}
		}
	}
	seen := map[string]bool{} // two old apps may apply one object
	for _, a := range apps {
		if a.Error != "" {
			found = append(found, fmt.Sprintf("fails | %s | | %s %q", a.Name, a.Site, a.Error))
		}
		for _, want := range slices.DeleteFunc(a.Objects, func(o tree) bool { return isHook(o) || steersTool(o) }) {
			key, namespace := keyOf(a.Site, want), cmp.Or(manifest.Text(want, "metadata", "namespace"), a.Namespace, "default")
			i := slices.IndexFunc(got[key], func(p placed) bool {
				return cmp.Or(manifest.Text(p.object, "metadata", "namespace"), namespace) == namespace
			})
			if i < 0 && !seen[key+namespace] {
				found = append(found, fmt.Sprintf("missing | %s | | %s in %s", a.Name, key, namespace))
			} else if i >= 0 {
				old, imported := leaves(want), leaves(got[key][i].object)
				for _, at := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(imported))))) {
					if old[at] != imported[at] {
						found = append(found, fmt.Sprintf("differs | %s | %s | %s %s | %.300s | %.300s", a.Name, got[key][i].app, key, at, old[at], imported[at]))
					}
				}
				got[key], seen[key+namespace] = slices.Delete(got[key], i, i+1), true
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(got)) {
		for _, p := range slices.DeleteFunc(got[key], func(p placed) bool { return steersTool(p.object) }) {
			found = append(found, fmt.Sprintf("surplus | | %s | %s in %s", p.app, key, manifest.Text(p.object, "metadata", "namespace")))
		}
	}
	return found
}

// isHook holds for Helm's hooks, which the tools print in different ways.
func isHook(o tree) bool { return manifest.Annotation(o, "helm.sh/hook") != "" }

var toolKind = regexp.MustCompile(`^(argoproj.io/v1alpha1 App\w+|fleet.cattle.io/.*|helm.cattle.io/.*|fluxcd.controlplane.io/.*)$`)

func steersTool(o tree) bool {
	return toolKind.MatchString(fmt.Sprint(o["apiVersion"], " ", o["kind"])) || manifest.Text(o, "metadata", "labels", "app.kubernetes.io/part-of") == "flux" ||
		manifest.Text(o, "metadata", "labels", "argocd.argoproj.io/secret-type") != "" ||
		(o["kind"] == "ConfigMap" && manifest.Text(o, "metadata", "namespace") == "flux-system")
}

var bookkeeping = regexp.MustCompile(`^\.(sops|metadata\.namespace$|metadata\.(annotations|labels)\.(fleet\.atoll\.dev|objectset\.rio\.cattle\.io|helm\.sh/resource-policy))`)

// leaves returns the JSON of each value by its path, with the values that an echo chart has printed.
func leaves(object tree) map[string]string {
	all := map[string]string{}
	var add func(at string, node any)
	add = func(at string, node any) {
		var inner tree
		if text, ok := node.(string); ok && at == ".data.values" && json.Unmarshal([]byte(text), &inner) == nil {
			node = inner
		}
		switch x := node.(type) {
		case nil:
		case tree:
			for key, value := range x {
				add(at+"."+key, value)
			}
		case []any:
			for i, value := range x {
				add(fmt.Sprint(at, ".", i), value)
			}
		default:
			if !bookkeeping.MatchString(at) {
				all[at] = string(checktest.Must(json.Marshal(x)))
			}
		}
	}
	add("", object)
	return all
}

const echoTemplate = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: echo-{{ .Release.Name }}\n" +
	"data:\n  namespace: {{ .Release.Namespace }}\n  values: {{ toJson .Values | quote }}\n"

var wantedVariable = regexp.MustCompile(`(?m)^# To add under variables: ((?:.*\.)?(\w+))$`)

// withEchoCharts does to a new repository what the reference does to an old one: a chart that prints its values takes the
// place of each remote one, and the value of a variable from a Secret is its own reference.
func withEchoCharts(t *testing.T, files map[string][]byte) fs.FS {
	all := fstest.MapFS{"echo/Chart.yaml": {Data: []byte("apiVersion: v2\nname: echo\nversion: 1.0.0\n")}, "echo/templates/echo.yaml": {Data: []byte(echoTemplate)}}
	for name, data := range files {
		var settings tree
		isApp, _ := path.Match("apps/*/app.yaml", name)
		if isApp || strings.HasPrefix(name, "sites/") {
			checktest.NoError(t, yaml.Unmarshal(data, &settings))
		}
		set := func(in tree, field, key string, value any) {
			inner, _ := in[field].(tree)
			in[field] = tree{key: value}
			maps.Copy(in[field].(tree), inner)
		}
		for _, m := range wantedVariable.FindAllStringSubmatch(string(data), -1) {
			set(settings, "variables", m[1], "${"+m[2]+"}")
		}
		if base, remote := settings["chart"].(tree); remote {
			overlays, _ := settings["overlays"].([]any)
			for _, item := range append(overlays, settings) {
				if chart, has := item.(tree)["chart"].(tree); has {
					set(item.(tree), "values", "echoed", fmt.Sprint(cmp.Or(chart["name"], base["name"]), " ", cmp.Or(chart["version"], base["version"])))
					delete(item.(tree), "chart")
				}
			}
			settings["path"], settings["engine"], settings["substitute"] = "../../echo", "helm", cmp.Or(settings["substitute"], any("variables"))
		}
		if settings != nil {
			data = toYAML(settings)
		}
		all[name] = &fstest.MapFile{Data: data}
	}
	return all
}
