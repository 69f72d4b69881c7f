package kustomization

import (
	"io/fs"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/kustomize/api/resource"
	"sigs.k8s.io/kustomize/api/types"
)

func addresses() map[string]string {
	return map[string]string{
		"https://example.com/a/b//deploy/base?ref=v1&timeout=90": "https://example.com/a/b v1 deploy/base",
		"https://example.com/group/sub/b.git/deploy?version=v1":  "https://example.com/group/sub/b.git v1 deploy",
		"https://example.com:8443/a/b/deploy/":                   "https://example.com:8443/a/b HEAD deploy",
		"https://example.com/org/project/_git/b/deploy":          "https://example.com/org/project/_git/b HEAD deploy",
		"git::https://example.com/a/b?ref=release/1":             "https://example.com/a/b release/1 .",
		"GitHub.com/a/b/deploy?ref=v1":                           "https://github.com/a/b v1 deploy",
		"github.com:a/b":                                         "https://github.com/a/b HEAD .",
		"git@example.com:a/b.git//deploy":                        "git@example.com:a/b.git HEAD deploy",
		"git@github.com/a/b/deploy":                              "git@github.com:a/b HEAD deploy",
		"ssh://git@example.com:2222/a/b//deploy":                 "ssh://git@example.com:2222/a/b HEAD deploy",
		"https://example.com/a/b//../c":                          "",
		"https://example.com/install.yaml":                       "",
		"file:///srv/repository":                                 "",
		"icon@2x.yaml":                                           "",
	}
}

func TestParseGit(t *testing.T) {
	for text, want := range addresses() {
		got := ""
		if a, err := parseGit(text); err == nil {
			got = a.Repository + " " + a.Ref + " " + a.Dir
		}
		if got != want || !mayBeGit(text) {
			t.Errorf("%s: got %q, want %q; may be Git: %v", text, got, want, mayBeGit(text))
		}
	}
}

// FuzzAddress holds mayBeGit against kustomize's own parser, which Origin.Append exposes.
func FuzzAddress(f *testing.F) {
	for text := range addresses() {
		f.Add(text)
	}
	f.Add("../base")
	f.Add("gİthub.com/a/b")
	f.Fuzz(func(t *testing.T, text string) {
		if (&resource.Origin{}).Append(text).Repo != "" && !mayBeGit(text) {
			t.Errorf("kustomize would clone %q", text)
		}
		if a, err := parseGit(text); err == nil && !fs.ValidPath(a.Dir) {
			t.Errorf("%q names the directory %q", text, a.Dir)
		}
	})
}

func TestEveryFieldIsKnown(t *testing.T) {
	known := strings.Fields(`TypeMeta MetaData OpenAPI NamePrefix NameSuffix Namespace CommonLabels Labels CommonAnnotations
		PatchesStrategicMerge PatchesJson6902 Patches Images ImageTags Replacements Replicas Vars SortOptions Resources Components
		Crds Bases ConfigMapGenerator SecretGenerator HelmGlobals HelmCharts HelmChartInflationGenerator GeneratorOptions
		Configurations Generators Transformers Validators BuildMetadata`)
	for field := range reflect.TypeFor[types.Kustomization]().Fields() {
		if !slices.Contains(known, field.Name) {
			t.Errorf("kustomize has a new field %s: if it names files, prepare it in fileFields; then list it here", field.Name)
		}
	}
}
