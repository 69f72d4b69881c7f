package repo

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // the hub's image has no zones of its own

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/internal/duration"
)

// Site is a site as the repository declares it.
type Site struct {
	Name      string
	Labels    map[string]string
	Variables map[string]Given
	TimeZone  string // IANA's form
	Network   Network
	File      string
	Line      int
}

// Network describes a site's line.
type Network struct {
	BytesPerSecond int64
	MayBeAwayFor   time.Duration
}

// readSites reads a file of sites: one document each.
func (l *loader) readSites(name string) {
	data, ok := l.read(name)
	switch {
	case !ok:
	case l.siteCache != nil:
		l.parseSitesOnce(name, data)
	default:
		l.parseSites(name, data)
	}
}

func (l *loader) parseSites(name string, data []byte) {
	docs, findings := ParseYAML(name, data)
	l.findings = append(l.findings, findings...)
	if len(bytes.TrimSpace(data)) == 0 {
		l.fleet.Warnings = append(l.fleet.Warnings, Finding{File: name, Text: "is empty, and declares no site", Try: "restore its content, or delete it"})
	}
	if docs = withContent(docs); NamesSecretFile(name) && len(docs) == 1 && !hasKey(docs[0].Root, "site") {
		l.readSecretFile(value{file: name, node: docs[0].Root, out: &l.findings})
		return
	}
	for _, d := range docs {
		if len(l.fleet.Sites) == MaxSites {
			l.add(name, d.Root.Line, "", fmt.Sprintf("more than %d sites", MaxSites), "")
			return
		}
		l.readSite(value{file: name, node: d.Root, out: &l.findings})
	}
}

func (l *loader) readSite(v value) {
	s := &Site{File: v.file, Line: v.node.Line, Labels: map[string]string{}}
	l.objectToOctals(v)
	fields := v.fields("site", "labels", "variables", "timeZone", "network")
	if f, ok := fields["site"]; ok {
		s.Name = f.name()
	}
	if s.Name == "" {
		v.finding("does not name its site", "add a line `site: store-0001`")
	}
	if f, ok := fields["labels"]; ok {
		each(f.fields(), func(key string, f value) {
			text := f.labelValue()
			problems := append(validation.IsQualifiedName(key), validation.IsValidLabelValue(text)...)
			if len(problems) > 0 {
				f.finding("is no label of Kubernetes: "+problems[0], "use letters, digits, dashes, dots; at most 63")
			}
			s.Labels[key] = text
		})
	}
	if f, ok := fields["variables"]; ok {
		s.Variables = readGiven(f)
	}
	if f, ok := fields["timeZone"]; ok {
		s.TimeZone = f.text()
		if _, err := time.LoadLocation(s.TimeZone); err != nil || s.TimeZone == "Local" {
			f.finding(fmt.Sprintf("there is no time zone %q", s.TimeZone), "write it as Europe/Berlin or America/Chicago")
		}
	}
	if f, ok := fields["network"]; ok {
		s.Network = readNetwork(f)
	}
	l.fleet.Sites = append(l.fleet.Sites, s)
}

func readNetwork(v value) Network {
	var n Network
	fields := v.fields("bytesPerSecond", "mayBeAwayFor")
	if f, ok := fields["bytesPerSecond"]; ok {
		n.BytesPerSecond = f.integer(0, 1<<40)
	}
	if f, ok := fields["mayBeAwayFor"]; ok {
		n.MayBeAwayFor = f.duration(0, 365*24*time.Hour)
	}
	return n
}

func (v value) duration(lowest, highest time.Duration) time.Duration {
	var s string
	if !v.null() && (v.node.Tag == "!!int" || v.node.Tag == "!!float") {
		s = v.node.Value // the number lacks a unit, which quotes would not add
	} else {
		s = v.text()
	}
	if s == "" {
		return 0
	}
	d, err := duration.Parse(s)
	if err != nil {
		v.finding(fmt.Sprintf("%q is not a duration", s), "write a number and one of the units s, m, h, d and w, as 90s, 1h30m or 7d")
		return 0
	}
	if d < lowest || d > highest {
		v.finding(fmt.Sprintf("must be a time from %s to %s", formatLimit(lowest), formatLimit(highest)), "choose one within these limits")
		return 0
	}
	return d
}

// ValuesFor returns what a site says to an app: values of the groups that it is in, in order of their names, then its own; those for one app
// alone (app.name) win over general ones.
func (f *Fleet) ValuesFor(app *App, siteLabels map[string]string, own map[string]Given) map[string]Given {
	return f.AddValuesFor(map[string]Given{}, app, siteLabels, own)
}

// AddValuesFor is ValuesFor into a map of the caller's, which it returns. A caller that asks for every site and app saves
// hundreds of megabytes of garbage by using one map for all.
func (f *Fleet) AddValuesFor(out map[string]Given, app *App, siteLabels map[string]string, own map[string]Given) map[string]Given {
	take := func(from map[string]Given) {
		for name := range app.Variables {
			if g, ok := from[name]; ok && app.reads(name) {
				out[name] = g
			}
		}
		for name := range app.Variables {
			if g, ok := from[app.Name+"."+name]; ok && app.reads(name) {
				out[name] = g
			}
		}
	}
	for _, g := range f.Groups {
		if g.Sites.Matches(labelSet(siteLabels)) {
			take(g.Variables)
		}
	}
	take(own)
	return out
}

// GroupValues is what the groups say to an app and to which sites, as text that is equal for equal values.
func (f *Fleet) GroupValues(app string) string {
	var b strings.Builder
	i := slices.IndexFunc(f.Apps, func(a *App) bool { return a.Name == app })
	if i < 0 {
		return ""
	}
	for _, g := range f.Groups {
		for _, name := range slices.Sorted(maps.Keys(f.Apps[i].Variables)) {
			for _, key := range []string{name, app + "." + name} {
				if v, ok := g.Variables[key]; ok {
					fmt.Fprintf(&b, "%s: %s=%v\n", g.Sites, key, v.Value)
				}
			}
		}
	}
	return b.String()
}

// Site returns a site that the repository declares, or nil.
func (f *Fleet) Site(name string) *Site {
	if i, ok := f.siteIndex(name); ok {
		return f.Sites[i]
	}
	return nil
}

func (f *Fleet) siteIndex(name string) (int, bool) {
	return slices.BinarySearchFunc(f.Sites, name, func(s *Site, name string) int { return strings.Compare(s.Name, name) })
}

// group returns a group by name, or nil.
func (f *Fleet) group(name string) *Group {
	if i := slices.IndexFunc(f.Groups, func(g *Group) bool { return g.Name == name }); i >= 0 {
		return f.Groups[i]
	}
	return nil
}

func (f *Fleet) groupNames() []string {
	var names []string
	for _, g := range f.Groups {
		names = append(names, g.Name)
	}
	slices.SortFunc(names, strings.Compare)
	return names
}
