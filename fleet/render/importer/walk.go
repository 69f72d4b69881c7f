package importer

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

// unit is one app of the old tool at one cluster. The units that share a key become one app.
type unit struct {
	translation // its paths start at the root of the input
	name        string
	key         string
	site        string   // "" for a bundle of Rancher Fleet, which has its own targets
	selectors   []string // by which the old tool has chosen the site, and then its settings
	targets     []target // of a bundle, for the charts that it leads to
	app         *app     // nil if there is nothing to write

	files          []string          // that the old tool reads
	own            map[string][]byte // if set, the app has these files in its directory, and needs no others
	commonMetadata Tree              // that Flux adds last
	wrapper        Tree              // what the old tool adds to the kustomization of app.Path

	// expected are the objects that the old tool applies, if the import has computed them.
	expected     []Object
	flattened    bool
	substitution *substitution
	values       map[string]siteValue // of the app's variables at this site

	shared      advice            // tasks that are the same for many apps, and so go to fleet.yaml
	annotations map[string]string // of atoll, for all objects
	guessed     bool              // the unit is a directory at which Argo CD was taken to start
	removals    []patch           // delete the objects that another app has too, and unknown keys
	ofFlux      bool              // the unit is a Kustomization
	skipsCRDs   bool              // the old tool leaves out the directory crds of the chart

	parent    *unit
	dependsOn []string // keys
	needs     []*unit  // what the plan has shown that the app needs besides
}

// siteValue is the value of a variable. ofSite is set if the value describes the cluster, and not the app.
type siteValue struct {
	text   string
	ofSite bool
	openIn string // the Secret or ConfigMap that has the value, if text only stands in for it
}

// pending is an object of the old tool that has not been translated yet.
type pending struct {
	Object
	written Tree // before its variables were filled in
	parent  *unit
	// These are set for an Application that an ApplicationSet has generated.
	generated bool
	selector  string
	preserved bool // its objects outlive it
}

// maxUnits ends a repository whose apps generate apps without end.
const maxUnits = 200_000

// walk follows the old tool from its directories to all apps of one installation.
type walk struct {
	*importer
	home    string                     // the site at which the tool runs
	objects []Object                   // of its own that the tool applies
	applied map[string][]Tree          // all objects by kind and name, for references to sources and ConfigMaps
	waves   map[*unit]map[int][]string // the keys of the Applications that a unit holds
	queue   []pending
	seen    map[string]Object // by key
	units   []*unit
	used    map[string]bool // the ConfigMaps that the tool reads, by name
}

func (im *importer) newWalk(home string) *walk {
	return &walk{importer: im, home: home, applied: map[string][]Tree{}, waves: map[*unit]map[int][]string{}, seen: map[string]Object{}, used: map[string]bool{}}
}

func (w *walk) exists(name ...string) bool { return w.old.exists(name...) }

func (w *walk) read(name string) []Tree { return w.old.read(name) }

func keyOf(kind, namespace, name string) string { return kind + "/" + namespace + "/" + name }

func (w *walk) newUnit(parent *unit, o Object, kind, name string) *unit {
	u := &unit{name: name, site: w.homeSite(w.home), app: &app{}, parent: parent, values: map[string]siteValue{}}
	u.translation = translation{Repository: w.old, dir: "."}
	u.key, u.at = keyOf(kind, get[string](o.Data, "metadata.namespace"), name), w.input.placeOf(o)
	if parent != nil {
		u.site, u.targets, u.app.Targets = parent.site, parent.targets, parent.targets
	}
	w.units = append(w.units, u)
	return u
}

