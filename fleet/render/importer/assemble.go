package importer

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// newApp is one app of the new repository.
type newApp struct {
	advice
	name      string
	units     []*unit // one for each site
	written   bool
	dependsOn []*newApp
	files     map[string]bool // of the new repository, outside the app's directory
}

func (a *newApp) dir() string { return path.Join("apps", a.name) }

// count returns how many findings are about the app.
func (a *newApp) count(findings repo.Findings) (n int) {
	if !a.written {
		return len(a.tasks)
	}
	places := map[string]bool{}
	for file := range a.files {
		for ; file != copiedRoot; file = path.Dir(file) {
			places[file] = true
		}
	}
	for _, f := range findings {
		if isWithin(f.File, a.dir()) || places[f.File] ||
			strings.Contains(f.Text, "app "+a.name+" ") {
			n++
		}
	}
	return n
}

// assemble groups the units into apps. The units of one key become several apps if they differ in what no overlay can
// change, which includes the apps that they depend on.
func assemble(units []*unit) (apps []*newApp) {
	needs := map[*unit][]*unit{}
	shape := map[*unit]string{}
	below := descendants(units)
	for _, u := range units {
		if u.app != nil {
			needs[u], shape[u] = u.dependencies(below), u.shape()
		} else if len(u.tasks) > 0 {
			shape[u] = "unwritten " + u.key
		}
	}
	for count := -1; count != len(apps); {
		count, apps = len(apps), nil
		appOf, byShape := map[*unit]int{}, map[string]int{}
		for _, u := range units {
			if shape[u] == "" {
				continue
			}
			if _, known := byShape[shape[u]]; !known {
				byShape[shape[u]], apps = len(apps), append(apps, &newApp{written: u.app != nil, files: map[string]bool{}})
			}
			appOf[u] = byShape[shape[u]]
			apps[appOf[u]].units = append(apps[appOf[u]].units, u)
		}
		for u, i := range appOf {
			var on []int
			for _, other := range needs[u] {
				on = appendNew(on, appOf[other])
			}
			slices.Sort(on)
			shape[u], apps[i].dependsOn = fmt.Sprint(i, on), nil
			for _, j := range on {
				apps[i].dependsOn = append(apps[i].dependsOn, apps[j])
			}
		}
	}
	nameApps(apps)
	breakCycles(apps)
	return apps
}

// shape is equal for units that can be one app.
func (u *unit) shape() string {
	path := ""
	if u.app.Engine == repo.Helm { // an overlay cannot name another chart's directory
		path = u.app.Path
	}
	own := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(u.own)) {
		own.Write(append([]byte(name), u.own[name]...))
	}
	return fmt.Sprint(u.key, toYAML(u.app.identity), path, u.app.Chart.Name == "", u.own == nil, own.Sum(nil), slices.Sorted(maps.Keys(u.values)))
}

// siteKey names a unit among those of all sites.
type siteKey struct{ site, key string }

// descendants returns the units with an app that each unit stands for: itself, and those that it has led to.
func descendants(units []*unit) map[siteKey][]*unit {
	below := map[siteKey][]*unit{}
	for _, u := range units {
		for above := u; above != nil && u.app != nil; above = above.parent {
			at := siteKey{u.site, above.key}
			below[at] = append(below[at], u)
		}
	}
	return below
}

// dependencies includes those of the units that have led to u.
func (u *unit) dependencies(below map[siteKey][]*unit) []*unit {
	all := slices.Clone(u.needs)
	for above := u; above != nil; above = above.parent {
		for _, key := range above.dependsOn {
			all = appendNew(all, below[siteKey{u.site, key}]...)
		}
	}
	return slices.DeleteFunc(all, func(other *unit) bool { return other == u })
}

// nameApps gives a chart the plain name, because the objects beside a chart are mostly its configuration.
func nameApps(apps []*newApp) {
	isChart := func(a *newApp) bool {
		return a.written && (a.units[0].app.Chart.Name != "" || a.units[0].app.Engine == repo.Helm)
	}
	taken, parts := map[string]*newApp{}, map[string]int{}
	for _, a := range apps {
		parts[a.units[0].key]++
	}
	for _, charts := range []bool{true, false} {
		for _, a := range apps {
			if isChart(a) != charts {
				continue
			}
			u := a.units[0]
			name := validName(u.name)
			if parts[u.key] > 1 {
				name = validName(name + "-" + u.site)
			}
			if other := taken[name]; other != nil && isChart(other) && !charts {
				name = validName(name + "-config")
			} else if other != nil && strings.HasPrefix(u.key, "bundle ") {
				name = validName(path.Base(path.Dir(path.Dir(strings.TrimPrefix(strings.Split(u.key, "//")[0], "bundle ")))) + "-" + name)
			}
			a.name = name
			for n := 2; taken[a.name] != nil; n++ {
				a.name = fmt.Sprint(name, "-", n)
			}
			taken[a.name] = a
		}
	}
	slices.SortFunc(apps, func(a, b *newApp) int { return cmp.Compare(a.name, b.name) })
}

// breakCycles drops each dependency that would close a cycle. The old tools allow those, or do not wait for health.
func breakCycles(apps []*newApp) {
	wanted := map[*newApp][]*newApp{}
	for _, a := range apps {
		wanted[a], a.dependsOn = a.dependsOn, nil
	}
	for _, a := range apps {
		for _, on := range wanted[a] {
			if on.reaches(a, map[*newApp]bool{}) {
				a.note("the app does not wait for %s, which waits for this app", on.name)
			} else {
				a.dependsOn = append(a.dependsOn, on)
			}
		}
	}
}

