// Package render turns a fleet repository into bundles: one for each app and each distinct set of inputs (a variant), shared by all sites with
// equal inputs. What differs from site to site, the typed variables, stays open and is filled in by the sites.
//
// Rendering is a pure function of the files, the sites and the archives named by checksum: the same commit gives the same digests on every hub and on
// the laptop of whoever runs `atoll fleet plan`. Nothing is fetched but through Renderer.Archives and Renderer.Remote. All that is wrong is found in one go, with
// file, line and key: YAML, kinds and keys (package schema), variables of every site, secrets in clear text, two apps that own one object.
package render

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"sigs.k8s.io/kustomize/api/types"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Site is a site that the hub knows.
type Site struct {
	Name      string
	Labels    map[string]string
	Variables map[string]any // string, int64, bool or json.Number
	TimeZone  string
	// Kubernetes is the version that the site runs, as v1.36.3, when it is known. Objects must suit the oldest and the newest.
	Kubernetes string
	Offline    bool // for the plan: it will get this later
	// Capability is the site's capability level. Nil is the level of this binary.
	Capability *int
	// Architectures are those of the site's nodes, as amd64, when they are known.
	Architectures []string
	// Nodes is how many the site has; 0 when that is not known.
	Nodes int
	// Adopted marks a cluster that atoll does not run.
	Adopted bool
	// NodeSizes are those of all its nodes, when they are known.
	NodeSizes []NodeSize
	// VirtualIP is the address in force, and ServerVIP the servers' vip setting, when they are known.
	VirtualIP, ServerVIP string
	// Atoll is the version that the site runs, when it is known.
	Atoll string
	// OtherKubernetes lists the versions of servers that differ from Kubernetes, as during an upgrade.
	OtherKubernetes []string
}

// Index is what sites were told to run before, for the plan.
type Index struct {
	Sites map[string]map[string]wire.Digest // by site and app
	// Values are those of variables, by site and app, as AppAt has them. Without them the plan does not see where only values change.
	Values map[string]map[string]map[string]any
	// ValuesAt takes the place of Values, which needs a large map for every site.
	ValuesAt func(site, app string) map[string]any
	Bundle   func(wire.Digest) ([]byte, error)
	// Running says what a site runs of an app, for the check of updates. Nil: every site runs what Sites has.
	Running func(site, app string) Running
	// Known means that an object which Sites lacks is new. Without it, a hazard is only a warning.
	Known bool

	unplanned bool // the caller needs only the warnings of the plan
}

// AppAt is one app on one site.
type AppAt struct {
	App       string
	Digest    wire.Digest
	Size      int64
	Variables map[string]any // what the site says; defaults are in the bundle
	// Unfit is why the site cannot run the app as it is, with the remedy: it keeps what it has. Empty for nearly all.
	Unfit string
}

// Variant is one rendering of an app.
type Variant struct {
	App    string      `json:"app"`
	Name   string      `json:"name"` // of its overlays, or base
	Digest wire.Digest `json:"digest"`
	Size   int64       `json:"size"`
	Sites  int         `json:"sites"`
	// Key names the variant among those of this app in this commit, where names of overlays may be equal.
	Key string `json:"-"`
}

// Result is a repository, rendered.
type Result struct {
	Bundles  map[wire.Digest][]byte
	Sites    map[string][]AppAt // by site; apps by name. Sites share what is equal: nobody changes it
	Variants []Variant
	// Unused are the variants that were built although no site here needs them. Bundles does not have them.
	Unused []Variant
	Plan   Plan
	// Missing are apps that could not be rendered now, with the reason, such as an archive that nobody answers for. AppAt has no digest then. Only an
	// accepted commit has any: others are refused.
	Missing map[string]string
}

