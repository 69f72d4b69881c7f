package importer

import (
	"bytes"
	"cmp"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/marks"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
)

// copiedRoot is the directory of the new repository that has the old files in their old layout.
const copiedRoot = "manifests"

// output is the new repository.
type output struct {
	*importer
	files map[string][]byte
	apps  []*newApp
	sites []string
	// final is set once the markers have done their work. Until then a generator's hash depends on them.
	final  bool
	labels map[string]labels.Set // by site
	// variables are the values for the site files, by site, variable and app.
	variables map[string]map[string]map[string]any
}

func (o *output) fileSystem() fs.FS {
	files := layerfs.New(nil)
	for name, data := range o.files {
		files.Add(name, data)
	}
	return files
}

func (im *importer) write(units []*unit, final bool) *output {
	o := &output{importer: im, final: final, labels: map[string]labels.Set{}, files: map[string][]byte{}, apps: assemble(units), variables: map[string]map[string]map[string]any{}}
	o.sites = slices.Collect(maps.Keys(im.clusters))
	general := advice{tasks: slices.Concat(im.tasks, openTasks(units))}
	for _, u := range units {
		general.include(u.shared)
		if u.site != "" && (u.app != nil || len(u.tasks) > 0) {
			o.sites = append(o.sites, u.site)
		}
		if u.app == nil && len(u.tasks) == 0 {
			im.notes = appendNew(im.notes, slices.DeleteFunc(slices.Clone(u.notes), func(note string) bool { return !strings.Contains(note, "left out") })...)
		}
	}
	slices.Sort(o.sites)
	o.sites = slices.Compact(o.sites)
	for _, site := range o.sites {
		o.labels[site] = o.siteLabels(site)
	}
	copies := o.newCopies(units)
	for _, a := range o.apps {
		for _, u := range a.units {
			a.include(u.advice)
		}
		if a.written {
			o.writeApp(a, copies)
		} else {
			general.tasks, a.notes = appendNew(general.tasks, a.tasks...), nil
		}
	}
	o.writeSites()
	versions := schema.Versions()
	o.files[repo.FleetFile] = []byte("# yaml-language-server: $schema=.atoll/fleet.schema.json\nfleet: 1\n" +
		"kubernetes: \"" + versions[len(versions)-1] + "\" # the oldest version that any site runs; Helm charts are rendered for it\n" + tasksText(general.tasks))
	for name, data := range o.files {
		if openValue.Match(data) {
			data = []byte(im.restored(string(data)))
		}
		if o.files[name] = data; final {
			o.files[name] = withoutMarkers(data)
		}
	}
	return o
}

// isOpen holds for the plan's findings about the variables that one task of fleet.yaml asks for.
func (o *output) isOpen(f repo.Finding) bool {
	return f.Key == "variables" && strings.HasPrefix(f.File, repo.SitesFolder+"/") && strings.Contains(f.Text, " has no value for ")
}

func tasksText(tasks []task) string {
	if len(tasks) == 0 {
		return ""
	}
	return "# A push is refused until these are done and deleted.\n" + toYAML(struct{ Todo []task }{tasks})
}

func (o *output) writeApp(a *newApp, copies *copies) {
	contents, values := make([]app, len(a.units)), make([]map[string]siteValue, len(a.units))
	wrappers := map[string]string{} // the first site of each
	for _, u := range slices.Backward(a.units) {
		wrappers[wrapperOf(u, "../..")] = u.site
	}
	for i, u := range a.units {
		contents[i], values[i] = o.place(a, u, copies, wrappers), maps.Clone(u.values)
		if contents[i].Patches = slices.Concat(contents[i].Patches, u.removals); len(u.annotations) > 0 {
			contents[i].Patches = append(contents[i].Patches, metadataPatch(Tree{"annotations": u.annotations}))
		}
	}
	all := contents[0]
	if a.units[0].site != "" {
		valuesToVariables(contents, values)
		t := &translation{Repository: o.old}
		all = t.combine(o.choices(a, contents))
		a.include(t.advice)
	}
	all.Variables = o.declare(a, values)
	for _, on := range a.dependsOn {
		all.DependsOn = append(all.DependsOn, on.name)
	}
	slices.Sort(all.DependsOn)
	all.RunHooks = all.RunHooks && o.mayHaveHooks(a)
	all.Substitute = o.substitutionOf(a, all)
	if all.Path == "." {
		all.Path = ""
	}
	if all.Engine != repo.Helm { // the files show the others, but a chart may have a kustomization beside it
		all.Engine = ""
	}
	text := withSiteName(toYAML(all))
	a.tasks = appendNew(a.tasks, o.input.tasksIn([]byte(text))...)
	if strings.Contains(text, ciphertext) {
		old := advice{at: a.units[0].at}
		old.todo(SecretValue, "the values that begin with ENC[ are encrypted to the cluster's key, and only the old file can be decrypted")
		a.include(old)
	}
	header := "# yaml-language-server: $schema=../../.atoll/app.schema.json\n# Imported from " + repo.Printable(a.units[0].at) + "\n"
	o.files[path.Join(a.dir(), repo.AppFile)] = []byte(header + noteComments(a.notes) + text + tasksText(a.tasks))
}