// take gives a unit the ordinary objects of its build, and queues those of the old tool.
func (w *walk) take(u *unit, objects []Object) {
	for _, o := range objects {
		written := o.Data
		o.Data = u.substitution.apply(u, o)
		o.Data = u.withCommonMetadata(o.Data)
		w.apply(o)
		switch kind := kindOf(o.Data); {
		case kind == "":
			u.expected = append(u.expected, o)
			u.substitution.declare(u, written)
			u.reviewMarks(o.Data)
		case isApp(o.Data):
			w.queue = append(w.queue, pending{Object: o, written: written, parent: u})
			w.addToWave(u, o.Data)
		default:
			w.leaveOut(u, o, kind)
		}
	}
	if slices.ContainsFunc(u.expected, func(o Object) bool { return nameOf(o.Data) == "applications.argoproj.io" }) {
		u.note("the objects that install Argo CD are left out")
		u.expected = nil
	}
	if len(u.expected) == 0 {
		u.app = nil
	}
}

// leaveOut reports an object of the old tool that is neither an app nor read by one.
func (w *walk) leaveOut(u *unit, o Object, kind string) {
	_, short, _ := strings.Cut(kind, " ")
	switch short {
	case "GitRepository", "HelmRepository", "OCIRepository", "HelmChart", "Bucket", "ArtifactGenerator", "FluxInstance", "component", "Secret",
		"Cluster", "ClusterGroup":
	case "GitRepo":
		if !slices.ContainsFunc(w.gitRepos, func(known Object) bool { return nameOf(known.Data) == nameOf(o.Data) }) {
			u.todo(GiveGitRepos, "GitRepo %s is not read", nameOf(o.Data))
		}
	case "AppProject":
		u.note("AppProjects are left out: teams bound what apps may do, and windows when they change")
	case "Alert", "Provider", "Receiver":
		u.note("Flux's notifications are left out: the hub has alerts, commit statuses and webhooks of its own")
	case "ImagePolicy", "ImageRepository", "ImageUpdateAutomation":
		u.note("Flux's image automation is left out: %s", fields.Renovate)
	default:
		lost := advice{at: w.input.placeOf(o)}
		lost.todo(Unsupported, "%s %s is not read", short, nameOf(o.Data))
		u.include(lost)
	}
}

// finish translates the queue. Charts come last, because any Kustomization may bring their sources and values.
func (w *walk) finish() []*unit {
	for len(w.queue) > 0 && len(w.units) < maxUnits {
		i := 0
		if strings.HasPrefix(kindOf(w.queue[0].Data), "flux ") {
			if i = slices.IndexFunc(w.queue, func(p pending) bool { return kindOf(p.Data) == fluxKustomization && w.hasInputs(p) }); i < 0 {
				i = max(0, slices.IndexFunc(w.queue, func(p pending) bool { return kindOf(p.Data) != fluxRelease }))
			}
		}
		p := w.queue[i]
		copy(w.queue[1:], w.queue[:i])
		w.queue = w.queue[1:]
		if w.isNew(p) {
			w.translate(p)
		}
	}
	if len(w.queue) > 0 {
		w.units[0].todo(GivePath, "the repository has more than %d apps at its clusters", maxUnits)
	}
	for _, u := range w.units {
		if len(u.expected) > 0 && !slices.ContainsFunc(u.expected, func(o Object) bool { return !w.onlySteers(o.Data) }) {
			u.app = nil
			if slices.ContainsFunc(u.expected, func(o Object) bool { return o.Data["kind"] == "ConfigMap" }) {
				u.note("ConfigMaps that give Flux values or variables are left out where no other object is beside them")
			}
		}
	}
	return w.units
}

// onlySteers reports whether an object exists for Flux alone.
func (w *walk) onlySteers(object Tree) bool {
	return (object["kind"] == "ConfigMap" && w.used[nameOf(object)]) || (object["kind"] == "Namespace" && nameOf(object) == "flux-system")
}

// isNew ends cycles, such as that of an app of apps which lists itself.
func (w *walk) isNew(p pending) bool {
	key := keyOf(kindOf(p.Data), get[string](p.Data, "metadata.namespace"), nameOf(p.Data))
	first, seen := w.seen[key]
	if !seen {
		w.seen[key] = p.Object
	} else if kindOf(p.Data) != k3sChartConfig && first.File != p.File && !reflect.DeepEqual(first.Data["spec"], p.Data["spec"]) {
		twice := advice{at: w.input.placeOf(p.Object)}
		twice.todo(GivePath, "%s %s is left out, because %s has it too", p.Data["kind"], nameOf(p.Data), first.File)
		p.parent.include(twice)
	}
	return !seen
}

