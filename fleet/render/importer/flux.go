package importer

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/fluxcd/pkg/chartutil"
	"helm.sh/helm/v4/pkg/strvals"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// Flux is a HelmRelease or a Kustomization among the objects of an app.
type Flux struct {
	App  *repo.App
	File string // that holds the object
	Dir  string // of the new app; App.Dir if the new app replaces App
	// Variants has an element for each overlay of App, and then one for the sites without any.
	Variants []Variant
}

// Variant is a rendering of the app that holds Flux's objects.
type Variant struct {
	Object  Tree // nil if this variant lacks the object
	Objects []Tree
}

// Flux returns the app.yaml that does what the object does, in each variant.
func (r *Repository) Flux(f Flux) string {
	t := &translation{Repository: r, dir: f.Dir}
	translate := func(v Variant) *app {
		if v.Object == nil {
			return nil
		}
		o := &fluxObject{translation: t, Variant: v, in: f, spec: t.review(fields.Section("Flux "+get[string](v.Object, "kind")), get[Tree](v.Object, "spec"))}
		o.lookUp = func(kind, namespace, name string) Tree {
			if found := find(v.Objects, kind, namespace, name); found != nil {
				return found
			}
			return r.findSource(kind, namespace, name)
		}
		return o.app()
	}
	var choices []choice
	for i, o := range slices.Backward(f.App.Overlays) {
		requirements, _ := cmp.Or(o.Target.Sites, labels.Nothing()).Requirements()
		if o.Target.Cohort != "" || slices.ContainsFunc(requirements, func(r labels.Requirement) bool {
			return r.Operator() == selection.GreaterThan || r.Operator() == selection.LessThan
		}) {
			t.todo(Selector, "overlay %s is left out, because it selects sites by a cohort or a comparison", o.Name)
			continue
		}
		choices = append(choices, choice{o.Name, requirements, translate(f.Variants[i])})
	}
	all := t.combine(append(choices, choice{name: "others", app: translate(f.Variants[len(f.App.Overlays)])}))
	kept := t.keptKeys(f, all)
	return t.text(all) + toYAML(kept)
}

// keptKeys returns the keys of the old app.yaml that say where and how to roll out, and so hold for the new app too.
func (t *translation) keptKeys(f Flux, translated app) Tree {
	keys := []string{"targets", "require", "variables", "strategy", "guards"}
	if f.Dir == f.App.Dir {
		keys = append(keys, "name", "description", "namespaceLabels", "health", "restartOnConfigChange")
	}
	old, written, kept := merge(t.read(f.App.File)...), merge(mappings(parse([]byte(toYAML(translated))))...), Tree{}
	for _, key := range keys {
		if old[key] != nil && written[key] != nil {
			t.todo(Combine, "%s is also set in %s", key, f.App.File)
		} else if old[key] != nil {
			kept[key] = old[key]
		}
	}
	return kept
}

// fluxObject is the translation of the object in one variant.
type fluxObject struct {
	*translation
	Variant
	in   Flux
	spec Tree // what is not translated yet
	// lookUp finds a source or a ConfigMap.
	lookUp func(kind, namespace, name string) Tree
	// locate, if set, takes the place of the guess at where a source's directory is.
	locate func(ref Tree, dir string) string
}

func (o *fluxObject) app() *app {
	a := &app{}
	a.Namespace, a.DependsOn = take[string](o.spec, "targetNamespace"), slices.Clone(o.in.App.DependsOn)
	for _, on := range take[[]any](o.spec, "dependsOn") {
		a.DependsOn = append(a.DependsOn, get[string](on, "name"))
	}
	if o.Object["kind"] == "HelmRelease" {
		o.helmRelease(a)
	} else {
		o.kustomization(a)
	}
	o.finishFlux(o.spec, a)
	return a
}

// finishFlux takes the keys that HelmReleases and Kustomizations have in common, and reports the rest.
func (t *translation) finishFlux(spec Tree, a *app) {
	for _, key := range []string{"timeout", "install.timeout", "upgrade.timeout"} {
		timeout, _ := time.ParseDuration(take[string](spec, key)) // Flux's API has checked the form
		a.allow(timeout)
	}
	t.leftOver(spec)
}