// Renderer renders. The zero value fetches no archives.
type Renderer struct {
	// Archives returns the content of an archive whose bytes have that checksum.
	Archives func(ctx context.Context, url, checksum string) (fs.FS, error)
	// Secrets opens the values of an object that sops has encrypted, to check them. They go nowhere else. Nil: such objects are not checked.
	Secrets func(object map[string]any) ([]secrets.Value, error)
	// Cohorts lists those that a site is in, by the labels that it has with this commit. Nil: there are none.
	Cohorts func(site string, labels map[string]string) []string
	// Apart is where Helm and kustomize run, whose input may ask for any amount of memory and time. Nil: in this process.
	Apart *apart.Child
	// Accepted tells that the commit was checked when it was pushed and is the fleet's now: it is not checked again, and what is in the way of one app
	// or one site is in the way of nothing else.
	Accepted bool
	// SkipPlan leaves Result.Plan of an accepted commit empty, and saves the checks that would only warn.
	SkipPlan bool
	// Made returns the bundle that this commit gave before for a variant, by its Key; nil when there is none. It is taken as it is, so that what was
	// released stays the same under a hub whose libraries write a byte differently, and when an archive is not there any more. With an error the app is
	// missing for now.
	Made func(app, key string) ([]byte, error)
	// MadeKeys lists the keys for which Made has a bundle of an app. It may be nil.
	MadeKeys func(app string) []string
	// Remote supplies the charts and kustomize bases that fleet.lock pins. Nil: none can be fetched.
	Remote Remote
	// Images pins image references to digests. Nil: they stay as written.
	Images Images
	// NewlyOutside is asked about an undeclared site that an app targets against its own require, and reports whether the
	// newest release did not do so yet. The commit is then refused. Nil: such sites get a warning.
	NewlyOutside func(app, site string, labels map[string]string) bool
	// Shared is set if other hubs release the same repository. A secret that no site here needs may then be theirs alone.
	Shared bool
	// Workers do all of the work, within limits of time and memory, and take the place of Apart. Nil: in this process.
	Workers *Workers
	// Commit returns the commit of a team, or of the platform for "", so that Workers do not keep repeating work that has
	// exceeded a limit. It may be nil.
	Commit func(team string) string

	progress     *progress
	restrictions types.LoadRestrictions // of kustomize; zero is its default
}

// Render is Renderer.Render without archives.
func Render(ctx context.Context, fleet *repo.Fleet, sites []Site, previous Index) (*Result, repo.Findings) {
	return (&Renderer{}).Render(ctx, fleet, sites, previous)
}

// Render renders all apps for sites: those given, and those that the repository declares, whose files win over what is given. The result is
// usable only when there are no findings. What is wrong with a site that the repository does not declare is no finding: see AppAt.Unfit.
func (r *Renderer) Render(ctx context.Context, fleet *repo.Fleet, sites []Site, previous Index) (*Result, repo.Findings) {
	if r.Workers != nil {
		return r.Workers.render(ctx, r, fleet, nil, sites, previous)
	}
	return newWork(r, fleet).render(ctx, sites, previous)
}

func (w *work) render(ctx context.Context, sites []Site, previous Index) (*Result, repo.Findings) {
	r, fleet := w.renderer, w.fleet
	w.before.previous = previous
	version := fleet.Kubernetes
	if !r.Accepted {
		version = oldest(fleet, sites)
	}
	kinds, err := schema.Version(version)
	if err != nil {
		return nil, repo.Findings{{File: repo.FleetFile, Key: "kubernetes", Text: err.Error()}}
	}
	w.oldest, w.kinds, w.server = kinds, kinds.With(), newServer()
	if err := w.addOwnKind(); err != nil {
		return nil, repo.Findings{{File: repo.FleetFile, Text: err.Error()}}
	}
	if w.apis, err = builtinAPIs(fleet); err != nil {
		return nil, repo.Findings{{File: repo.FleetFile, Key: "kubernetes", Text: err.Error()}}
	}
	w.addLayoutFindings()
	w.sites = w.allSites(sites)
	w.keepOwnersSites()
	w.check(check.Targets)
	for _, app := range fleet.Apps {
		if ctx.Err() != nil {
			return nil, repo.Findings{{File: app.File, Text: "not rendered: " + ctx.Err().Error(), Try: "push again"}}
		}
		w.planApp(ctx, app)
	}
	w.offerCustomAPIs(ctx)
	w.renderForValues(ctx)
	w.explainLeftovers(ctx)
	w.finishBuilds()
	w.addCustomKinds()
	w.addGrantedKinds()
	w.addBuiltinKinds()
	w.findClusterVersions(sites)
	if !r.Accepted {
		w.kubernetesOf = kubernetesByAtoll(sites)
		if err := w.loadNewest(); err != nil {
			return nil, repo.Findings{{File: repo.FleetFile, Key: "kubernetes", Text: err.Error()}}
		}
		w.warnOfChartKubernetes(skew.MinorOf(version))
	}
	for _, v := range w.variants {
		w.checkObjects(v)
	}
	w.checkSites(ctx)
	if !r.Accepted {
		w.scanSecrets()
		w.scanVariables()
	}
	w.check(check.Repository)
	if !r.Accepted {
		w.judgeHazards()
	}
	if len(w.findings) > 0 {
		return nil, w.findings.Sorted()
	}
	result, err := w.result()
	if err != nil {
		return nil, repo.Findings{{File: ".", Text: err.Error()}}
	}
	if r.Accepted && r.SkipPlan {
		return result, nil
	}
	if previous.unplanned {
		result.Plan.Warnings = append(w.valueChecks.limitWarnings(), w.warnings...)
		return result, nil
	}
	if result.Plan = makePlan(ctx, w, result, previous); len(w.findings) > 0 { // updates that no site can carry out
		return nil, w.findings.Sorted()
	}
	warnOfVirtualIPs(w.sites, result, previous)
	return result, nil
}

