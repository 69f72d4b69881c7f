// Package repo reads a fleet repository: which apps there are, which sites get them, and what sites say about themselves.
//
// The convention is in docs/reference/repository.md: fleet.yaml at the root, a folder with app.yaml is an app, sites/*.yaml declare sites.
// Load is a pure function of the files. It reports everything that is wrong at once, each with file, line and key, and never reads outside of
// the repository, follows links out of it, or spends more than the limits below, because whoever may push is not therefore to be trusted with the hub.
// Manifests themselves are the business of package render.
package repo

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/config"
)

// Limits of a repository.
const (
	MaxFiles     = 50_000
	MaxFileBytes = 8 << 20   // of a file that is read
	MaxBytes     = 512 << 20 // of all files
	MaxPath      = 1024
	MaxApps      = 500
	MaxSites     = 200_000
)

// Names that the convention gives.
const (
	FleetFile   = "fleet.yaml"
	AppFile     = "app.yaml"
	SitesFolder = "sites"
)

// Fleet is a repository that was read.
type Fleet struct {
	Files      fs.FS
	Kubernetes string // oldest version of any site, as "1.36"; empty is the oldest that a site reports
	Groups     []*Group
	Strategy   Strategy // of apps that say nothing
	Apps       []*App   // by name
	Sites      []*Site  // that the repository declares, by name
	// OtherSites are declared too, and a hub has moved them here from Sites because they belong to other hubs.
	OtherSites []*Site
	// Partial tells that apps are left out because of findings: what others need may be in them.
	Partial bool
	// Objections refuse a new commit, but do not keep one from loading: an older hub may have released it.
	Objections Findings
	// Warnings name files that seem meant to be read, and are not.
	Warnings Findings
	// Windows are the windows and freezes that fleet.yaml declares.
	Windows []api.Window
	// Selectors are those of groups, targets, overlays and waves. Only a caller that knows all sites can check them.
	Selectors []Selector
	// NestedFleetFiles are named fleet.yaml but are not at the root, as those of Rancher Fleet.
	NestedFleetFiles []string
	// Teams are sorted by name. Apps includes their apps, and a generated one for each team.
	Teams []*Team
	// Owner is set in what Of returns for a team.
	Owner *Team

	guards wire.Guards // of apps that say nothing
}

// Selector is a label selector and where it was written.
type Selector struct {
	Sites labels.Selector
	At    Finding // without a text
}

// Group is a named choice of sites, and what they have in common.
type Group struct {
	Name      string
	Sites     labels.Selector
	Variables map[string]Given
	Line      int
}

// Given is the value of a variable and where it was written.
type Given struct {
	Value any // string, int64 or bool
	File  string
	Line  int
	Key   string
}

// Finding says that something is wrong with the value.
func (g Given) Finding(text, try string) Finding {
	return Finding{File: g.File, Line: g.Line, Key: g.Key, Text: text, Try: try}
}

// Load reads a repository. With findings the Fleet is good for nothing but to find more: it has what they do not touch, and is nil when they touch all.
func Load(files fs.FS) (*Fleet, Findings) {
	return LoadWithTeams(files, func(team string) fs.FS { return TeamFiles(files, team) })
}

func (l *loader) load() (*Fleet, Findings) {
	walked := l
	links := walked.walk()
	if len(links) > 0 && len(walked.findings) == 0 {
		walked.followLinks(links)
	}
	if len(links) > 0 && len(walked.findings) == 0 {
		walked.layout = layout{warnings: walked.layout.warnings}
		walked.walk() // once more, for what the links add
	}
	if len(walked.findings) > 0 {
		return nil, walked.findings.Sorted() // what is not safe to walk is not safe to read
	}
	l = walked.readAll(nil)
	others, warnings := l.otherSpellings(l.layout.namedApp)
	if len(others) > 0 {
		if with := walked.readAll(others); len(with.findings) == 0 || len(l.findings) > 0 {
			l = with
		} else { // an older hub overlooked these files, and may have released the commit
			l.fleet.Objections = with.findings
		}
	}
	l.fleet.Warnings = slices.Concat(l.fleet.Warnings, l.layout.warnings, warnings).Sorted()
	return l.sound(), l.findings.Sorted()
}

// readAll reads the files that the walk has found. others are definitions of apps that are not named exactly app.yaml.
func (l *loader) readAll(others []string) *loader {
	l = &loader{files: l.files, layout: l.layout, platform: l.platform, team: l.team, siteCache: l.siteCache,
		fleet: &Fleet{Files: l.files, NestedFleetFiles: l.layout.nested}}
	strays := l.findApps(l.layout.namedApp, others)
	if len(l.appFiles) > MaxApps {
		l.add(l.appFiles[MaxApps], 0, "", fmt.Sprintf("more than %d apps", MaxApps), "join small apps that always go together")
		return l
	}
	if l.team == nil {
		l.readFleet()
	} else {
		l.inherit()
		l.layout.siteFiles = nil
	}
	for _, file := range l.appFiles {
		l.readApp(file)
	}
	for _, file := range l.layout.siteFiles {
		l.readSites(file)
	}
	l.refuseStrays(strays)
	l.checkTogether()
	l.addSecrets()
	return l
}

