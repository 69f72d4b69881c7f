package repo

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/expression"
)

// Engine is how an app's files become objects.
type Engine string

// The engines.
const (
	Raw       Engine = "raw"
	Kustomize Engine = "kustomize"
	Helm      Engine = "helm"
)

// App is a folder with an app.yaml.
type App struct {
	Name      string
	Dir       string // of app.yaml
	File      string // app.yaml
	Namespace string // for objects that name none
	Engine    Engine
	Path      string // folder or chart, from the root of the repository
	Archive   *Archive
	Chart     *Chart // nil unless the chart is in a chart repository or a registry
	Release   string // Helm's name for what it installs
	Values    []Values
	Targets   []Target // none: every site
	Overlays  []Overlay
	Variables map[string]Variable
	DependsOn []string
	Health    []wire.HealthRule
	Guards    wire.Guards
	Strategy  Strategy
	Adaptation
	Images []ListedImage
	// Repin asks, whenever it changes, for the digests that the app's tags have now.
	Repin string
	// Require selects the only sites at which the app may run. Nil: any site.
	Require     labels.Selector
	RequireLine int
	// Team owns the app, and Files is that team's repository. Both are nil for the platform's apps.
	Team  *Team
	Files fs.FS
	// GuardOf is set for the generated app that holds a team's namespaces and bounds.
	GuardOf *Team

	DependsLine, HealthLine int
}

// Archive is where an app's files are when not in the repository.
type Archive struct {
	URL      string
	Checksum string // sha256:HEX
	Path     string // inside of the archive
	Line     int
}

// Values are values of a Helm chart: a file, or written in place.
type Values struct {
	File   string
	Inline map[string]any
	Line   int
	Text   string // Inline as YAML, for Helm's own parser
}

// Target is a choice of sites: those that match the selector and are in the cohort, where one is named.
type Target struct {
	Sites  labels.Selector
	Cohort string
}

// Overlay is what some sites have differently. All that match apply, in order.
type Overlay struct {
	Name   string
	Target Target
	Path   string // kustomize: built in place of the app's path; raw: its objects replace those of the same name, or come in addition
	Values []Values
	Line   int

	Patches []Patch // applied after the app's own
	Chart   *Chart  // replaces the app's; nil keeps it
}

// Variable declares what sites may say, and what values make sense.
type Variable struct {
	wire.Variable
	OneOf    []any
	Pattern  *regexp.Regexp
	Min, Max *int64
	Line     int
}

// Check says what is wrong with a value, or "".
func (v Variable) Check(x any) (text, try string) {
	if text, try = v.checkSecrecy(x); text != "" {
		return text, try
	}
	x, err := wire.Typed(v.Type, x)
	if err != nil {
		return err.Error(), "write a value of type " + v.Type
	}
	if len(v.OneOf) > 0 && !slices.Contains(v.OneOf, x) {
		return fmt.Sprintf("%v is not one of %v", x, v.OneOf), "use one of these"
	}
	if s, ok := x.(string); ok && v.Pattern != nil && !v.Pattern.MatchString(s) {
		return fmt.Sprintf("%q does not match %s", s, v.Pattern), "write it as the pattern wants"
	}
	switch n, ok := x.(int64); {
	case ok && v.Min != nil && n < *v.Min:
		return fmt.Sprintf("%d is out of bounds", n), fmt.Sprintf("write at least %d, the min of the variable", *v.Min)
	case ok && v.Max != nil && n > *v.Max:
		return fmt.Sprintf("%d is out of bounds", n), fmt.Sprintf("write at most %d, the max of the variable", *v.Max)
	}
	return "", ""
}

func labelSet(l map[string]string) labels.Set { return labels.Set(l) }

// Matches tells whether a site is meant.
func (t Target) Matches(siteLabels map[string]string, cohorts []string) bool {
	return (t.Sites == nil || t.Sites.Matches(labelSet(siteLabels))) && (t.Cohort == "" || slices.Contains(cohorts, t.Cohort))
}

// Wants tells whether a site gets the app.
func (a *App) Wants(siteLabels map[string]string, cohorts []string) bool {
	if !a.Permits(siteLabels) || a.Team != nil && !a.Team.Sites.Matches(labelSet(siteLabels)) {
		return false
	}
	return len(a.Targets) == 0 || slices.ContainsFunc(a.Targets, func(t Target) bool { return t.Matches(siteLabels, cohorts) })
}

