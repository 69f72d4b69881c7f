package importer

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/repo"
)

var (
	bundleKey   = regexp.MustCompile(`(?m)^(namespace|defaultNamespace|helm|kustomize|yaml|targetCustomizations|targets|overrideTargets|dependsOn|diff):`)
	otherKey    = regexp.MustCompile(`(?m)^(kind|fleet):`)
	packageName = regexp.MustCompile(`^https?://[^?]*/([^/]+?)(-v?\d+\.\d+\.[^/]*)?\.(tgz|tar\.gz)$`)
	notInName   = regexp.MustCompile(`[^a-z0-9]+`)
	clusterName = regexp.MustCompile(`\$\{\s*\.ClusterName\s*\}`)
	template    = regexp.MustCompile(`\$\{[^}]*\.Cluster|global\.fleet\.cluster`)
)

// bundle is the translation of one fleet.yaml.
type bundle struct {
	*translation
	layers    []string // the directories below overlays/ that the app still needs
	release   string   // the name that Rancher Fleet gives a release by default, if that is known
	targets   []any    // of the GitRepo
	overrides []any    // which replace targets
}

// LooksLikeBundle reports whether a fleet.yaml has the keys of Rancher Fleet's. The text need not be valid YAML.
func LooksLikeBundle(text []byte) bool { return bundleKey.Match(text) && !otherKey.Match(text) }

// Rancher returns the app.yaml that belongs beside a fleet.yaml, and the files there that it makes obsolete. ok is
// false if the file is not Rancher Fleet's.
func (r *Repository) Rancher(file string) (text string, obsolete []string, ok bool) {
	options := merge(r.read(file)...)
	if !LooksLikeBundle([]byte(toYAML(options))) {
		return "", nil, false
	}
	b := &bundle{translation: &translation{Repository: r, dir: path.Dir(file)}}
	all := b.translate(b.reviewOptions(options))
	obsolete = []string{path.Base(file)}
	if all.Engine == repo.Raw {
		obsolete = append(obsolete, b.obsoleteOverlays()...)
	}
	return withSiteName(b.text(all)), obsolete, true
}

func withSiteName(text string) string { return clusterName.ReplaceAllLiteralString(text, "${site}") }

// reviewOptions returns the converted options of a fleet.yaml, with its targets at the start of targetCustomizations.
func (a *advice) reviewOptions(options Tree) Tree {
	options = a.review(fields.RancherBundle, options)
	var entries []any
	for _, entry := range mappings(slices.Concat(take[[]any](options, "targets"), take[[]any](options, "targetCustomizations"))) {
		entries = append(entries, a.review(fields.RancherTarget, entry))
	}
	options["targetCustomizations"] = entries
	return options
}

// translate uses up the options.
func (b *bundle) translate(options Tree) app {
	var ok bool
	b.overrides = take[[]any](options, "overrideTargets")
	entries := mappings(take[[]any](options, "targetCustomizations"))
	if take[string](options, "targetCustomizationMode") == "AllMatches" && len(entries) > 1 {
		b.todo(GiveGitRepos, "without the clusters, only the first of the matching targetCustomizations is carried over")
	}
	if len(entries) > maxSets {
		b.todo(ManySites, "only %d of the targetCustomizations are carried over", maxSets)
		entries = entries[:maxSets]
	}
	b.preferValuesFiles(options, options)
	var choices []choice
	for i, entry := range entries {
		entry = merge(entry)
		name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(take[string](entry, "name")), "-"), "-")
		c := choice{name: cmp.Or(name, fmt.Sprint("target-", i+1))}
		if c.sites, ok = b.selector(entry); !ok {
			b.todo(Selector, "%s is left out, because it has no valid selector", c.name)
			continue
		}
		if !take[bool](entry, "doNotDeploy") {
			c.app = b.app(b.customized(options, entry))
		}
		choices = append(choices, c)
	}
	others := b.app(options)
	if others.Engine == repo.Raw && slices.ContainsFunc(choices, func(c choice) bool { return c.app != nil && c.app.Engine == repo.Kustomize }) {
		others = nil // the directory holds nothing but kustomizations for the targets
	}
	choices = append(choices, choice{name: "others", app: others})
	if len(b.layers) > 0 && !slices.ContainsFunc(b.manifests("."), func(name string) bool {
		return !isWithin(name, "overlays") && slices.ContainsFunc(b.read(path.Join(b.dir, name)), isObject)
	}) {
		for i, c := range choices { // only the sites with an overlay get any objects
			if c.app != nil && c.app.Engine == repo.Raw && len(c.app.layers) == 0 {
				choices[i].app = nil
			}
		}
	}
	all := b.combine(choices)
	if all.Path == "." {
		all.Path = ""
	}
	if template.MatchString(clusterName.ReplaceAllString(toYAML(all), "")) {
		b.todo(Template, "the values have templates for a cluster's labels or values")
	}
	for _, c := range append(slices.Clone(all.Overlays), overlay{content: all.content}) {
		for _, name := range c.ValuesFiles {
			if template.MatchString(toYAML(b.read(path.Join(b.dir, name)))) {
				b.todo(Template, "%s has templates for a cluster's name, labels or values", name)
			}
		}
	}
	all.Targets = b.narrow(all.Targets)
	return all
}

