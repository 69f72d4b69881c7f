package importer

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	wranglerpatch "github.com/rancher/wrangler/v3/pkg/patch"
	"k8s.io/apimachinery/pkg/labels"
	kyaml "sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// This file decides for one known cluster what Rancher Fleet deploys there.

// selects reports whether a target of a GitRepo or of a fleet.yaml is for the cluster. One without criteria is for none.
func (c *cluster) selects(target Tree) bool {
	name, group := get[string](target, "clusterName"), get[string](target, "clusterGroup")
	matches := func(key string, set map[string]string) bool {
		selector, err := selectorOf(get[Tree](target, key))
		return target[key] == nil || (err == nil && selector.Matches(labels.Set(set)))
	}
	if name+group == "" && target["clusterSelector"] == nil && target["clusterGroupSelector"] == nil {
		return false
	}
	inGroup := len(c.groups) == 0 && group == "" && matches("clusterGroupSelector", nil)
	for groupName, groupLabels := range c.groups {
		inGroup = inGroup || (cmp.Or(group, groupName) == groupName && matches("clusterGroupSelector", groupLabels))
	}
	return inGroup && (name == "" || name == c.name || name == c.labels[displayName]) && matches("clusterSelector", c.labels)
}

// optionsAt returns the options of a bundle at a cluster, or nil if the cluster does not get it. The selectors say why it does.
func (b *bundle) optionsAt(listed *listedBundle, c *cluster) (options Tree, selectors []string) {
	targets := mappings(listed.targets)
	if overrides := get[[]any](listed.options, "overrideTargets"); len(overrides) > 0 {
		targets = mappings(overrides)
	}
	i := slices.IndexFunc(targets, c.selects)
	if (listed.gitRepo != "" && listed.workspace != c.workspace) || (i < 0 && len(targets) > 0) {
		return nil, nil
	}
	describe := func(target Tree) string {
		requirements, _ := (&bundle{translation: &translation{}}).selector(merge(target)) // without its notes: the sites have the labels
		return labels.NewSelector().Add(requirements...).String()
	}
	if i >= 0 {
		selectors = []string{describe(targets[i])}
	}
	options = merge(listed.options)
	drop(options, "overrideTargets dependsOn")
	entries, all := take[[]any](options, "targetCustomizations"), take[string](options, "targetCustomizationMode") == "AllMatches"
	b.preferValuesFiles(options, options)
	for _, entry := range mappings(entries) {
		if !c.selects(entry) {
			continue
		}
		if get[bool](entry, "doNotDeploy") {
			return nil, nil
		}
		selectors, options = append(selectors, describe(entry)), b.customized(options, entry)
		if !all {
			break
		}
	}
	drop(options, "name clusterName clusterSelector clusterGroup clusterGroupSelector")
	return options, selectors
}

const labelValue = "global.fleet.clusterLabels."

// fillTemplates gives the values and the namespace's labels what Rancher Fleet makes of them for a cluster.
func (b *bundle) fillTemplates(options Tree, c *cluster) {
	helm := get[Tree](options, "helm")
	data := Tree{
		"ClusterName": c.name, "ClusterNamespace": c.workspace, "ClusterValues": merge(c.values),
		"ClusterLabels": anyValues(c.labels), "ClusterAnnotations": anyValues(c.annotations),
	}
	enabled := !take[bool](helm, "disablePreProcess")
	fill := func(text string) string {
		if !enabled || !strings.Contains(text, "${") {
			return text
		}
		filled, err := execute(newTemplate().Delims("${", "}").Option("missingkey=error"), text, data)
		if err != nil {
			b.todo(Template, "a template fails for cluster %s: %v", c.name, err)
			return text
		}
		return filled
	}
	if all := get[Tree](options, "namespaceLabels"); all != nil {
		options["namespaceLabels"] = mapTexts(all, fill)
	}
	values, computed := b.allValues(helm), take[Tree](helm, "templateValues")
	if text := toYAML(values); len(computed) == 0 && !strings.Contains(text, labelValue) && (!enabled || !strings.Contains(text, "${")) {
		return
	}
	fillLabels(values, c.labels)
	text, _ := kyaml.Marshal(values) // plain data; Rancher Fleet fills in this text, so its quotes decide the types
	values = merge(mappings(parse([]byte(fill(string(text)))))...)
	for key, template := range computed {
		if enabled {
			values[key] = append(parse([]byte(fill(textOf(template)))), nil)[0]
		}
	}
	drop(helm, "valuesFiles")
	helm["values"] = values
}

// allValues needs options from which preferValuesFiles has removed what the files override.
func (b *bundle) allValues(helm Tree) (values Tree) {
	for _, name := range get[[]any](helm, "valuesFiles") {
		if file := path.Join(b.dir, textOf(name)); b.exists(file) {
			values = merge(values, merge(b.read(file)...))
		} else {
			b.todo(MissingValues, "the values of %s are not in this repository", name)
		}
	}
	return merge(values, get[Tree](helm, "values"))
}

// fillLabels changes values only under keys, and not the items of lists.
func fillLabels(values Tree, labels map[string]string) {
	for key, value := range values {
		switch x := value.(type) {
		case string:
			if name, refers := strings.CutPrefix(x, labelValue); refers {
				values[key] = labels[name]
			}
		case Tree:
			fillLabels(x, labels)
		case []any:
			x = slices.Clone(x)
			for i, item := range x {
				if tree, ok := item.(Tree); ok {
					tree = merge(tree)
					fillLabels(tree, labels)
					x[i] = tree
				}
			}
			values[key] = x
		}
	}
}

// rawObjects returns the objects of a raw bundle with its overlays, which replace or patch whole files.
func (w *walk) rawObjects(u *unit, dir string, overlays []string) (objects []Object) {
	content, origin := map[string][]byte{}, map[string]string{}
	files := slices.DeleteFunc(w.old.yamlFiles(dir), func(file string) bool { return !w.inRawBundle(dir, strings.TrimPrefix(file, dir+"/")) })
	for _, layer := range slices.Concat([]string{""}, overlays) {
		for _, file := range files {
			name := strings.TrimPrefix(file, dir+"/")
			name, inLayer := strings.CutPrefix(name, pick(layer != "", path.Join("overlays", layer)+"/"))
			if !inLayer || strings.HasPrefix(name, "overlays/") {
				continue
			}
			data, _ := repo.ReadFile(w.input, file) // manifests reports it
			if layer == "" || !isPatchFile(name) {
				content[name], origin[name] = withLastLineEnd(data), file
				continue
			}
			name = strings.Replace(name, "_patch.", ".", 1)
			original, _ := kyaml.YAMLToJSON(content[name]) // Apply fails for either
			change, _ := kyaml.YAMLToJSON(data)
			patched, err := wranglerpatch.Apply(original, change)
			if content[name] = patched; err != nil {
				u.todo(Correct, "%s cannot be applied: %v", file, err)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(content)) {
		for _, object := range objectsOf(w.old.parse(content[name])) {
			objects = append(objects, Object{object, origin[name]})
		}
	}
	return objects
}