// OverlaysFor returns the indexes of the overlays of a site. Sites with equal ones share a variant.
func (a *App) OverlaysFor(siteLabels map[string]string, cohorts []string) []int {
	var all []int
	for i, o := range a.Overlays {
		if o.Target.Matches(siteLabels, cohorts) {
			all = append(all, i)
		}
	}
	return all
}

func (l *loader) readApp(file string) {
	v, ok := l.single(file)
	if !ok {
		return
	}
	a := &App{Dir: path.Dir(file), File: file, Namespace: l.defaults.namespace, Guards: l.defaults.guards, Strategy: l.fleet.Strategy, Variables: map[string]Variable{}}
	a.Name = path.Base(a.Dir)
	fields := v.fields("name", "description", "namespace", "engine", "path", "archive", "chart", "release", "values", "valuesFiles", "targets", "overlays", "variables", "dependsOn", "health", "guards", "strategy",
		"patches", "apiVersions", "namespaceLabels", "substitute", "restartOnConfigChange", "allow", "images", "repin", "require", "runHooks", "todo")
	l.readTodo(fields["todo"])
	if l.team != nil {
		l.readTeamKeys(a, v, fields)
	}
	if f, ok := fields["name"]; ok {
		a.Name = f.name()
	}
	if f, ok := fields["description"]; ok {
		f.text()
	}
	if !wire.ValidName(a.Name) {
		l.add(file, 0, "name", fmt.Sprintf("%q cannot be the name of an app", a.Name), "use lower case letters, digits and dashes for the folder, or add `name:`")
	}
	if f, ok := fields["namespace"]; ok && !f.null() {
		a.Namespace = f.name()
	}
	a.Release = a.Name
	if f, ok := fields["release"]; ok {
		a.Release = f.name()
	}
	if f, ok := fields["guards"]; ok {
		a.Guards = readGuards(f, a.Guards)
	}
	if f, ok := fields["strategy"]; ok {
		a.Strategy = l.readStrategy(f, a.Strategy)
	}
	if f, ok := fields["dependsOn"]; ok {
		a.DependsOn, a.DependsLine = f.texts(), f.node.Line
	}
	if f, ok := fields["variables"]; ok {
		each(f.fields(), func(name string, f value) { readVariable(a, name, f) })
	}
	if f, ok := fields["targets"]; ok {
		for _, t := range f.list() {
			a.Targets = append(a.Targets, l.readTarget(t, t.fields("sites", "group", "cohort")))
		}
	}
	if f, ok := fields["health"]; ok {
		a.HealthLine = f.node.Line
		for _, r := range f.list() {
			a.Health = append(a.Health, readHealth(a, r))
		}
	}
	l.readEngine(a, v, fields)
	l.readAdaptation(a, fields)
	readImages(a, fields)
	l.readRequire(a, fields)
	if f, ok := fields["overlays"]; ok {
		for _, o := range f.list() {
			l.readOverlay(a, o)
		}
	}
	l.fleet.Apps = append(l.fleet.Apps, a)
}

func (l *loader) readEngine(a *App, v value, fields map[string]value) {
	a.Path = a.Dir
	if f, ok := fields["archive"]; ok {
		a.Archive = readArchive(f)
	}
	a.Chart = readChart(fields)
	if f, ok := fields["path"]; ok {
		if a.Archive != nil {
			f.finding("says nothing when there is an archive", "write path below archive")
		} else {
			a.Path = l.folder(a, f)
		}
	}
	if f, ok := fields["engine"]; ok {
		a.Engine = Engine(f.text())
		if !slices.Contains([]Engine{Raw, Kustomize, Helm}, a.Engine) {
			f.finding(fmt.Sprintf("there is no engine %q", a.Engine), "use raw, kustomize or helm")
		}
	} else if a.Chart != nil {
		a.Engine = Helm
	} else if a.Archive == nil {
		a.Engine = l.guessEngine(a.Path)
	} else {
		v.finding("does not name its engine", "add `engine: helm`, raw or kustomize: an archive is not looked into")
	}
	a.Values = l.readValues(a, fields)
	for _, only := range []string{"values", "valuesFiles", "release"} {
		if f, ok := fields[only]; ok && a.Engine != Helm {
			f.finding("is only for Helm, and this app's engine is "+string(a.Engine), "set path to the directory of Chart.yaml, or take it away")
		}
	}
}

