package migrate

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/repo"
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
	translation
	layers []string // the directories below overlays/ that the app still needs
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
	b := &bundle{translation: translation{Repository: r, dir: path.Dir(file)}}
	entries := mappings(slices.Concat(take[[]any](options, "targetCustomizations"), take[[]any](options, "targets")))
	if len(entries) > maxSets {
		b.todo("only %d of the targetCustomizations are shown: use variables for what differs between many sites", maxSets)
		entries = entries[:maxSets]
	}
	b.preferValuesFiles(options, options)
	var choices []choice
	for i, entry := range entries {
		name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(take[string](entry, "name")), "-"), "-")
		c := choice{name: cmp.Or(name, fmt.Sprint("target-", i+1))}
		if c.sites, ok = b.selector(entry); !ok {
			b.todo("%s is left out, because it has no valid selector", c.name)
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
	all := b.combine(append(choices, choice{name: "others", app: others}))
	if all.Path == "." {
		all.Path = ""
	}
	if template.MatchString(clusterName.ReplaceAllString(toYAML(all), "")) {
		b.todo("declare variables in place of the templates for a cluster's labels and values")
	}
	obsolete = []string{path.Base(file)}
	if all.Engine == repo.Raw {
		obsolete = append(obsolete, b.obsoleteOverlays()...)
	}
	return clusterName.ReplaceAllLiteralString(b.text(all), "${site}"), obsolete, true
}

// customized merges an entry of targetCustomizations over the bundle's options. Two lists add up.
func (b *bundle) customized(options, entry Tree) Tree {
	all := merge(options, entry)
	for parent, key := range map[string]string{"helm": "valuesFiles", "yaml": "overlays"} {
		if inner := get[Tree](all, parent); inner[key] != nil {
			inner[key] = slices.Concat(get[[]any](options[parent], key), get[[]any](entry[parent], key))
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
		b.todo("give the sites the labels of their cluster groups")
	}
	if name := take[string](entry, "clusterName"); name != "" {
		b.todo("give each site that clusterName selected the label cluster=NAME")
		selectors = append(selectors, Tree{"matchLabels": Tree{"cluster": name}})
	}
	if name := take[string](entry, "clusterGroup"); name != "" {
		b.todo("give the sites of cluster group %s the label group/%[1]s=true", name)
		selectors = append(selectors, Tree{"matchLabels": Tree{"group/" + name: "true"}})
	}
	for _, tree := range slices.DeleteFunc(selectors, func(s Tree) bool { return s == nil }) {
		var written metav1.LabelSelector
		if runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(tree, &written, true) != nil {
			return nil, false
		}
		selector, err := metav1.LabelSelectorAsSelector(&written)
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
	a.Namespace = cmp.Or(take[string](options, "namespace"), take[string](options, "defaultNamespace"))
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
	drop(options, "name labels correctDrift helm.releaseName helm.atomic helm.waitForJobs helm.maxHistory helm.takeOwnership")
	b.leftOver(options, map[string]string{
		"dependsOn": "list the apps that those bundles have become", "overrideTargets": "write targets",
		"rolloutStrategy": "write strategy.waves", "helm.timeoutSeconds": "set strategy.deadline",
		"helm.valuesFrom": valuesFromHint, "helm.force": forceHint,
		"diff": "remove the fields that something else sets, with patches",
	})
	return a
}

func (b *bundle) helm(a *app, options Tree) {
	a.Engine, a.Release = repo.Helm, take[string](options, "helm.releaseName")
	a.Values, a.ValuesFiles = take[Tree](options, "helm.values"), takeTexts(options, "helm.valuesFiles")
	if a.Release == "" {
		b.todo("to keep the names of existing objects, set release to the name that `helm list` shows")
	}
	name, repository := withoutLogin(take[string](options, "helm.chart")), take[string](options, "helm.repo")
	version := takeVersion(options, "helm.version")
	switch packaged := packageName.FindStringSubmatch(name); {
	case strings.HasPrefix(cmp.Or(name, repository), "oci://"):
		a.Chart = ociChart(cmp.Or(name, repository), version)
	case repository != "":
		a.Chart = chart{repository, name, version}
	case packaged != nil:
		a.Archive = archive{name, "sha256:HEX", packaged[1]}
		b.todo("download archive.url, and replace HEX by what sha256sum prints for the file")
	case b.exists(b.dir, name):
		a.Path = path.Clean(name)
	default:
		a.Path = "chart"
		b.todo("copy the chart that helm.chart names to %s/chart", b.dir)
	}
}
