package importer

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// Options describe the old repository.
type Options struct {
	Files fs.FS
	// Remotes are the repository's own URLs, and Branch is the one that Files has. Both may be empty.
	Remotes []string
	Branch  string
	// Paths are where the old tool starts. Without any, the import looks for them.
	Paths []Path
	// Sources has the files of other repositories and artifacts, by URL or by URL#REVISION.
	Sources map[string]fs.FS
	// Clusters has Argo CD's cluster Secrets or Rancher Fleet's Clusters, ClusterGroups and GitRepos, as YAML.
	Clusters []byte
	// Progress, if set, hears of each step.
	Progress func(step string)
}

// Path is a directory that a cluster syncs. Site may be empty.
type Path struct{ Site, Dir string }

// Object is a Kubernetes object with the file that it comes from.
type Object struct {
	Data Tree
	File string
}

// Tools are the parts of the renderer that an import needs.
type Tools struct {
	// Kustomize builds as Flux does, which lets a kustomization read files outside its directory.
	Kustomize func(files fs.FS, dir string) ([]Object, error)
	Helm      func(files fs.FS, dir, release, namespace string, values []Tree) ([]Object, error)
	Git       func(url, ref string) (files fs.FS, commit string, err error)
	Download  func(url string) ([]byte, error)
	// Check locks and plans a fleet repository.
	Check func(files fs.FS) Outcome
	// IsSecret judges a value by its key, and IsSecretEnv by the name of its environment variable.
	IsSecret, IsSecretEnv func(key, value string) bool
	// Tokens returns the start and end of each key and token that is a secret wherever it stands.
	Tokens func(text []byte) [][]int
}

// Outcome is what Tools.Check has found.
type Outcome struct {
	Lock     []byte // nil if nothing is pinned
	Findings repo.Findings
	Apps     map[string]Rendered // those that could be rendered
}

// Rendered is one app in an Outcome.
type Rendered struct {
	Objects []Tree                   // of all variants, with hooks
	At      func(site string) []Tree // with the site's values
	Unknown []string                 // the custom kinds that no app defines, as group/version/Kind
	// References names the objects whose environment seems to hold secrets, but only refers to some.
	References []string
	// ChartCRDs names the CustomResourceDefinitions that come from a chart's directory crds.
	ChartCRDs []string
	Notes     []string // how sites treat the objects differently
}

// Result is the new repository, and what is left to do in it.
type Result struct {
	Files map[string][]byte `json:"-"`
	Sites []string          `json:"sites"`
	Apps  []App             `json:"apps"`
	// Left is what `atoll fleet plan` finds in the new repository.
	Left  repo.Findings `json:"left"`
	Notes []Note        `json:"notes"`
}

// App is one app of the old repository.
type App struct {
	Name string `json:"name"`
	From string `json:"from"` // the old file and line
	// Written is false for an app of which only the tasks in fleet.yaml tell.
	Written bool `json:"written"`
	Left    int  `json:"left"` // the entries of Result.Left that are about the app
}

// Note is a difference in behaviour, and the apps that it concerns.
type Note struct {
	Text string   `json:"text"`
	Apps []string `json:"apps,omitempty"`
}

// importer is the state of one import.
type importer struct {
	Options
	Tools
	input    *input
	found    *survey
	clusters map[string]*cluster
	advice   // about the repository as a whole

	old      *Repository // of input
	gitRepos []Object
	open     openVariables
	// bySite finds a cluster by its name or its server.
	bySite    map[string]string
	nameLabel string // holds a site's own name

	ownURLs     []string
	ownRevision string            // once it is known
	revisions   map[string]string // that each of Sources stands for
	mounted     map[string]string // directories of other sources, by URL and revision
	generated   map[string][]byte // the kustomizations that Flux would generate
	builds      map[string]build  // by directory and changes
	valid       map[string]bool   // the manifests whose syntax was checked
	bundleFiles map[string]bool   // the options of the bundles that were read
	folded      map[string]bool   // whether kustomize changes a folded text of each file that it has read
	plugins     map[string]bool   // whether each only runs kustomize; nil until one is needed
}

func (im *importer) progress(format string, args ...any) {
	if im.Progress != nil {
		im.Progress(fmt.Sprintf(format, args...))
	}
}

// Import translates a repository. It reads o.Files, and writes nothing.
func Import(o Options, tools Tools) (*Result, error) {
	im := &importer{
		Options: o, Tools: tools, input: newInput(o.Files, tools), clusters: map[string]*cluster{},
		mounted: map[string]string{}, generated: map[string][]byte{}, builds: map[string]build{}, bundleFiles: map[string]bool{},
		valid: map[string]bool{}, folded: map[string]bool{}, bySite: map[string]string{}, revisions: map[string]string{}, ownURLs: o.Remotes, ownRevision: o.Branch,
	}
	im.old = &Repository{Files: im.input}
	im.progress("looking at all files")
	var err error
	if im.found, err = newSurvey(o.Files); err != nil {
		return nil, err
	}
	if err := im.readClusters(); err != nil {
		return nil, err
	}
	units, err := im.readAll()
	if err != nil {
		return nil, err
	}
	if len(units) == 0 && len(im.tasks) == 0 {
		const none = "the directory has no app of Flux, Argo CD, Rancher Fleet or K3s"
		if len(im.found.unreadable) > 0 {
			f := im.found.unreadable[0]
			return nil, remedy.Wrap(fmt.Errorf("%s; %s:%d cannot be read: %s", none, f.File, f.Line, f.Text), "correct that file in a copy, and import again")
		}
		return nil, remedy.Wrap(errors.New(none),
			"name the root of the old repository; for a directory of manifests or a chart, add `--path DIR`")
	}
	im.noteUnused(units)
	im.noteFolded()
	return im.finish(units), nil
}

// finish writes the repository, and corrects it by what the plan says. See DESIGN.md.
func (im *importer) finish(units []*unit) *Result {
	for _, u := range units {
		im.declareOpen(u)
	}
	var out *output
	var outcome Outcome
	check := func(step string, final bool) {
		im.progress("%s", step)
		out = im.write(units, final)
		outcome = im.Check(out.fileSystem())
	}
	check("comparing the new apps with the old", false)
	if im.correctDiffering(out.apps, outcome) {
		check("comparing the corrected apps", false)
		im.correctDiffering(out.apps, outcome)
	}
	completeApps(out.apps, outcome)
	removeRepeats(out.apps, outcome)
	removeUnknownKeys(out.apps, outcome.Findings)
	check("planning the new repository", true)
	outcome.Findings = slices.DeleteFunc(outcome.Findings, out.isOpen)
	if outcome.Lock != nil {
		out.files["fleet.lock"] = outcome.Lock
	}
	result := &Result{Files: out.files, Sites: out.sites, Left: outcome.Findings}
	notes := map[string][]string{}
	for _, a := range out.apps {
		result.Apps = append(result.Apps, App{Name: a.name, From: a.units[0].at, Written: a.written, Left: a.count(outcome.Findings)})
		for _, text := range a.notes {
			notes[text] = append(notes[text], a.name)
		}
	}
	for _, text := range im.notes {
		result.Notes = append(result.Notes, Note{Text: im.restored(text)})
	}
	for _, text := range slices.Sorted(maps.Keys(notes)) {
		result.Notes = append(result.Notes, Note{im.restored(text), notes[text]})
	}
	return result
}
