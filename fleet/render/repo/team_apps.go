package repo

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// Whether a team's repository loads never depends on the platform's or another team's, so nobody's push can make
// another's accepted commit unreadable. Rules that involve two of them are objections, which refuse only a new commit.

// TeamsFolder holds a directory for each team in the commits that the hub composes.
const TeamsFolder = ".teams"

// TeamFiles returns the repository of a team in a composed commit, or nil if the commit is nil or has none.
func TeamFiles(composed fs.FS, name string) fs.FS {
	if composed == nil {
		return nil
	}
	dir := TeamsFolder + "/" + name
	if info, err := fs.Stat(composed, dir); err != nil || !info.IsDir() {
		return nil
	}
	return subFS{composed, dir}
}

// LoadWithTeams is Load with the teams' repositories from elsewhere. filesOf returns nil for a team that has none yet.
func LoadWithTeams(files fs.FS, filesOf func(team string) fs.FS) (*Fleet, Findings) {
	return (&loader{files: files}).loadWithTeams(filesOf)
}

func (l *loader) loadWithTeams(filesOf func(team string) fs.FS) (*Fleet, Findings) {
	f, findings := l.load()
	if f == nil || len(f.Teams) == 0 {
		return f, findings
	}
	for _, t := range f.Teams {
		if own := filesOf(t.Name); own != nil {
			var more Findings
			t.own, more = (&loader{files: own, platform: f, team: t}).load()
			findings = append(findings, more...)
		}
	}
	f.joinTeams()
	return f, findings.Sorted()
}

// LoadTeam reads a team's repository alone, without the rules that fleet.yaml has for the team.
func LoadTeam(files fs.FS, name string) (*Fleet, Findings) {
	t := &Team{}
	t.Name = name
	return (&loader{files: files, platform: &Fleet{}, team: t}).load()
}

// Of returns the fleet as one owner's commit is checked: with only the apps and files of that team, or of the platform
// for "". It is nil for a team that is not declared, or whose repository is missing or unreadable.
func (f *Fleet) Of(owner string) *Fleet {
	part := *f
	if owner != "" {
		t := f.Team(owner)
		if t == nil || t.own == nil {
			return nil
		}
		part = *t.own
		part.Kubernetes, part.Groups, part.Strategy, part.Sites, part.Owner = f.Kubernetes, f.Groups, f.Strategy, f.Sites, t
	}
	part.Apps = slices.DeleteFunc(slices.Clone(f.Apps), func(a *App) bool { return a.TeamName() != owner })
	return &part
}

// AfterHandover is Of as it will be once the platform has removed its copies of a team's apps. It is nil if no app of
// the team waits for that.
func (f *Fleet) AfterHandover(owner string) *Fleet {
	t := f.Team(owner)
	if t == nil || len(t.waiting) == 0 {
		return nil
	}
	part := f.Of(owner)
	part.Apps = append(part.Apps, t.waiting...)
	slices.SortFunc(part.Apps, func(a, b *App) int { return strings.Compare(a.Name, b.Name) })
	return part
}

// Waiting returns the team's apps that wait for a handover. t may be nil.
func (t *Team) Waiting() []*App {
	if t == nil {
		return nil
	}
	return t.waiting
}

// inherit takes from the platform what a team's repository does not say.
func (l *loader) inherit() {
	l.defaults.guards, l.fleet.Strategy = l.platform.guards, l.platform.Strategy
	l.fleet.Strategy.Hold, l.fleet.Strategy.IgnoreVerdict = false, false
	const try = "remove the file: a team's repository holds only apps and fleet.lock"
	for _, file := range append([]string{l.layout.fleetFile}, l.layout.siteFiles...) {
		if file != "" {
			l.add(file, 0, "", "belongs to the platform's repository", try)
		}
	}
	if len(l.appFiles) > MaxTeamApps {
		l.add(l.appFiles[MaxTeamApps], 0, "", fmt.Sprintf("a team has at most %d apps", MaxTeamApps), "join small apps that always go together")
	}
	entries := 0
	_ = fs.WalkDir(l.files, ".", func(name string, e fs.DirEntry, err error) error { // the first walk has reported errors
		if err == nil && e.IsDir() && name == ".git" {
			return fs.SkipDir
		}
		if entries++; entries > MaxTeamFiles || strings.Count(name, "/") > 32 {
			l.add(".", 0, "", fmt.Sprintf("a team's repository has at most %d files and directories, nested at most 32 deep", MaxTeamFiles),
				"keep only manifests in it")
			return fs.SkipAll
		}
		return nil
	})
}