// allow gives the app the time that the old tool gave, if that is more than atoll's default.
func (a *app) allow(timeout time.Duration) {
	present, _ := time.ParseDuration(cmp.Or(a.Strategy.Deadline, "5m"))
	if timeout > present {
		a.Strategy.Deadline = timeout.String()
	}
}

func (o *fluxObject) namespace() string {
	return cmp.Or(get[string](o.Object, "metadata.namespace"), o.in.App.Namespace)
}

func (o *fluxObject) helmRelease(a *app) {
	name := strings.TrimPrefix(a.Namespace+"-"+get[string](o.Object, "metadata.name"), "-") // Flux's default
	if len(name) > 53 {                                                                     // shortened as helm-controller does
		name = fmt.Sprintf("%s-%.6x", name[:40], sha256.Sum256([]byte(name)))
	}
	a.Release, a.Namespace = cmp.Or(take[string](o.spec, "releaseName"), name), cmp.Or(a.Namespace, o.namespace())
	if o.dir == o.in.App.Dir { // otherwise the old app keeps the Namespace
		a.NamespaceLabels = get[Tree](find(o.Objects, "Namespace", "", a.Namespace), "metadata.labels")
	}
	a.Values = o.values()
	o.chart(a)
	for _, renderer := range mappings(take[[]any](o.spec, "postRenderers")) {
		a.Patches = append(a.Patches, patchesOf(get[[]any](renderer, "kustomize.patches"), "")...)
	}
}

var largeInteger = regexp.MustCompile(`^-?[1-9][0-9]{6,}$`)

// needsText reports whether a value that Helm would set as a number has to become text.
func (t *translation) needsText(at, value string) bool {
	if largeInteger.MatchString(value) {
		t.note("%s is text now, because Helm prints a number of seven digits from a values file with an exponent", at)
		return true
	}
	return false
}

func (t *translation) setLiteral(a *app, at, value string) {
	if a.Values = merge(a.Values); chartutil.ReplacePathLiteralValue(a.Values, at, value) != nil { // the error could quote the value
		t.todo(MissingValues, "the value of %s cannot be set", at)
	}
}

// setValue does what `helm --set` does, or with asText `--set-string`.
func (t *translation) setValue(a *app, at, value string, asText bool) {
	asText = asText || t.needsText(at, value)
	set := strvals.ParseInto
	if asText {
		set = strvals.ParseIntoString
	}
	if !strings.HasPrefix(value, "{") || !strings.HasSuffix(value, "}") { // a list
		value = strings.ReplaceAll(strings.ReplaceAll(value, `\,`, ","), ",", `\,`)
	}
	a.Values = merge(a.Values)
	if set(at+"="+value, a.Values) != nil { // the error could quote the value
		t.todo(MissingValues, "the value of %s cannot be set", at)
	}
}

func (o *fluxObject) chart(a *app) {
	spec, ref := get[Tree](o.spec, "chart.spec"), take[Tree](o.spec, "chartRef")
	if ref["kind"] == "HelmChart" {
		spec, ref = merge(o.source(ref)), nil
	}
	if ref == nil {
		ref = take[Tree](spec, "sourceRef")
	}
	name, version, source := take[string](spec, "chart"), takeVersion(spec, "version"), o.source(ref)
	if take[string](o.spec, "chart.kind") == "OCIRepository" {
		ref, source = Tree{"kind": "OCIRepository"}, Tree{"url": take[string](spec, "url"), "ref": take[Tree](spec, "ref")}
	}
	switch url, kind := get[string](source, "url"), get[string](ref, "kind"); {
	case kind == "GitRepository" || kind == "Bucket" || kind == "ExternalArtifact":
		a.Path = o.directory(ref, name)
	case url == "":
		a.Chart = chart{"URL", cmp.Or(name, get[string](ref, "name")), version}
		o.todo(ChartURL, "replace URL, because the chart's HelmRepository or OCIRepository is not among these files")
	case kind == "OCIRepository":
		tag := strings.ReplaceAll(strings.TrimPrefix(get[string](source, "ref.tag"), "latest"), "_", "+")
		a.Chart = ociChart(url, cmp.Or(get[string](source, "ref.semver"), tag, "*"))
		if digest := get[string](source, "ref.digest"); digest != "" && a.Chart.Version == "*" {
			o.todo(ChartVersion, "the OCIRepository names the chart by its digest")
		} else if digest != "" {
			o.note("the chart is pinned by its tag, and not by the OCIRepository's digest")
		}
	default:
		a.Chart = chart{url, name, version}
	}
	o.valuesFiles(a, spec, Tree{"chart": name, "sourceRef": ref})
}