type loader struct {
	files    fs.FS
	layout   layout
	fleet    *Fleet
	defaults defaults
	appFiles []string
	findings Findings

	siteCache   *SiteCache // may be nil
	secretFiles []*SecretFile

	// Both are set for a team's repository.
	platform *Fleet
	team     *Team
}

// defaults are what fleet.yaml says for all apps.
type defaults struct {
	namespace string
	guards    wire.Guards
}

func (l *loader) add(file string, line int, key, text, try string) {
	l.findings = append(l.findings, Finding{File: file, Line: line, Key: key, Text: text, Try: try})
}

// walk looks at every name once: it finds the files of the convention and refuses what no repository should hold.
func (l *loader) walk() (links []string) {
	count, entries, total := 0, 0, int64(0)
	err := fs.WalkDir(l.files, ".", func(name string, e fs.DirEntry, err error) error {
		switch entries++; {
		case err != nil:
			return err
		case entries > 4*MaxFiles || e.IsDir() && len(name) > 4*MaxPath: // links to directories multiply them
			l.add(name[:min(80, len(name))], 0, "", "the repository has too many directories", "look for symbolic links that go in a circle")
			return fs.SkipAll
		case e.IsDir() && name != "." && hidden(name):
			return fs.SkipDir
		case e.IsDir() || hidden(name):
			return nil
		case len(name) > MaxPath:
			l.add(name[:80]+"...", 0, "", fmt.Sprintf("path of more than %d characters", MaxPath), "use shorter names")
			return nil
		case e.Type()&fs.ModeSymlink != 0:
			links = append(links, name)
			return nil
		case !e.Type().IsRegular():
			l.add(name, 0, "", "is "+kindOf(e.Type())+": only plain files are allowed", "replace it by a copy of what it stands for")
			return nil
		}
		if count++; count > MaxFiles {
			l.add(name, 0, "", fmt.Sprintf("the repository has more than %d files", MaxFiles), "keep only manifests in it")
			return fs.SkipAll
		}
		if info, err := e.Info(); err == nil {
			if total += info.Size(); total > MaxBytes {
				l.add(name, 0, "", fmt.Sprintf("the repository has more than %d MiB", MaxBytes>>20), "keep only manifests in it")
				return fs.SkipAll
			}
		}
		l.layout.note(name)
		return nil
	})
	if err != nil {
		l.add(".", 0, "", "read the repository: "+err.Error(), "")
	}
	return links
}

// hidden names belong to tools: .git, .github, .gitignore, editors.
func hidden(name string) bool { return strings.HasPrefix(path.Base(name), ".") }

func kindOf(mode fs.FileMode) string {
	if mode&fs.ModeIrregular != 0 {
		return "a submodule"
	}
	return "a special file"
}

func isYAML(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(path.Ext(name)))
}

// read returns a file that may not be longer than MaxFileBytes.
func (l *loader) read(name string) ([]byte, bool) {
	data, err := ReadFile(l.files, name)
	if err != nil {
		l.add(name, 0, "", err.Error(), "")
		return nil, false
	}
	return data, true
}

// ReadFile is fs.ReadFile for files of at most MaxFileBytes.
func ReadFile(files fs.FS, name string) ([]byte, error) {
	info, err := fs.Stat(files, name)
	if err != nil {
		return nil, shortError(err)
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("is no plain file")
	}
	if info.Size() > MaxFileBytes {
		return nil, fmt.Errorf("has %d bytes, more than %d", info.Size(), MaxFileBytes)
	}
	data, err := fs.ReadFile(files, name)
	return data, shortError(err)
}

// shortError leaves out the path, which a finding names anyway.
func shortError(err error) error {
	var p *fs.PathError
	if errors.As(err, &p) {
		return p.Err
	}
	return err
}

// single returns the one document of a file of ours.
func (l *loader) single(name string) (value, bool) {
	data, ok := l.read(name)
	if !ok {
		return value{}, false
	}
	docs, findings := ParseYAML(name, data)
	l.findings = append(l.findings, findings...)
	docs = withContent(docs)
	if len(findings) > 0 {
		return value{}, false
	}
	if len(docs) > 1 {
		l.add(name, docs[1].Root.Line, "", "has more than one document", "put each app into a folder of its own")
		return value{}, false
	}
	if len(docs) == 0 {
		return value{file: name, out: &l.findings}, true
	}
	v := value{file: name, node: docs[0].Root, out: &l.findings}
	l.objectToOctals(v)
	return v, true
}