// readTeamKeys refuses the keys of app.yaml that only the platform may use, and takes them out of fields.
func (l *loader) readTeamKeys(a *App, v value, fields map[string]value) {
	a.Team, a.Files = l.team, l.files
	if fields["namespace"].null() { // a default would move the app whenever the platform edits the list
		v.finding("does not name its namespace", "add `namespace: NAME`, with one of the team's namespaces")
	}
	for _, key := range []string{"namespaceLabels", "require"} {
		if f, ok := fields[key]; ok {
			f.finding("is not for a team's app", "remove it: the team's entry in fleet.yaml decides about namespaces and sites")
			delete(fields, key)
		}
	}
	strategy := fields["strategy"].fields("progressDeadline", "extraBake", "overlap", "rollback")
	delete(fields, "strategy")
	if f, ok := strategy["overlap"]; ok {
		a.Strategy.Queue = readOverlap(f)
	}
	if f, ok := strategy["rollback"]; ok {
		a.Strategy.Hold = readRollback(f)
	}
	if f, ok := strategy["progressDeadline"]; ok {
		a.Strategy.Deadline = f.duration(time.Second, 24*time.Hour)
	}
	if f, ok := strategy["extraBake"]; ok {
		extra := f.duration(0, 31*24*time.Hour)
		a.Strategy.Waves = slices.Clone(a.Strategy.Waves)
		for i := range a.Strategy.Waves {
			a.Strategy.Waves[i].Bake += extra
		}
		if f.out = &l.fleet.Warnings; len(a.Strategy.Waves) == 0 {
			f.finding("has no effect, because the fleet has no waves", "ask the platform for waves in fleet.yaml")
		}
	}
}

// joinTeams adds each team's guard app and own apps to the platform's.
func (f *Fleet) joinTeams() {
	byName := map[string]*App{}
	for _, a := range f.Apps {
		byName[a.Name] = a
	}
	platform := maps.Clone(byName)
	for _, t := range f.Teams {
		guard := &App{
			Name: team.GuardApp(t.Name), Dir: ".", File: FleetFile, Engine: Raw, GuardOf: t, Strategy: f.Strategy,
			Targets: []Target{{Sites: t.Sites}}, Variables: map[string]Variable{},
			Guards: wire.Guards{MaxDeletePercent: 100}, // what the platform revokes must go
		}
		guard.Substitution = wire.SubstituteOff
		if other := byName[guard.Name]; other != nil {
			f.Objections = append(f.Objections, Finding{File: other.File, Key: "name",
				Text: "atoll needs the name " + guard.Name + " for the namespaces of team " + t.Name, Try: "give the app or the team another name"})
			continue
		}
		byName[guard.Name] = guard
	}
	for _, t := range f.Teams {
		if t.own == nil {
			continue
		}
		for _, a := range t.own.Apps {
			if f.admit(a, byName[a.Name]) {
				byName[a.Name] = a
			} else if !slices.Contains(t.waiting, a) {
				continue
			}
			a.checkBounds(platform)
			a.DependsOn = slices.Compact(slices.Sorted(slices.Values(append(a.DependsOn, team.GuardApp(t.Name)))))
		}
	}
	f.Apps = slices.SortedFunc(maps.Values(byName), func(a, b *App) int { return strings.Compare(a.Name, b.Name) })
	if len(f.Apps) <= wire.MaxApps {
		return
	}
	tooMany := Finding{File: ".", Text: fmt.Sprintf("the fleet would have more than %d apps", wire.MaxApps), Try: "join small apps that always go together"}
	f.Objections = append(f.Objections, tooMany)
	for _, t := range f.Teams {
		t.object(tooMany)
	}
}

func (t *Team) object(f Finding) {
	if t.own != nil {
		t.own.Objections = append(t.own.Objections, f)
	}
}