// place is a site with where its values come from.
type place struct {
	name     string
	declared bool // in the repository
	file     string
	line     int
	labels   map[string]string
	cohorts  []string
	own      map[string]repo.Given
	timeZone string
	level    *int   // as Site.Capability
	lineup   string // equal for sites with the same variants
	apps     []*onSite

	architectures []string
	nodes         int
	nodeSizes     []NodeSize
	adopted       bool
	virtualIP     string
	serverVIP     string
	runs          skew.Site
}

// onSite is an app on a site. It is small, because there is one for every site and app.
type onSite struct {
	v *variant
	*valueSet
	images *imageSet // nil if the app names no image
	unfit  *refusal  // nil if the site can run the app
}

// refusal is why a site cannot run an app.
type refusal struct{ why, remedy string }

// allSites joins what the hub knows with what the repository declares.
func (w *work) allSites(given []Site) []*place {
	byName := map[string]*place{}
	for _, s := range given {
		p := &place{name: s.Name, file: "site " + s.Name, labels: s.Labels, timeZone: s.TimeZone, level: s.Capability}
		p.architectures, p.nodes, p.nodeSizes, p.adopted = s.Architectures, s.Nodes, s.NodeSizes, s.Adopted
		p.virtualIP, p.serverVIP = s.VirtualIP, s.ServerVIP
		p.runs = skew.NewSite(s.Atoll, s.Kubernetes, s.OtherKubernetes)
		if w.fleet.Site(s.Name) == nil { // a declaration replaces them
			p.own = make(map[string]repo.Given, len(s.Variables))
			for name, v := range s.Variables {
				p.own[name] = repo.Given{Value: v, File: p.file, Key: "variables." + name}
			}
		}
		byName[s.Name] = p
		if s.Offline {
			w.offline[s.Name] = true
		}
	}
	for _, d := range w.fleet.Sites {
		p := byName[d.Name]
		if p == nil {
			p = &place{name: d.Name}
			byName[d.Name] = p
		}
		p.declared, p.file, p.line, p.labels, p.own, p.timeZone = true, d.File, d.Line, d.Labels, d.Variables, d.TimeZone
	}
	all := slices.Collect(maps.Values(byName))
	if cohorts := w.renderer.Cohorts; cohorts != nil {
		for _, p := range all {
			p.cohorts = cohorts(p.name, p.labels)
		}
	}
	slices.SortFunc(all, func(a, b *place) int { return cmp.Compare(a.name, b.name) })
	return all
}