// narrow leaves those of an app's targets that the GitRepo selects too. No targets stand for all sites.
func (b *bundle) narrow(own []target) (both []target) {
	outer := b.targets
	if len(b.overrides) > 0 {
		outer = b.overrides
	}
	if len(own) == 0 {
		own = []target{{}}
	}
	for _, entry := range mappings(outer) {
		requirements, ok := b.selector(merge(entry))
		if !ok {
			b.note("a target without a valid selector matches no cluster, and so is cluster=none")
			requirements, _ = labels.ParseToRequirements("cluster=none")
		}
		for _, t := range own {
			both = append(both, target{strings.Trim(labels.NewSelector().Add(requirements...).String()+","+t.Sites, ",")})
		}
	}
	if len(both) == 0 {
		both = own
	}
	if slices.Contains(both, target{}) {
		return nil
	}
	return both
}

// customized merges an entry of targetCustomizations over the bundle's options. Empty settings change nothing, and lists add up.
func (b *bundle) customized(options, entry Tree) Tree {
	entry = withoutEmpty(entry)
	for _, key := range []string{"helm", "kustomize"} {
		if inner := get[Tree](entry, key); inner != nil {
			entry[key] = withoutEmpty(inner)
		}
	}
	all := merge(options, entry)
	for _, at := range []string{"helm.valuesFiles", "helm.valuesFrom", "yaml.overlays"} {
		parent, key, _ := strings.Cut(at, ".")
		if inner := get[Tree](all, parent); inner[key] != nil {
			inner[key] = slices.Concat(get[[]any](options, at), get[[]any](entry, at))
		}
	}
	b.preferValuesFiles(all, entry)
	return all
}

// preferValuesFiles removes the inline values that the values files of owner set too: in Rancher Fleet the file wins.
func (b *bundle) preferValuesFiles(options, owner Tree) {
	for _, name := range get[[]any](owner, "helm.valuesFiles") {
		helm, file := get[Tree](options, "helm"), merge(b.read(path.Join(b.dir, fmt.Sprint(name)))...)
		helm["values"] = filter(get[Tree](helm, "values"), file, func(inFile, _ bool) bool { return !inFile })
	}
}

func (b *bundle) selector(entry Tree) (all labels.Requirements, ok bool) {
	selectors := []Tree{take[Tree](entry, "clusterSelector"), take[Tree](entry, "clusterGroupSelector")}
	if len(selectors[1]) > 0 {
		b.note("sites need the labels of their cluster groups")
	}
	if name := take[string](entry, "clusterName"); name != "" {
		b.note("the label cluster=NAME takes the place of clusterName")
		selectors = append(selectors, Tree{"matchLabels": Tree{"cluster": name}})
	}
	if name := take[string](entry, "clusterGroup"); name != "" {
		b.note("the label group/%s=true takes the place of that cluster group", name)
		selectors = append(selectors, Tree{"matchLabels": Tree{"group/" + name: "true"}})
	}
	for _, tree := range slices.DeleteFunc(selectors, func(s Tree) bool { return s == nil }) {
		selector, err := selectorOf(tree)
		if err != nil {
			return nil, false
		}
		requirements, _ := selector.Requirements()
		all, ok = append(all, requirements...), true
	}
	return all, ok
}