// admit decides whether a team's app is released. other has the same name, or is nil.
//
// The platform's copy of an app wins for as long as it exists. That is how an app changes hands without being deleted.
func (f *Fleet) admit(a, other *App) bool {
	t := a.Team
	switch {
	case !slices.Contains(t.Spec.Namespaces, a.Namespace):
		t.object(Finding{File: a.File, Key: "namespace", Text: a.Namespace + " is not a namespace of team " + t.Name,
			Try: "use " + strings.Join(t.Spec.Namespaces, " or ") + ", or ask the platform for the namespace"})
	case other == nil:
		return true
	case other.Team == nil && other.Namespace == a.Namespace:
		t.waiting = append(t.waiting, a)
		t.own.Warnings = append(t.own.Warnings, Finding{File: a.File, Text: "is not released yet, because the platform has an app " + a.Name,
			Try: "ask the platform to remove its copy; yours then takes over its objects"})
	default:
		const taken, try = " is taken: the names of apps are fleet-wide", "choose another, such as "
		t.object(Finding{File: a.File, Key: "name", Text: "the name " + a.Name + taken, Try: try + t.Name + "-" + a.Name})
		at := Finding{File: other.File, Key: "name", Text: "the name " + a.Name + taken, Try: try + other.TeamName() + "-" + a.Name}
		if other.Team != nil {
			other.Team.object(at)
			at.File, at.Key = FleetFile, "teams."+other.Team.Name
		}
		at.Text, at.Try = "team "+t.Name+" has an app "+a.Name+" too, in namespace "+a.Namespace, "give one of the apps another name"
		f.Objections = append(f.Objections, at)
	}
	return false
}

// checkBounds objects to what app.yaml asks for beyond the team's entry in fleet.yaml.
func (a *App) checkBounds(platform map[string]*App) {
	t := a.Team
	for _, name := range slices.Sorted(maps.Keys(a.Variables)) {
		if !a.reads(name) {
			t.object(Finding{File: a.File, Line: a.Variables[name].Line, Key: "variables." + name,
				Text: "team " + t.Name + " may not read this variable", Try: "ask the platform to list it under the team's variables in fleet.yaml"})
		}
	}
	for _, on := range a.DependsOn {
		if platform[on] == nil && on != team.GuardApp(t.Name) && !slices.ContainsFunc(t.own.Apps, func(own *App) bool { return own.Name == on }) {
			t.object(Finding{File: a.File, Line: a.DependsLine, Key: "dependsOn", Text: fmt.Sprintf("there is no app %q", on),
				Try: "name an app of this repository or of the platform"})
		}
	}
	for _, rule := range a.Health {
		if namespace := namespaceOfRule(rule); !slices.Contains(t.Spec.Namespaces, namespace) {
			t.object(Finding{File: a.File, Line: a.HealthLine, Key: "health",
				Text: fmt.Sprintf("rule %s looks outside the namespaces of team %s", rule.Name, t.Name), Try: "use " + strings.Join(t.Spec.Namespaces, " or ")})
		}
	}
}

func namespaceOfRule(r wire.HealthRule) string {
	switch {
	case r.CEL != nil:
		return r.CEL.Namespace
	case r.HTTP != nil:
		return r.HTTP.Namespace
	case r.Job != nil:
		return r.Job.Namespace
	case r.Metrics != nil:
		return r.Metrics.Namespace
	}
	return ""
}

// subFS is a directory as a root that no path leaves. Unlike fs.Sub it has Stat, which a Git tree answers without
// reading the file, and for links too.
type subFS struct {
	files fs.FS
	dir   string
}

func within[T any](s subFS, name string, do func(fs.FS, string) (T, error)) (result T, err error) {
	switch {
	case !fs.ValidPath(name):
		return result, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	case name == ".":
		result, err = do(s.files, s.dir)
	default:
		result, err = do(s.files, s.dir+"/"+name)
	}
	if at, ok := errors.AsType[*fs.PathError](err); ok {
		err = &fs.PathError{Op: at.Op, Path: name, Err: at.Err}
	}
	return result, err
}

func (s subFS) Open(name string) (fs.File, error)          { return within(s, name, fs.FS.Open) }
func (s subFS) ReadFile(name string) ([]byte, error)       { return within(s, name, fs.ReadFile) }
func (s subFS) ReadDir(name string) ([]fs.DirEntry, error) { return within(s, name, fs.ReadDir) }
func (s subFS) Stat(name string) (fs.FileInfo, error)      { return within(s, name, fs.Stat) }
func (s subFS) Lstat(name string) (fs.FileInfo, error)     { return within(s, name, fs.Lstat) }
func (s subFS) ReadLink(name string) (string, error)       { return within(s, name, fs.ReadLink) }