func (w *walk) translate(p pending) {
	if first := len(w.units); kindOf(p.Data) != k3sChartConfig {
		defer func() { w.units[first].reviewMarks(p.Data) }()
	}
	switch kindOf(p.Data) {
	case fluxKustomization:
		w.fluxKustomization(w.newUnit(p.parent, p.Object, fluxKustomization, nameOf(p.Data)), p.Data)
	case fluxRelease:
		w.fluxRelease(p)
	case argoApplication:
		w.application(p)
	case argoSet:
		w.applicationSet(p)
	case k3sChart:
		w.k3sChart(p)
	case k3sChartConfig:
		w.k3sChartConfig(p)
	}
}

func (w *walk) apply(o Object) {
	key := keyOf(get[string](o.Data, "kind"), "", nameOf(o.Data))
	if w.applied[key] = append(w.applied[key], o.Data); kindOf(o.Data) != "" {
		w.objects = append(w.objects, o)
	}
}

// lookUp returns an object that the tool applies, or nil.
func (w *walk) lookUp(kind, namespace, name string) Tree {
	return find(w.applied[keyOf(kind, "", name)], kind, namespace, name)
}

// manifests reads the plain manifests of a directory into the app's own files. accept gets paths from dir.
func (w *walk) manifests(u *unit, dir string, accept func(name string) bool) (objects []Object) {
	u.app.Engine, u.own = repo.Raw, map[string][]byte{}
	for _, file := range w.old.allYAMLFiles(dir, true) {
		name := strings.TrimPrefix(file, dir+"/")
		if !accept(name) {
			continue
		}
		data, err := repo.ReadFile(w.input, file)
		data = withLastLineEnd(data)
		found := objectsOf(w.old.parse(data))
		if !w.valid[file] && err == nil {
			if _, bad := repo.ParseYAML(file, data); len(bad) > 0 {
				err = fmt.Errorf("line %d: %s", bad[0].Line, bad[0].Text)
			}
		}
		if err != nil {
			u.todo(Correct, "%s: %v", file, err)
			continue
		}
		w.valid[file] = true
		if len(found) == 0 || isKustomizationFile(name) {
			continue // Argo CD passes over such files too
		}
		u.files, u.own[ownName(name)] = append(u.files, file), data
		for _, object := range found {
			objects = append(objects, Object{object, file})
		}
	}
	return objects
}

// withLastLineEnd completes the last line, as Kubernetes' reader does. That matters if the file ends in a block of text.
func withLastLineEnd(data []byte) []byte {
	if text := textfile.Decode(data); len(text) > 0 && text[len(text)-1] != '\n' {
		return append(slices.Clip(text), '\n')
	}
	return data
}

func isHidden(name string) bool { return strings.Contains("/"+name, "/.") }

// ownName keeps a manifest from the names that mean something else in an app's directory.
func ownName(name string) string {
	name = strings.TrimPrefix(strings.ReplaceAll("/"+name, "/.", "/_"), "/")
	if stem, _, _ := strings.Cut(strings.ToLower(path.Base(name)), "."); stem == "app" || stem == "fleet" {
		return path.Join(path.Dir(name), "objects-"+path.Base(name))
	}
	return name
}