// planApp finds the variants of an app that sites need, and builds them. Overlays that no site uses are built too, to be checked.
func (w *work) planApp(ctx context.Context, app *repo.App) {
	byKey := map[string]*variant{}
	used := map[int]bool{}
	chartVariables := w.chartVariables(app)
	variantOf := func(overlays []int) *variant {
		key := "[]" // this runs for every site and app, and most have no overlay
		if len(overlays) > 0 {
			key = fmt.Sprint(overlays)
		}
		v := byKey[key]
		if v == nil {
			v = &variant{app: app, overlays: overlays, chartVariables: chartVariables}
			byKey[key] = v
			for _, i := range overlays {
				used[i] = true
			}
		}
		return v
	}
	for _, s := range w.sites {
		if app.Wants(s.labels, s.cohorts) {
			s.apps = append(s.apps, &onSite{v: variantOf(app.OverlaysFor(s.labels, s.cohorts))})
		}
	}
	for _, v := range byKey {
		v.inUse = true
	}
	variantOf(nil)
	for i := range app.Overlays {
		if !used[i] {
			variantOf([]int{i})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		v := byKey[key]
		if !v.inUse && app.Team != nil && w.renderer.Accepted {
			continue // it defines no kind that others need, and a team's slow chart must not delay their releases
		}
		var reused bool
		v.helm.apis = w.apis
		if v.findings, reused = w.renderer.reuse(v); !reused {
			w.build(ctx, v)
		}
		w.variants = append(w.variants, v)
		if v.greedy && !w.renderer.Accepted {
			return // the commit is refused, and the other variants would take as long
		}
	}
}

// addCustomKinds learns the kinds that apps of this repository bring.
func (w *work) addCustomKinds() {
	for _, v := range w.variants {
		for _, o := range v.all() {
			if o.kind() != "CustomResourceDefinition" || o.data["apiVersion"] != "apiextensions.k8s.io/v1" {
				continue
			}
			if len(w.kinds.Check(o.data)) > 0 {
				continue // reported with the other objects
			}
			if err := w.kinds.Add(o.data); err != nil {
				w.add(o.finding([]string{"spec", "versions"}, err.Error(), "give each version a schema"))
			}
			w.server.defines(o)
		}
	}
}

// checkObjects completes and checks the objects of a variant, but for what depends on values.
func (w *work) checkObjects(v *variant) {
	seen := map[id]*object{}
	if !w.renderer.Accepted {
		w.openSecrets(v)
	}
	for _, o := range v.all() {
		if v.made == nil {
			w.skipUnknownKind(v, o)
			w.setNamespace(v, o)
			w.settleBooleans(v, o)
			w.settleEnv(v, o)
			w.settleText(v, o)
		}
	}
	for _, o := range v.objects {
		if other := seen[o.id()]; other != nil {
			w.add(o.finding([]string{"metadata", "name"}, fmt.Sprintf("%s is also in %s", o.id(), other.file), "keep one of them"))
		}
		seen[o.id()] = o
	}
	sortObjects(v.objects)
	if w.renderer.Accepted {
		return
	}
	w.checkTeam(v)
	w.checkSecretVariables(v)
	if len(v.objects) > wire.MaxBundleObjects {
		w.add(repo.Finding{File: v.app.File, Text: fmt.Sprintf("has %d objects, more than %d", len(v.objects), wire.MaxBundleObjects), Try: "make several apps of it"})
	}
	sample := map[string]any{}
	guessed := map[string]bool{}
	for name, d := range w.declared(v.app) {
		sample[name] = sampleValue(d)
		guessed[name] = d.Default == nil
	}
	for _, o := range v.all() {
		w.checkOctals(o)
		w.checkFilled(o, sample, guessed, nil)
	}
}

// declared are the variables that objects of an app may name.
func (w *work) declared(app *repo.App) map[string]repo.Variable {
	all := maps.Clone(app.Variables)
	all[repo.VariableSite] = repo.Variable{Variable: wire.Variable{Type: wire.TypeString, Required: true}}
	all[repo.VariableTimeZone] = repo.Variable{Variable: wire.Variable{Type: wire.TypeString, Default: "UTC"}}
	all[emptyText] = repo.Variable{Variable: wire.Variable{Type: wire.TypeString, Default: ""}}
	return all
}

// sampleValue is a value that makes sense, to check objects with when no site says one.
func sampleValue(v repo.Variable) any {
	if all, err := wire.Resolve(map[string]wire.Variable{"": v.Variable}, nil); err == nil {
		return all[""] // the default, or what a site puts where nobody says anything
	}
	switch {
	case len(v.OneOf) > 0:
		return v.OneOf[0]
	case v.Type == wire.TypeInt && v.Min != nil:
		return *v.Min
	case v.Type == wire.TypeInt:
		return int64(1)
	case v.Type == wire.TypeBool:
		return true
	}
	return "sample"
}

// checkFilled checks an object with values in place of names. What is said about guessed ones is not the author's fault. site is for the text
// of findings.
func (w *work) checkFilled(o *object, values map[string]any, guessed map[string]bool, site *place) {
	o = o.named()
	filled := o.data
	if !wire.Untouched(o.data) && manifest.HasHoles(o.data) {
		tree, err := wire.Fill(manifest.Copy(o.data), values)
		for _, e := range unjoin(err) {
			if f, ok := e.(*wire.FillError); ok && site == nil { //nolint:errorlint // made by Fill, unjoined
				w.add(o.finding(f.Path, "${"+f.Name+"} "+f.Text, fillHint(f.Name, values)))
			}
		}
		if err != nil {
			return
		}
		filled, _ = tree.(map[string]any)
	} else if site != nil {
		return // checked once for all sites
	}
	w.renderer.progress.checking(o)
	defer w.renderer.progress.checked()
	if huge := w.hugeQuantities(o, filled); len(huge) > 0 {
		for _, f := range huge {
			w.add(site.withVariables(f))
		}
		return
	}
	if o.unchecked || o.annotation(SchemaAnnotation) == "off" || w.mayBeDefinedElsewhere(o) {
		w.warnOfUnchecked(o, filled, guessesIn(o, values, guessed))
		return
	}
	if secrets.IsEncrypted(filled) {
		if !o.opened {
			return
		}
		var err error
		if filled, err = secrets.Sample(filled, o.secrets); err != nil {
			w.add(o.finding(nil, err.Error(), reencryptHint))
			return
		}
	}
	g := guessesIn(o, values, guessed)
	if site == nil {
		w.warnOfPulls(o, filled, g)
	}
	for _, p := range w.objections(o, filled, g) {
		f := o.finding(p.Path, p.Text, w.objectRemedy(o, filled, p, g))
		w.add(site.withVariables(f))
	}
}

func fillHint(name string, values map[string]any) string {
	literal := "$${" + name + "}"
	if len(name) > 40 || !wire.ValidVariable(name) {
		literal = "$${"
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(values)), func(name string) bool { return name == emptyText })
	return fmt.Sprintf("declare it under variables in app.yaml (there are %s), or write %s for the text itself", strings.Join(names, ", "), literal)
}