var versionPattern = regexp.MustCompile(`^1\.\d{1,3}$`)

func (l *loader) readFleet() {
	if l.layout.fleetFile == "" {
		l.add(FleetFile, 0, "", "there is no fleet.yaml at the root", "write one with the line `fleet: 1`; for a team's repository, use --team; for a fleet in a directory, set spec.path of the Source")
		return
	}
	v, ok := l.single(l.layout.fleetFile)
	if !ok {
		return
	}
	if v.node != nil && !hasKey(v.node, "fleet") && slices.ContainsFunc(
		[]string{"defaultNamespace", "helm", "kustomize", "targetCustomizations"}, func(key string) bool { return hasKey(v.node, key) }) {
		v.finding("is a bundle file of Rancher Fleet",
			"move the bundle into a directory of its own, run `atoll fleet init .`, and plan again to see the bundle's app.yaml")
		return
	}
	fields := v.fields("fleet", "kubernetes", "namespace", "groups", "guards", "strategy", "windows", "freezes", "teams", "todo")
	l.readTodo(fields["todo"])
	if f, ok := fields["fleet"]; !ok || f.integer(1, 1) != 1 {
		v.finding("does not say which convention it follows", "begin with the line `fleet: 1`")
	}
	if f, ok := fields["kubernetes"]; ok {
		if l.fleet.Kubernetes = f.text(); l.fleet.Kubernetes != "" && !versionPattern.MatchString(l.fleet.Kubernetes) {
			f.finding("is no version of Kubernetes", `write it as "1.36", in quotes`)
		}
	}
	l.defaults.namespace = "default"
	if f, ok := fields["namespace"]; ok && !f.null() {
		l.defaults.namespace = f.name()
	}
	if f, ok := fields["guards"]; ok {
		l.defaults.guards = readGuards(f, wire.Guards{})
		l.fleet.guards = l.defaults.guards
	}
	if f, ok := fields["groups"]; ok {
		each(f.fields(), func(name string, v value) { l.readGroup(name, v) })
	}
	if f, ok := fields["strategy"]; ok { // after the groups, which waves name
		l.fleet.Strategy = l.readStrategy(f, Strategy{})
	}
	l.readTeams(fields["teams"])
	others := l.fleet.Selectors
	l.readWindows(fields)
	l.fleet.Selectors = others // windows are checked as Window objects, like those from the API
}

// name reads the name of something in Kubernetes.
func (v value) name() string {
	s := v.text()
	if s != "" && !wire.ValidName(s) {
		v.finding(fmt.Sprintf("%q cannot be a name", s), "use lower case letters, digits and dashes, at most 63")
	}
	return s
}

func (l *loader) readGroup(name string, v value) {
	g := &Group{Name: name, Sites: labels.Nothing(), Line: v.node.Line}
	if !wire.ValidName(name) {
		v.finding(fmt.Sprintf("%q cannot be a name", name), "use lower case letters, digits and dashes")
	}
	fields := v.fields("sites", "variables")
	if f, ok := fields["sites"]; ok {
		g.Sites = l.readSelector(f)
	} else {
		v.finding("does not say which sites it has", "add a selector of labels, as `sites: region=south`")
	}
	if f, ok := fields["variables"]; ok {
		g.Variables = readGiven(f)
	}
	l.fleet.Groups = append(l.fleet.Groups, g)
}

// readSelector reads a selector of labels in kubectl's form.
func (l *loader) readSelector(v value) labels.Selector {
	s, err := labels.Parse(v.text())
	if err != nil {
		v.finding("is no selector of labels: "+err.Error(), "write it as kubectl takes it: region=south,format in (large,small),!closed")
		return labels.Nothing()
	}
	if v.null() {
		v.out = &l.fleet.Warnings
		v.finding("is empty, and selects every site", `write a selector, or "" for all sites`)
	}
	l.fleet.Selectors = append(l.fleet.Selectors, Selector{s, Finding{File: v.file, Line: v.node.Line, Key: v.key}})
	return s
}

// readGiven reads values of variables. A name may begin with an app's name and a dot, and is then for that app alone.
func readGiven(v value) map[string]Given {
	out := map[string]Given{}
	each(v.fields(), func(name string, f value) {
		app, short, dotted := strings.Cut(name, ".")
		if !dotted {
			app, short = "x", name
		}
		if !wire.ValidVariable(short) || !wire.ValidName(app) {
			f.finding("cannot be the name of a variable", "use letters, digits and underscores, with an app's name and a dot before it where one app is meant")
			return
		}
		x := f.any()
		if secrets.IsEncryptedVariable(x) {
			f.finding("is an encrypted value, which belongs to one site and stands in a file of its own", "remove it, and %s", ImportSecrets)
			return
		}
		switch x.(type) {
		case string, int64, bool:
			out[name] = Given{Value: x, File: f.file, Line: f.node.Line, Key: f.key}
		case nil:
			f.finding("has no value", `write one, or "" for empty text; remove the key for the default`)
		default:
			if leadingZero.MatchString(f.node.Value) { // 0489, which is not octal either
				f.finding(f.node.Value+" has a leading zero, so YAML does not read it as a whole number", "leave out the zero for a number, or put it in quotes for text")
				return
			}
			f.finding("must be text, a whole number, true or false", "put other things in quotes")
		}
	})
	return out
}