// localChart makes a chart of the input the unit's app. A chart of Applications is rendered instead.
func (w *walk) localChart(u *unit, dir string) {
	u.app.Engine, u.app.Path = repo.Helm, dir
	if !w.exists(dir, "Chart.yaml") {
		u.todo(Correct, "there is no chart in %s", dir)
		u.app = nil
		return
	}
	w.addChartFiles(u, dir)
	if !slices.Contains(w.found.appCharts, dir) {
		wrapped := get[[]any](merge(w.read(path.Join(dir, "Chart.yaml"))...), "dependencies")
		if len(wrapped) == 1 && isToolChart(chart{Repository: get[string](wrapped[0], "repository"), Name: nameOfRef(wrapped[0])}) {
			leaveOutTool(u, nameOfRef(wrapped[0]), dir)
		}
		return
	}
	var values []Tree
	for _, file := range u.app.ValuesFiles {
		values = append(values, w.read(file)...)
	}
	objects, err := w.Helm(w.input, dir, u.app.Release, cmp.Or(u.app.Namespace, "default"), append(values, u.app.Values))
	if err != nil {
		u.todo(Correct, "the chart %s, which holds Applications, cannot be rendered: %v", dir, err)
		u.app = nil
	} else if slices.ContainsFunc(objects, func(o Object) bool { return isApp(o.Data) }) {
		w.take(u, objects)
		u.flatten("the chart also holds Applications")
	}
}

func (w *walk) addChartFiles(u *unit, dir string) {
	if slices.Contains(u.files, path.Join(dir, "Chart.yaml")) {
		return
	}
	_ = fs.WalkDir(w.input, dir, func(name string, e fs.DirEntry, err error) error { // the plan reports what a chart lacks
		switch {
		case err != nil:
		case e.IsDir() && name != dir && (strings.HasPrefix(e.Name(), ".") || w.isBundle(name)):
			return fs.SkipDir
		case !e.IsDir() && !w.bundleFiles[name] && (!strings.HasPrefix(e.Name(), ".") || e.Name() == ".helmignore"):
			u.files = append(u.files, name)
		}
		return err
	})
	for _, file := range []string{"Chart.yaml", "requirements.yaml"} {
		for _, d := range get[[]any](merge(w.read(path.Join(dir, file))...), "dependencies") {
			if local, isLocal := strings.CutPrefix(get[string](d, "repository"), "file://"); isLocal {
				w.addChartFiles(u, path.Join(dir, local))
			}
		}
	}
}

// installsTool leaves out a chart that would make each site run the old tool, and pull from Git outside the rollouts.
func installsTool(u *unit) bool {
	if u.app == nil || !isToolChart(u.app.Chart) {
		return false
	}
	leaveOutTool(u, u.app.Chart.Name, u.app.Chart.Name)
	return true
}

func isToolChart(c chart) bool {
	charts := []string{"flux2", "flux2-sync", "flux-operator", "flux-instance", "argo-cd", "argocd-apps", "fleet", "fleet-crd", "fleet-agent"}
	return slices.Contains(charts, c.Name) && (!strings.HasPrefix(c.Name, "fleet") || strings.Contains(c.Repository, "rancher"))
}

// leaveOutTool takes the name of the tool's chart, and that of the app's own, which may only wrap it.
func leaveOutTool(u *unit, name, shown string) {
	if name == "argocd-apps" {
		u.todo(Unsupported, "the chart argocd-apps generates Applications")
	} else {
		u.tasks = nil
		u.note("the chart %s is left out, because it installs the old tool", shown)
	}
	u.app = nil
}

// flatten replaces the app's files with the objects that the old tool makes of them.
func (u *unit) flatten(why string) {
	if u.app == nil {
		return
	}
	u.flattened, u.wrapper, u.own = true, nil, map[string][]byte{}
	maps.DeleteFunc(u.values, func(_ string, value siteValue) bool { return value.openIn == "" })
	u.app.Engine, u.app.content, u.app.Release = repo.Raw, content{}, ""
	for _, o := range u.expected {
		name := validName(get[string](o.Data, "kind")+"-"+nameOf(o.Data)) + ".yaml"
		u.own[name] = append(u.own[name], "---\n"+toYAML(maps.Clone(o.Data))...)
	}
	u.note("the app has the rendered objects in place of the old files, because %s", why)
}