func (l *loader) guessEngine(dir string) Engine {
	for _, name := range []string{"kustomization.yaml", "kustomization.yml", "Kustomization"} {
		if _, err := fs.Stat(l.files, path.Join(dir, name)); err == nil {
			return Kustomize
		}
	}
	if _, err := fs.Stat(l.files, path.Join(dir, "Chart.yaml")); err == nil {
		return Helm
	}
	return Raw
}

// inside resolves a path that stands in a file of the app. Nothing outside of the repository can be named.
func (l *loader) inside(a *App, v value) string {
	text := v.text()
	p := path.Join(a.Dir, text)
	if text == "" || path.IsAbs(text) || strings.ContainsAny(text, "\\\x00") || !fs.ValidPath(p) {
		v.finding(fmt.Sprintf("%q leads out of the repository", text), "name a path below the folder of app.yaml, or with ../ one elsewhere in the repository")
		return ""
	}
	return p
}

func (l *loader) folder(a *App, v value) string {
	p := l.inside(a, v)
	if p == "" {
		return a.Dir
	}
	if info, err := fs.Stat(l.files, p); err != nil || !info.IsDir() {
		v.finding(fmt.Sprintf("there is no folder %s", p), "name a folder of the repository")
	}
	return p
}

func (l *loader) readValues(a *App, fields map[string]value) []Values {
	var all []Values
	if f, ok := fields["valuesFiles"]; ok {
		for _, item := range f.list() {
			p := l.inside(a, item)
			if info, err := fs.Stat(l.files, p); p != "" && (err != nil || !info.Mode().IsRegular()) {
				item.finding(fmt.Sprintf("there is no file %s", p), "name a file of the repository")
			}
			all = append(all, Values{File: p, Line: item.node.Line})
		}
	}
	if f, ok := fields["values"]; ok {
		if m, ok := f.any().(map[string]any); ok {
			all = append(all, Values{Inline: m, Line: f.node.Line, Text: yamlText(f.node)})
		} else {
			f.finding("must be a mapping", "write values as in values.yaml of the chart")
		}
	}
	return all
}

var checksumPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

func readArchive(v value) *Archive {
	ar := &Archive{Path: "."}
	if v.node != nil {
		ar.Line = v.node.Line
	}
	fields := v.fields("url", "checksum", "path")
	if f, ok := fields["url"]; ok {
		ar.URL = f.text()
		if !strings.HasPrefix(ar.URL, "https://") {
			f.finding("must begin with https://", "use an address of a server with TLS")
		}
	} else {
		v.finding("has no url", "add the address of a .tgz, .tar.zst or .zip")
	}
	if f, ok := fields["checksum"]; ok {
		ar.Checksum = f.text()
		if !checksumPattern.MatchString(ar.Checksum) {
			f.finding("is no checksum", "write sha256: and 64 hexadecimal digits, as sha256sum prints them")
		}
	} else {
		v.finding("has no checksum", "add `checksum: sha256:...`, as sha256sum prints it: what an address gives may change, a release may not")
	}
	if f, ok := fields["path"]; ok {
		if ar.Path = path.Clean(f.text()); !fs.ValidPath(ar.Path) {
			f.finding("leads out of the archive", "name a folder inside of it")
		}
	}
	return ar
}

// readTarget reads which sites are meant. fields are those of the target itself or of an overlay that has the same keys.
func (l *loader) readTarget(v value, fields map[string]value) Target {
	var t Target
	f, bySites := fields["sites"]
	if bySites {
		t.Sites = l.readSelector(f)
	}
	g, byGroup := fields["group"]
	if byGroup {
		name := g.text()
		group := l.fleet.group(name)
		switch {
		case bySites:
			g.finding("stands beside sites", "use one of them; list two targets to choose both")
		case l.team != nil:
			g.finding("is not for a team's app: groups are the platform's", "choose sites by their labels, as `sites: format=large`")
		case group == nil:
			g.finding(fmt.Sprintf("fleet.yaml has no group %q", name), "%s", didYouMean(name, l.fleet.groupNames(), "add it under groups in fleet.yaml"))
		default:
			t.Sites = group.Sites
		}
	}
	c, byCohort := fields["cohort"]
	if byCohort {
		t.Cohort = c.name()
	}
	if !bySites && !byGroup && !byCohort {
		v.finding("does not say which sites are meant", "add `sites: region=south`, `group: NAME` or `cohort: NAME`")
	}
	return t
}