func ociChart(url, version string) chart {
	repository, name := path.Split(strings.TrimSuffix(url, "/"))
	if untagged, tag, tagged := strings.Cut(name, ":"); tagged {
		name, version = untagged, tag
	}
	return chart{strings.TrimSuffix(repository, "/"), name, version}
}

// takeVersion also takes an unquoted 1.2. No version means the newest.
func takeVersion(parent Tree, at string) string {
	if version := take[any](parent, at); version != nil && version != "" {
		return fmt.Sprint(version)
	}
	return "*"
}

// kustomization translates what one app.yaml can say. The rest needs files, which an import writes.
func (o *fluxObject) kustomization(a *app) {
	a.Path = o.directory(take[Tree](o.spec, "sourceRef"), take[string](o.spec, "path"))
	a.Patches = patchesOf(take[[]any](o.spec, "patches"), "")
	if a.Namespace != "" {
		o.todo(UseImport, "namespace applies only to objects that name none, and targetNamespace moved all")
	}
	for _, key := range []string{"images", "components", "namePrefix", "nameSuffix", "commonMetadata"} {
		if take[any](o.spec, key) != nil {
			o.todo(UseImport, "%s needs a kustomization.yaml", key)
		}
	}
	if take[any](o.spec, "decryption") != nil {
		o.todo(Encrypted, "files are encrypted to the cluster's key")
	}
	o.keepUnlessPruned(a, take[bool](o.spec, "prune"))
	drop(o.spec, "ignoreMissingComponents postBuild.substituteStrategy")
	dir := path.Join(o.dir, a.Path)
	o.reportScan(dir)
	o.reportVariables(dir, take[[]any](o.spec, "postBuild.substituteFrom"))
	values := take[Tree](o.spec, "postBuild.substitute")
	o.withholdValues(values, "postBuild.substitute")
	a.Variables = map[string]variable{}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		// Flux substitutes text and then reads YAML, so a value that stands alone gets its type from its looks.
		text := fmt.Sprint(values[name])
		if name == repo.VariableSite || name == repo.VariableTimeZone {
			o.note("${%s} is built in, and takes its value from each site", name)
		} else {
			kind := typeOfAll(text)
			a.Variables[name] = variable{Type: kind, Default: typed(kind, text)}
		}
	}
}

func (t *translation) keepUnlessPruned(a *app, pruned bool) {
	a.Guards.KeepOnRemoval = !pruned
	if !pruned {
		t.note("pruning was off: the objects outlive their app, but sites delete an object that you remove from the app")
	}
}

// reportScan names what Flux would read differently from a raw app, in a directory without a kustomization.
func (o *fluxObject) reportScan(dir string) {
	if kustomizationIn(o.Files, dir) != "" {
		return
	}
	seen := artifactFiles(o.Files, ".", dir, "")
	var inner, ignored []string
	for _, file := range o.yamlFiles(dir) {
		name := strings.TrimPrefix(file, dir+"/")
		if !slices.Contains(seen, name) || path.Ext(name) == ".json" {
			ignored = append(ignored, name)
		} else if isKustomizationFile(name) {
			inner = append(inner, path.Dir(name))
		}
	}
	if len(inner) > 0 {
		o.todo(UseImport, "Flux builds the kustomizations in %s", prose.List(inner))
	}
	if len(ignored) > 0 {
		o.todo(UseImport, "Flux ignores %s", prose.Some(ignored, 10))
	}
}

// reportVariables names the variables in a directory's files that ConfigMaps or Secrets fill in.
func (o *fluxObject) reportVariables(dir string, from []any) {
	var names []string
	for _, file := range o.yamlFiles(dir) {
		data, _ := repo.ReadFile(o.Files, file) // the plan reports an unreadable file
		for _, r := range references(string(data)) {
			if get[Tree](o.spec, "postBuild.substitute")[r.name] == nil {
				names = append(names, r.name)
			}
		}
	}
	if len(from) > 0 {
		o.reportUnknown(names, mappings(from))
	}
}
