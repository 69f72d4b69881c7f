// Package importer translates the repositories of Flux, Argo CD, Rancher Fleet and K3s into atoll's. Import writes a whole
// repository; Flux and Rancher give one app.yaml, for the messages of a plan. DESIGN.md explains the import.
//
// Each setting is held against the table of package fields, and whatever a translation does not take becomes a task or
// a note. Values that look like secrets are left out.
package importer

import (
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Repository is where a translation looks up the files that its input names.
type Repository struct {
	Files fs.FS
	// IsSecret reports whether a value must not be printed. It is nil if Files has no such value.
	IsSecret func(key, value string) bool

	parsed  map[string][]any  // by text
	sources []Tree            // Flux's, in all files; nil until one is needed
	byName  map[string][]Tree // the ConfigMaps of all files, likewise
}

// app is an app.yaml.
type app struct {
	identity `yaml:",inline"`
	Targets  []target `yaml:"targets,omitempty"`
	content  `yaml:",inline"`
	Overlays []overlay `yaml:"overlays,omitempty"`
}

// identity holds the keys that no overlay can change.
type identity struct {
	Namespace       string              `yaml:"namespace,omitempty"`
	NamespaceLabels Tree                `yaml:"namespaceLabels,omitempty"`
	Release         string              `yaml:"release,omitempty"`
	Engine          repo.Engine         `yaml:"engine,omitempty"`
	Archive         archive             `yaml:"archive,omitempty"`
	DependsOn       []string            `yaml:"dependsOn,omitempty,flow"`
	Guards          guards              `yaml:"guards,omitempty"`
	Strategy        strategy            `yaml:"strategy,omitempty"`
	Allow           allow               `yaml:"allow,omitempty"`
	RunHooks        bool                `yaml:"runHooks,omitempty"`
	APIVersions     []string            `yaml:"apiVersions,omitempty"`
	Substitute      wire.Substitution   `yaml:"substitute,omitempty"`
	Variables       map[string]variable `yaml:"variables,omitempty"`
}

// content holds the keys that an overlay has too.
type content struct {
	Path        string   `yaml:"path,omitempty"`
	Chart       chart    `yaml:"chart,omitempty"`
	ValuesFiles []string `yaml:"valuesFiles,omitempty,flow"`
	Values      Tree     `yaml:"values,omitempty"`
	Patches     []patch  `yaml:"patches,omitempty"`

	layers []string // directories of raw manifests, each of which needs an overlay
}

type (
	archive struct{ URL, Checksum, Path string }
	target  struct{ Sites string }
	guards  struct {
		KeepOnRemoval bool `yaml:"keepOnRemoval"`
	}
	allow struct {
		ClearText []string `yaml:"clearText,flow"`
	}
	strategy struct {
		Deadline string `yaml:"progressDeadline,omitempty"`
	}
	variable struct {
		Type     string
		Default  any  `yaml:",omitempty"`
		Required bool `yaml:",omitempty"`
	}
	chart struct {
		Repository string `yaml:",omitempty"`
		Name       string `yaml:",omitempty"`
		Version    string `yaml:",omitempty"`
	}
	patch struct {
		Target Tree   `yaml:",omitempty,flow"`
		Path   string `yaml:",omitempty"`
		Patch  string `yaml:",omitempty"`
	}
	overlay struct {
		Name, Sites string
		content     `yaml:",inline"`
	}
)

// translation is the work on one app.yaml.
type translation struct {
	*Repository
	dir string // from which the app's paths start
	advice
}

// relative returns a path of the repository as the new app.yaml names it.
func (t *translation) relative(name string) string {
	rel, _ := filepath.Rel(filepath.FromSlash(t.dir), filepath.FromSlash(name)) // both are below one root
	return filepath.ToSlash(rel)
}

func (r *Repository) exists(name ...string) bool {
	_, err := fs.Stat(r.Files, path.Join(name...))
	return err == nil
}

// patchesOf reads the entries of a kustomization's patches, whose paths start at dir.
func patchesOf(entries []any, dir string) (all []patch) {
	for _, entry := range entries {
		p := patch{Target: get[Tree](entry, "target"), Patch: get[string](entry, "patch")}
		if file := get[string](entry, "path"); file != "" {
			p.Path = path.Join(dir, file)
		}
		all = append(all, p)
	}
	return all
}

func toYAML(value any) string {
	if n, isNode := value.(*yaml.Node); isNode {
		unfold(n)
	}
	var out strings.Builder
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	if e.Encode(value) != nil || e.Close() != nil || out.String() == "{}\n" { // plain data always encodes
		return ""
	}
	return out.String()
}

// text writes the app, below its tasks and notes as comments.
func (t *translation) text(a app) string {
	var comments strings.Builder
	for _, task := range t.tasks {
		comments.WriteString("# TODO: " + task.What + ": " + task.Try + "\n")
	}
	return comments.String() + noteComments(t.notes) + toYAML(a)
}