func (l *loader) readOverlay(a *App, v value) {
	fields := v.fields("name", "sites", "group", "cohort", "path", "values", "valuesFiles", "patches", "chart")
	o := Overlay{Target: l.readTarget(v, fields), Line: v.node.Line}
	if f, ok := fields["name"]; ok {
		o.Name = f.name()
	}
	if o.Name == "" {
		v.finding("has no name", "add `name: large`: plans show it")
	}
	if f, ok := fields["path"]; ok {
		if a.Engine == Helm {
			f.finding("is not for Helm charts", "use values or valuesFiles")
		}
		o.Path = l.folder(a, f)
	}
	o.Values = l.readValues(a, fields)
	if len(o.Values) > 0 && a.Engine != Helm {
		v.finding("has values, and the engine is "+string(a.Engine), "use path")
	}
	o.Patches, o.Chart = l.readPatches(a, fields), readOverlayChart(a, fields)
	if len(o.Values) == 0 && o.Path == "" && len(o.Patches) == 0 && o.Chart == nil {
		v.finding("changes nothing", "add path (raw, kustomize), values or chart (helm), or patches")
	}
	a.Overlays = append(a.Overlays, o)
}

func readVariable(a *App, name string, v value) {
	x := Variable{Line: v.node.Line}
	if !wire.ValidVariable(name) {
		v.finding("cannot be the name of a variable", "use letters, digits and underscores, at most 63")
	}
	if name == VariableSite || name == VariableTimeZone {
		v.finding("is known without being declared", "take it away, or use another name")
	}
	fields := v.fields("type", "default", "required", "description", "oneOf", "pattern", "min", "max")
	if f, ok := fields["description"]; ok {
		f.text()
	}
	f, ok := fields["type"]
	if ok {
		x.Type = f.text()
	}
	if x.Type == TypeSecret {
		readSecretVariable(&x, fields)
	}
	if !slices.Contains([]string{wire.TypeString, wire.TypeInt, wire.TypeBool}, x.Type) {
		at := v
		if ok {
			at = f
		}
		at.finding(fmt.Sprintf("%q is no type", x.Type), "use string, int, bool or secret")
		return
	}
	if f, ok := fields["required"]; ok {
		x.Required = f.boolean()
	}
	readBounds(&x, fields)
	if f, ok := fields["default"]; ok {
		x.Default = f.any()
		if text, try := x.Check(x.Default); text != "" {
			f.finding(text, "%s", try)
		}
		if x.Required {
			f.finding("is never used, because the variable is required", "take default or required away")
		}
	}
	a.Variables[name] = x
}

func readBounds(x *Variable, fields map[string]value) {
	if f, ok := fields["oneOf"]; ok {
		for _, item := range f.list() {
			typed, err := wire.Typed(x.Type, item.any())
			if err != nil {
				item.finding(err.Error(), "write values of the variable's type")
			}
			x.OneOf = append(x.OneOf, typed)
		}
	}
	if f, ok := fields["pattern"]; ok {
		p, err := regexp.Compile(f.text())
		if err != nil {
			f.finding("is no regular expression: "+err.Error(), "write it in RE2's form, in single quotes")
		}
		if x.Pattern = p; x.Type != wire.TypeString {
			f.finding("is only for strings", "use min and max")
		}
	}
	for key, to := range map[string]**int64{"min": &x.Min, "max": &x.Max} {
		if f, ok := fields[key]; ok {
			n := f.integer(-1<<53, 1<<53)
			if *to = &n; x.Type != wire.TypeInt {
				f.finding("is only for int", "use oneOf or pattern")
			}
		}
	}
}

// Variables that every app may use without declaring them.
const (
	VariableSite     = "site"
	VariableTimeZone = "timezone"
)

