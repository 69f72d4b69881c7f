package migrate

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/atollhq/atoll/fleet/repo"
)

const (
	valuesFromHint = "put those values into an encrypted file, and name it under valuesFiles"
	forceHint      = "annotate the objects with fleet.atoll.dev/force"
	kustomizeHint  = "put it into the kustomization.yaml of path"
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
		o := &fluxObject{translation: t, Variant: v, in: f, spec: merge(get[Tree](v.Object, "spec"))}
		return o.app()
	}
	var choices []choice
	for i, o := range slices.Backward(f.App.Overlays) {
		requirements, _ := cmp.Or(o.Target.Sites, labels.Nothing()).Requirements()
		if o.Target.Cohort != "" || slices.ContainsFunc(requirements, func(r labels.Requirement) bool {
			return r.Operator() == selection.GreaterThan || r.Operator() == selection.LessThan
		}) {
			t.todo("overlay %s is left out, because it selects sites by a cohort or a comparison", o.Name)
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
			t.todo("combine %s with that key in %s", key, f.App.File)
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
	// Sites wait, retry, roll back and repair drift without being asked to.
	drop(o.spec, "interval retryInterval wait healthChecks maxHistory storageNamespace driftDetection.mode rollback "+
		"install.remediation install.strategy install.createNamespace upgrade.remediation upgrade.strategy "+
		"upgrade.cleanupOnFail chart.spec.interval chart.spec.reconcileStrategy")
	if timeout := get[string](o.spec, "timeout"); timeout == "5m" || timeout == "5m0s" { // atoll's default
		drop(o.spec, "timeout")
	}
	o.leftOver(o.spec, map[string]string{
		"timeout": "set strategy.deadline", "force": forceHint, "upgrade.force": forceHint,
		"images": kustomizeHint, "components": kustomizeHint, "namePrefix": kustomizeHint, "nameSuffix": kustomizeHint,
		"commonMetadata": "use labels and commonAnnotations in a kustomization.yaml, or patches",
		"decryption":     "encrypt the files to the hub's key", "healthCheckExprs": "write health rules",
		"postBuild.substituteFrom": "declare variables, and give each site its values",
		"chart.spec.valuesFiles":   "copy those files out of the chart, and name them under valuesFiles",
	})
	return a
}

func (o *fluxObject) namespace() string {
	return cmp.Or(get[string](o.Object, "metadata.namespace"), o.in.App.Namespace)
}

func (o *fluxObject) helmRelease(a *app) {
	name := strings.TrimPrefix(a.Namespace+"-"+get[string](o.Object, "metadata.name"), "-") // Flux's default
	a.Release, a.Namespace = cmp.Or(take[string](o.spec, "releaseName"), name), cmp.Or(a.Namespace, o.namespace())
	if o.dir == o.in.App.Dir { // otherwise the old app keeps the Namespace
		a.NamespaceLabels = get[Tree](find(o.Objects, "Namespace", "", a.Namespace), "metadata.labels")
	}
	o.chart(a)
	for _, from := range take[[]any](o.spec, "valuesFrom") {
		kind, name := get[string](from, "kind"), get[string](from, "name")
		data := get[Tree](find(o.Objects, kind, o.namespace(), name), "data")
		text, found := data[cmp.Or(get[string](from, "valuesKey"), "values.yaml")].(string)
		if kind != "ConfigMap" || !found || get[string](from, "targetPath") != "" {
			o.todo("valuesFrom %s %s is not carried over: %s", kind, name, valuesFromHint)
			continue
		}
		a.Values = merge(a.Values, merge(mappings(parse([]byte(text)))...))
	}
	a.Values = merge(a.Values, take[Tree](o.spec, "values"))
	for _, renderer := range mappings(take[[]any](o.spec, "postRenderers")) {
		renderer = merge(renderer)
		a.Patches = append(a.Patches, patchesOf(take[[]any](renderer, "kustomize.patches"), "")...)
		o.leftOver(Tree{"postRenderers": renderer}, map[string]string{"postRenderers.kustomize.images": "use values or patches"})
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
	switch url, kind := get[string](source, "url"), get[string](ref, "kind"); {
	case kind == "GitRepository" || kind == "Bucket" || kind == "ExternalArtifact":
		a.Path = o.directory(ref, name)
	case url == "":
		a.Chart = chart{"URL", cmp.Or(name, get[string](ref, "name")), version}
		o.todo("replace URL by the chart's repository: its HelmRepository or OCIRepository is not among these files")
	case kind == "OCIRepository":
		tag := strings.ReplaceAll(strings.TrimPrefix(get[string](source, "ref.tag"), "latest"), "_", "+")
		a.Chart = ociChart(url, cmp.Or(get[string](source, "ref.semver"), tag, "*"))
		if get[string](source, "ref.digest") != "" {
			o.todo("set the version that has the digest of the OCIRepository")
		}
	default:
		a.Chart = chart{url, name, version}
	}
	if a.Path == "" && (source["secretRef"] != nil || source["certSecretRef"] != nil) {
		o.todo("give the hub the credentials of the chart's repository")
	}
}

func ociChart(url, version string) chart {
	repository, name := path.Split(strings.TrimSuffix(url, "/"))
	return chart{strings.TrimSuffix(repository, "/"), name, version}
}

// takeVersion also takes an unquoted 1.2. No version means the newest.
func takeVersion(parent Tree, at string) string {
	if version := take[any](parent, at); version != nil && version != "" {
		return fmt.Sprint(version)
	}
	return "*"
}

func (o *fluxObject) kustomization(a *app) {
	a.Path = o.directory(take[Tree](o.spec, "sourceRef"), take[string](o.spec, "path"))
	a.Patches = patchesOf(take[[]any](o.spec, "patches"), "")
	if a.Namespace != "" {
		o.todo("namespace applies only to objects that name none: to move all, %s", kustomizeHint)
	}
	if a.Guards.KeepOnRemoval = !take[bool](o.spec, "prune"); a.Guards.KeepOnRemoval {
		o.todo("prune was off, but sites delete the objects that you remove from an app")
	}
	values := take[Tree](o.spec, "postBuild.substitute")
	o.withholdValues(values, "postBuild.substitute")
	a.Variables = map[string]variable{}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		// Flux substitutes text and then reads YAML, so a value that stands alone gets its type from its looks.
		text := fmt.Sprint(values[name])
		switch n, err := strconv.Atoi(text); {
		case name == repo.VariableSite || name == repo.VariableTimeZone:
			o.todo("${%s} is built in, and takes its value from each site", name)
		case err == nil && strconv.Itoa(n) == text:
			a.Variables[name] = variable{"int", n}
		case text == "true" || text == "false":
			a.Variables[name] = variable{"bool", text == "true"}
		default:
			a.Variables[name] = variable{"string", text}
		}
	}
}