// app translates the options that hold for one cluster, and uses them up.
func (b *bundle) app(options Tree) *app {
	a := &app{}
	forced := take[string](options, "namespace")
	a.Namespace = cmp.Or(forced, take[string](options, "defaultNamespace"))
	a.NamespaceLabels, a.Guards.KeepOnRemoval = take[Tree](options, "namespaceLabels"), take[bool](options, "keepResources")
	dir := path.Clean(take[string](options, "kustomize.dir"))
	switch kustomization := b.read(path.Join(b.dir, dir, "kustomization.yaml")); {
	case get[string](options, "helm.chart")+get[string](options, "helm.repo") != "" || b.exists(b.dir, "Chart.yaml"):
		b.helm(a, options)
		a.Patches = b.postRenderer(merge(kustomization...), dir)
	case dir != "." || len(kustomization) > 0:
		a.Engine, a.Path = repo.Kustomize, dir
	default:
		a.Engine = repo.Raw
		for _, name := range takeTexts(options, "yaml.overlays") {
			b.addOverlay(a, path.Join("overlays", name))
		}
	}
	if forced != "" {
		a.Patches = append(a.Patches, patch{Target: Tree{"name": ".*"}, Patch: namespacePatch + toYAML(forced)})
	}
	a.allow(time.Duration(take[int64](options, "helm.timeoutSeconds")) * time.Second)
	if take[any](options, "dependsOn") != nil {
		b.todo(Dependency, "dependsOn names other bundles")
	}
	if a.Engine != repo.Helm { // no chart reads these
		drop(options, "helm.version helm.values helm.valuesFiles helm.valuesFrom helm.templateValues")
	}
	drop(options, "name labels yaml.overlays helm.releaseName helm.disablePreProcess")
	b.leftOver(options)
	return a
}

// namespacePatch moves every object, as the option namespace does. The name follows.
const namespacePatch = "- op: add\n  path: /metadata/namespace\n  value: "

func isNamespacePatch(p patch) bool { return strings.HasPrefix(p.Patch, namespacePatch) }

func (b *bundle) helm(a *app, options Tree) {
	a.Engine, a.Release = repo.Helm, cmp.Or(take[string](options, "helm.releaseName"), b.release)
	a.Values, a.ValuesFiles = take[Tree](options, "helm.values"), takeTexts(options, "helm.valuesFiles")
	for _, from := range take[[]any](options, "helm.valuesFrom") { // these win over all others
		b.addValuesFrom(a, get[Tree](from, "configMapKeyRef"), get[Tree](from, "secretKeyRef"))
	}
	if a.Release == "" {
		b.note("the release is named after the app: to take over running objects, set release to the name that `helm list` shows")
	}
	name, repository := withoutLogin(take[string](options, "helm.chart")), take[string](options, "helm.repo")
	version := takeVersion(options, "helm.version")
	if repository == "" && path.Clean(name) == "." && slices.ContainsFunc(a.ValuesFiles, func(file string) bool {
		return name == "" || (path.Base(file) == "values.yaml" && path.Clean(file) != "values.yaml")
	}) {
		b.todo(Compare, "for a chart in the bundle's own directory, Rancher Fleet may pass over valuesFiles or the chart's values.yaml")
	}
	switch packaged := packageName.FindStringSubmatch(name); {
	case strings.HasPrefix(cmp.Or(name, repository), "oci://"):
		a.Chart = ociChart(cmp.Or(name, repository), version)
	case repository != "":
		a.Chart = chart{repository, path.Base(name), version}
	case packaged != nil:
		a.Archive = archive{name, "sha256:HEX", packaged[1]}
		b.todo(Checksum, "the chart is a file without a checksum")
	case b.exists(b.dir, name):
		a.Path = path.Clean(name)
	default:
		a.Path = copiedFiles
		b.todo(CopyFiles, "the chart %s is not in this repository", name)
	}
}

// addValuesFrom takes the values of a ConfigMap that the repository has once.
func (b *bundle) addValuesFrom(a *app, configMap, secret Tree) {
	if secret != nil {
		b.todo(SecretValue, "the values from Secret %s are not carried over", nameOfRef(secret))
	}
	if configMap == nil {
		return
	}
	found := b.configMaps(nameOfRef(configMap))
	key := cmp.Or(get[string](configMap, "key"), "values.yaml")
	if len(found) != 1 || get[Tree](found[0], "data")[key] == nil {
		b.todo(MissingValues, "the values from ConfigMap %s are not carried over", nameOfRef(configMap))
		return
	}
	text := textOf(get[Tree](found[0], "data")[key])
	a.Values = merge(a.Values, merge(mappings(parse([]byte(text)))...))
}