func readGuards(v value, g wire.Guards) wire.Guards {
	fields := v.fields("keepOnRemoval", "allowDelete", "maxDeletePercent")
	if f, ok := fields["keepOnRemoval"]; ok {
		g.KeepOnRemoval = f.boolean()
	}
	if f, ok := fields["allowDelete"]; ok {
		known := wire.GuardedKinds()
		g.AllowDelete = nil
		for _, item := range f.list() {
			entry := item.text()
			kind, _, _ := strings.Cut(entry, "/") // Kind, Kind/name or Kind/namespace/name
			if !slices.Contains(known, kind) {
				item.finding(fmt.Sprintf("%q is not guarded", kind), "%s", didYouMean(kind, known, "use "+strings.Join(known, ", ")))
			}
			g.AllowDelete = append(g.AllowDelete, entry)
		}
	}
	if f, ok := fields["maxDeletePercent"]; ok {
		g.MaxDeletePercent = int(f.integer(1, 100))
	}
	return g
}

func readHealth(a *App, v value) wire.HealthRule {
	var r wire.HealthRule
	fields := v.fields("name", "timeout", "cel", "http", "job", "metrics")
	if f, ok := fields["name"]; ok {
		r.Name = f.name()
	}
	if r.Name == "" {
		v.finding("has no name", "add `name: answers`: reports show it")
	}
	if f, ok := fields["timeout"]; ok {
		r.Timeout = f.duration(time.Second, 24*time.Hour)
	}
	kinds := 0
	if f, ok := fields["cel"]; ok {
		kinds++
		r.CEL = readCEL(a, f)
	}
	if f, ok := fields["http"]; ok {
		kinds++
		r.HTTP = readHTTP(a, f)
	}
	if f, ok := fields["job"]; ok {
		kinds++
		r.Job = &wire.JobRule{Namespace: a.Namespace}
		inner := f.fields("namespace", "name")
		r.Job.Name = inner["name"].required(f, "name")
		if n, ok := inner["namespace"]; ok {
			r.Job.Namespace = n.name()
		}
	}
	if f, ok := fields["metrics"]; ok {
		kinds++
		r.Metrics = readMetrics(a, r.Name, f)
	}
	if kinds != 1 {
		v.finding("needs exactly one of cel, http, job and metrics", "write one rule for each")
	}
	return r
}

// required is text that must be there; parent is where it is missed.
func (v value) required(parent value, key string) string {
	if v.node == nil {
		parent.finding("has no "+key, "add `%s:`", key)
		return ""
	}
	return v.text()
}

func readCEL(a *App, v value) *wire.CELRule {
	f := v.fields("apiVersion", "kind", "namespace", "name", "healthy", "failed")
	c := &wire.CELRule{Namespace: a.Namespace}
	c.APIVersion = f["apiVersion"].required(v, "apiVersion")
	c.Kind = f["kind"].required(v, "kind")
	c.Name = f["name"].required(v, "name")
	c.Healthy = f["healthy"].required(v, "healthy")
	if x, ok := f["namespace"]; ok {
		c.Namespace = x.text()
	}
	if x, ok := f["failed"]; ok {
		c.Failed = x.text()
	}
	for key, text := range map[string]string{"healthy": c.Healthy, "failed": c.Failed} {
		if text == "" {
			continue
		}
		if _, err := expression.Compile(text); err != nil {
			f[key].finding(err.Error(), "write an expression over object that is true or false, as object.status.readyReplicas >= 1")
		}
	}
	return c
}

func readHTTP(a *App, v value) *wire.HTTPRule {
	f := v.fields("namespace", "service", "port", "path", "status")
	h := &wire.HTTPRule{Namespace: a.Namespace, Path: "/"}
	h.Service = f["service"].required(v, "service")
	if x, ok := f["namespace"]; ok {
		h.Namespace = x.name()
	}
	if x, ok := f["port"]; ok {
		h.Port = int(x.integer(1, 65535))
	} else {
		v.finding("has no port", "add the port of the Service")
	}
	if x, ok := f["path"]; ok {
		if h.Path = x.text(); !strings.HasPrefix(h.Path, "/") {
			x.finding("must begin with /", "write it as /healthz")
		}
	}
	if x, ok := f["status"]; ok {
		h.Status = int(x.integer(100, 599))
	}
	return h
}