func (a *newApp) reaches(other *newApp, seen map[*newApp]bool) bool {
	if a == other || seen[a] {
		return a == other
	}
	seen[a] = true
	return slices.ContainsFunc(a.dependsOn, func(on *newApp) bool { return on.reaches(other, seen) })
}

// mostOverlays is how many different sets of Helm values stay overlays. More become variables.
const mostOverlays = 8

// choices returns the contents of an app with the sites that get each. The sites of one content share a selector.
func (o *output) choices(a *newApp, contents []app) (all []choice) {
	var groups [][]*unit
	index := map[string]int{}
	for i, content := range contents {
		text := fmt.Sprint(toYAML(content), content.layers)
		if _, known := index[text]; !known {
			index[text], all, groups = len(all), append(all, choice{name: a.units[i].site, app: &contents[i]}), append(groups, nil)
		}
		groups[index[text]] = append(groups[index[text]], a.units[i])
	}
	most := 0
	for i := range all {
		if all[i].sites = o.byOwnSelector(groups[i], groups[i][0].selectors); all[i].sites == nil {
			all[i].sites = o.byName(groups[i])
		}
		if len(groups[i]) > len(groups[most]) {
			most = i
		}
	}
	// The content that most sites have comes last, so that a new site gets it too.
	last := all[most]
	all = slices.Delete(all, most, most+1)
	selectors := a.units[0].selectors
	if everywhere := o.byOwnSelector(a.units, selectors[:min(1, len(selectors))]); everywhere != nil {
		last.sites = everywhere
	} else if len(a.units) == len(o.sites) {
		return append(all, choice{name: "others", app: last.app})
	}
	return append(all, last, choice{name: "others"})
}

// byOwnSelector returns the old tool's selectors, which new sites can match too, or nil unless they select just these units' sites.
func (o *output) byOwnSelector(units []*unit, selectors []string) labels.Requirements {
	selector, err := labels.Parse(strings.Join(slices.DeleteFunc(slices.Clone(selectors), func(s string) bool { return s == "" }), ","))
	if err != nil || selector.Empty() || slices.ContainsFunc(units, func(u *unit) bool { return !selector.Matches(o.labels[u.site]) }) {
		return nil
	}
	matching := 0
	for _, site := range o.sites {
		if selector.Matches(o.labels[site]) {
			if matching++; matching > len(units) {
				return nil
			}
		}
	}
	requirements, _ := selector.Requirements()
	return requirements
}

func (o *output) byName(units []*unit) labels.Requirements {
	var sites []string
	for _, u := range units {
		sites = append(sites, u.site)
	}
	requirements, _ := labels.ParseToRequirements(o.nameLabel + " in (" + strings.Join(sites, ",") + ")") // the names are valid
	return requirements
}

// valuesToVariables turns the Helm values in which many sites differ into variables. It leaves the contents as they
// are if they differ in more than single values.
func valuesToVariables(contents []app, values []map[string]siteValue) {
	distinct := map[string]bool{}
	var trees []any
	for _, c := range contents {
		distinct[toYAML(c.Values)], trees = true, append(trees, c.Values)
	}
	if len(distinct) <= mostOverlays {
		return
	}
	added := map[string][]any{}
	common, ok := commonTree(trees, "", added)
	if !ok {
		return
	}
	for i := range contents {
		contents[i].Values, _ = common.(Tree)
		for name, bySite := range added {
			values[i][name] = siteValue{text: textOf(bySite[i])}
		}
	}
}

// commonTree returns the first of some trees with a variable wherever the others differ.
func commonTree(nodes []any, name string, variables map[string][]any) (common any, ok bool) {
	if !slices.ContainsFunc(nodes, func(n any) bool { return fmt.Sprint(n) != fmt.Sprint(nodes[0]) }) {
		return nodes[0], true
	}
	ok = !slices.ContainsFunc(nodes, func(n any) bool { return len(childrenOf(n)) != len(childrenOf(nodes[0])) })
	if childrenOf(nodes[0]) == nil {
		var texts []string
		for _, n := range nodes {
			texts = append(texts, textOf(n))
		}
		// The variable must give each site the value with its type.
		kind := typeOfAll(texts...)
		ok = ok && !slices.ContainsFunc(nodes, func(n any) bool {
			_, isText := n.(string)
			return n == nil || isText != (kind == "string") || strings.Contains(textOf(n), "${") || withheldValue.MatchString(textOf(n))
		})
		name = strings.ReplaceAll(validName("value-"+name), "-", "_")
		ok = ok && variables[name] == nil
		variables[name] = nodes
		return "${" + name + "}", ok
	}
	children := childrenOf(nodes[0])
	for _, key := range slices.Sorted(maps.Keys(children)) {
		var inner []any
		for _, n := range nodes {
			inner = append(inner, childrenOf(n)[key])
		}
		child, same := commonTree(inner, name+"-"+key, variables)
		children[key], ok = child, ok && same
	}
	if list, isList := nodes[0].([]any); isList {
		list = slices.Clone(list)
		for i := range list {
			list[i] = children[fmt.Sprint(i)]
		}
		return list, ok
	}
	return children, ok
}

// childrenOf returns a new map of the items of a mapping or a list, and nil for any other value.
func childrenOf(node any) Tree {
	list, isList := node.([]any)
	if !isList {
		tree, _ := node.(Tree)
		return maps.Clone(tree)
	}
	children := Tree{}
	for i, item := range list {
		children[fmt.Sprint(i)] = item
	}
	return children
}