// checkTogether checks what no file can know alone.
func (l *loader) checkTogether() {
	f := l.fleet
	slices.SortFunc(f.Apps, func(a, b *App) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(f.Sites, func(a, b *Site) int { return strings.Compare(a.Name, b.Name) })
	apps := map[string]*App{}
	for _, a := range f.Apps {
		if other := apps[a.Name]; other != nil {
			l.add(a.File, 0, "name", fmt.Sprintf("app %q is also in %s", a.Name, other.File), "give one of them another name")
			continue
		}
		apps[a.Name] = a
	}
	for _, a := range f.Apps {
		for other := path.Dir(a.Dir); a.Dir != "."; other = path.Dir(other) {
			if i := slices.IndexFunc(f.Apps, func(o *App) bool { return o.Dir == other }); i >= 0 {
				l.add(a.File, 0, "", "is inside of the folder of app "+f.Apps[i].Name, "move one of them out of the other")
			}
			if other == "." {
				break
			}
		}
	}
	l.checkDependencies(apps)
	sites := map[string]*Site{}
	for _, s := range f.Sites {
		if other := sites[s.Name]; other != nil {
			l.add(s.File, s.Line, "site", fmt.Sprintf("site %q is also in %s:%d", s.Name, other.File, other.Line), "keep one of them")
		}
		sites[s.Name] = s
	}
	if !l.knowsVariables() {
		return
	}
	declared := f.teamVariables()
	for _, a := range apps {
		declared = append(declared, slices.Collect(maps.Keys(a.Variables))...)
	}
	slices.Sort(declared)
	for _, g := range f.Groups {
		l.checkGiven(g.Variables, apps, declared)
	}
	for _, s := range f.Sites {
		l.checkGiven(s.Variables, apps, declared)
	}
	for _, file := range l.secretFiles {
		l.checkGiven(map[string]Given{file.Variable: file.at}, apps, declared)
	}
}

// checkGiven finds values that no app asks for: mostly a slip of the pen.
func (l *loader) checkGiven(given map[string]Given, apps map[string]*App, declared []string) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		at := given[name]
		app, short, dotted := strings.Cut(name, ".")
		known := declared
		if dotted {
			a := apps[app]
			if a == nil && slices.Contains(l.fleet.teamVariables(), short) {
				continue // a team's app, which must not be able to refuse the platform's commit by going away
			}
			if a == nil {
				l.findings = append(l.findings, at.Finding(fmt.Sprintf("there is no app %q", app), didYouMean(app, slices.Sorted(maps.Keys(apps)), "name an app of this repository")))
				continue
			}
			known = slices.Sorted(maps.Keys(a.Variables))
		} else {
			short = name
		}
		if !slices.Contains(known, short) {
			l.findings = append(l.findings, at.Finding(fmt.Sprintf("no app declares a variable %q", short), didYouMean(short, known, "declare it under variables in an app.yaml, or take it away")))
		}
	}
}

func didYouMean(name string, known []string, otherwise string) string {
	if near := config.Nearest(name, known); near != "" {
		return "did you mean " + near + "?"
	}
	return otherwise
}

// checkDependencies finds apps that do not exist, and circles.
func (l *loader) checkDependencies(apps map[string]*App) {
	const onTheWay, done = 1, 2
	state := map[string]int{}
	var visit func(a *App, trail []string)
	visit = func(a *App, trail []string) {
		trail = append(trail, a.Name)
		if state[a.Name] == onTheWay {
			l.add(a.File, a.DependsLine, "dependsOn", "goes in a circle: "+strings.Join(trail[slices.Index(trail, a.Name):], " -> "), "take one of these dependencies away")
			return
		}
		if state[a.Name] == done {
			return
		}
		state[a.Name] = onTheWay
		for _, on := range a.DependsOn {
			if other := apps[on]; other != nil {
				visit(other, trail)
			} else if l.knowsApps() && l.team == nil {
				l.add(a.File, a.DependsLine, "dependsOn", fmt.Sprintf("there is no app %q", on), didYouMean(on, slices.Sorted(maps.Keys(apps)), "name an app of this repository"))
			}
		}
		state[a.Name] = done
	}
	for _, name := range slices.Sorted(maps.Keys(apps)) {
		visit(apps[name], nil)
	}
}