// place writes a unit's files, and returns its app with the paths from the app's directory.
func (o *output) place(a *newApp, u *unit, copies *copies, wrappers map[string]string) app {
	written := func(name string, data []byte) {
		a.tasks = appendNew(a.tasks, o.input.tasksIn(data)...)
		if bytes.Contains(data, []byte(ciphertext)) {
			old := advice{at: u.at}
			old.todo(Encrypted, "%s is encrypted to the cluster's key", name)
			a.tasks = appendNew(a.tasks, old.tasks...)
		}
		o.files[name] = data
	}
	for _, name := range slices.Sorted(maps.Keys(u.own)) {
		if data := withoutToolObjects(u.own[name]); data != nil {
			written(path.Join(a.dir(), name), data)
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(u.files))) {
		data := copies.of(name, u.app.Engine == repo.Helm)
		switch {
		case u.flattened: // a generator may have encoded a marker
			a.tasks = appendNew(a.tasks, o.input.tasksIn(data)...)
		case u.own == nil && data != nil && !a.files[path.Join(copiedRoot, name)]:
			written(path.Join(copiedRoot, name), data)
			a.files[path.Join(copiedRoot, name)] = true
		}
	}
	moved := *u.app
	if u.own != nil {
		return moved
	}
	moved.content, moved.Overlays = relocated(moved.content), slices.Clone(moved.Overlays)
	for i := range moved.Overlays {
		moved.Overlays[i].content = relocated(moved.Overlays[i].content)
	}
	if wrapper := wrapperOf(u, "../.."); wrapper != "" {
		moved.Path = "."
		if len(wrappers) > 1 {
			moved.Path, wrapper = wrappers[wrapper], wrapperOf(u, "../../..")
		}
		written(path.Join(a.dir(), moved.Path, "kustomization.yaml"), []byte(wrapper))
	}
	return moved
}

func relocated(c content) content {
	move := func(name string) string {
		if name == "" || name == copiedFiles {
			return name
		}
		return path.Join("../..", copiedRoot, name)
	}
	c.Path, c.ValuesFiles, c.Patches = move(c.Path), slices.Clone(c.ValuesFiles), slices.Clone(c.Patches)
	for i := range c.ValuesFiles {
		c.ValuesFiles[i] = move(c.ValuesFiles[i])
	}
	for i := range c.Patches {
		c.Patches[i].Path = move(c.Patches[i].Path)
	}
	return c
}

// wrapperOf returns a kustomization that makes the old tool's changes to the unit's own, or "" if there are none. up
// leads from that kustomization to the root.
func wrapperOf(u *unit, up string) string {
	k := merge(u.wrapper)
	if patches := slices.DeleteFunc(slices.Clone(take[[]any](k, "patches")), func(p any) bool { return patchesTool(toYAML(p)) }); len(patches) > 0 {
		k["patches"] = patches
	}
	if len(k) == 0 {
		return ""
	}
	dir := path.Join(up, copiedRoot, u.app.Path)
	if components := takeTexts(k, "components"); len(components) > 0 {
		for i := range components {
			components[i] = path.Join(dir, components[i])
		}
		k["components"] = components
	}
	k["resources"] = []string{dir}
	return toYAML(k)
}