func unjoin(err error) []error {
	if err == nil {
		return nil
	}
	if j, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // looks at this error alone
		return j.Unwrap()
	}
	return []error{err}
}

// result writes the bundles that sites need.
func (w *work) result() (*Result, error) {
	r := &Result{Bundles: map[wire.Digest][]byte{}, Sites: map[string][]AppAt{}, Missing: map[string]string{}}
	keys, sites := w.bundleKeys()
	made := map[bundleKey]Variant{}
	for _, k := range keys {
		v := k.v
		if v.missing != "" && v.app.Team != nil {
			data, digest, err := placeholder(v.app)
			if err != nil {
				return nil, err
			}
			r.Bundles[digest], made[k] = data, Variant{App: v.app.Name, Digest: digest, Size: int64(len(data))}
			continue
		}
		if v.missing != "" {
			r.Missing[v.app.Name] = v.missing
			continue
		}
		data, key, err := w.bundleWithImages(k)
		if err != nil {
			return nil, err
		}
		digest := wire.DigestOf(data)
		r.Bundles[digest] = data
		made[k] = Variant{App: v.app.Name, Name: v.name(), Digest: digest, Size: int64(len(data)), Sites: sites[k], Key: key}
		if err := r.addVariant(made[k]); err != nil {
			return nil, err
		}
	}
	r.Unused = w.unusedVariants()
	var last []AppAt
	for _, s := range w.sites {
		last = shared(s.appsAt(made), last)
		r.Sites[s.name] = last
	}
	return r, nil
}