// declare returns an app's variables, and notes the values that go into site files.
func (o *output) declare(a *newApp, values []map[string]siteValue) map[string]variable {
	declared := map[string]variable{}
	for name := range values[0] {
		var texts []string
		ofSite := false
		for _, at := range values {
			texts, ofSite = append(texts, at[name].text), ofSite || at[name].ofSite
		}
		kind := typeOfAll(texts...)
		if !ofSite && len(slices.Compact(slices.Clone(texts))) == 1 {
			declared[name] = variable{Type: kind, Default: typed(kind, texts[0])}
			continue
		}
		declared[name] = variable{Type: kind, Required: true}
		for i, u := range a.units {
			if o.variables[u.site] == nil {
				o.variables[u.site] = map[string]map[string]any{}
			}
			if o.variables[u.site][name] == nil {
				o.variables[u.site][name] = map[string]any{}
			}
			if o.variables[u.site][name][a.name] = typed(kind, texts[i]); o.final && values[i][name].openIn != "" {
				o.variables[u.site][name][a.name] = nil
			}
		}
	}
	return declared
}

// mayHaveHooks looks at the app's files. A chart needs runHooks only for those of Argo CD.
func (o *output) mayHaveHooks(a *newApp) bool {
	if slices.ContainsFunc(a.units, func(u *unit) bool {
		return slices.ContainsFunc(u.expected, func(e Object) bool { return marks.HookOf(e.Data) != nil })
	}) {
		return true
	}
	u := a.units[0]
	isChart := u.app.Engine == repo.Helm || u.app.Chart.Name != ""
	return o.mentions(a, "argocd.argoproj.io/hook") || (!isChart && o.mentions(a, wire.HookAnnotation))
}

func (o *output) mentions(a *newApp, text string) bool {
	for _, u := range a.units {
		for _, data := range u.own {
			if bytes.Contains(data, []byte(text)) {
				return true
			}
		}
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(a.files)), func(name string) bool { return bytes.Contains(o.files[name], []byte(text)) })
}

// substitutionOf keeps atoll from replacing text that the old tool has left alone.
func (o *output) substitutionOf(a *newApp, all app) wire.Substitution {
	u, own := a.units[0], toYAML(all.content)+toYAML(all.Overlays)
	hasText := o.mentions(a, "${") || strings.Contains(own, "${") || slices.ContainsFunc(u.expected, func(e Object) bool { return strings.Contains(toYAML(e.Data), "${") })
	needsVariables := len(all.Variables) > 0 || clusterName.MatchString(own) || slices.ContainsFunc(a.tasks, func(t task) bool {
		return slices.Contains([]Remedy{Variables, SecretVariables, Template, ManySites}, Remedy(t.Try))
	})
	switch {
	case u.substitution != nil && !u.flattened, !hasText, needsVariables && all.Chart.Name != "":
		return wire.SubstituteAuto
	case needsVariables:
		return wire.SubstituteVariables
	}
	return wire.SubstituteOff
}

func (o *output) writeSites() {
	if len(o.sites) == 0 {
		o.files["sites/sites.yaml"] = []byte("# One document for each site, with the labels that its cluster had:\n# site: store-0001\n# labels: {env: production}\n")
		o.notes = appendNew(o.notes, "the repository names no cluster: declare the sites in sites/sites.yaml, or import again with `--clusters FILE`")
	}
	for _, site := range o.sites {
		variables, missing := map[string]any{}, ""
		for name, byApp := range o.variables[site] {
			first := byApp[slices.Min(slices.Collect(maps.Keys(byApp)))]
			shared := !o.hasDefault(name)
			for _, value := range byApp {
				shared = shared && value == first
			}
			for app, value := range byApp {
				variables[cmp.Or(pick(shared, name), app+"."+name)] = value
			}
		}
		for _, name := range slices.Sorted(maps.Keys(variables)) {
			if variables[name] == nil {
				missing += "# To add under variables: " + name + "\n"
				delete(variables, name)
			}
		}
		o.files[path.Join(repo.SitesFolder, site+".yaml")] = []byte("# yaml-language-server: $schema=../.atoll/site.schema.json\n" + toYAML(struct {
			Site      string
			Labels    map[string]string
			Variables map[string]any `yaml:",omitempty"`
		}{site, o.labels[site], variables}) + missing)
	}
}

// hasDefault reports whether some app has a value of its own for a variable, which a site's value would override.
func (o *output) hasDefault(name string) bool {
	return slices.ContainsFunc(o.apps, func(a *newApp) bool {
		_, uses := a.units[0].values[name]
		_, ofSite := o.variables[a.units[0].site][name][a.name]
		return uses && a.written && !ofSite
	})
}

func pick(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}
