package draft_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/draft"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// world is a small fleet and a hub that has no memory: every step starts from the stored objects and rows, as after a
// crash. It stands in for packages release, rolloutctl and desired, which only move data.
type world struct {
	t *testing.T

	rnd *rand.Rand
	now time.Time
	log []string

	shops    []*shop
	head     commit
	releases map[string]*released
	objects  []*api.Rollout
	rows     map[string]*assignment.Rollout // with only their members
	decoded  map[string]*assignment.Rollout // objects that have not changed since
	loaded   *assignment.Ledger             // likewise
	fleets   map[string]*repo.Fleet         // most commits share their settings
	windows  *schedule.Set
	byName   map[string]*shop
	// A large world keeps its observations between steps, as the controller does, and skips the costly checks.
	large     bool
	observed  assignment.Sites
	fixedDraw bool // waves draw the same sites whatever the release's number is
	writes    int
	resumed   map[string]bool // rollouts
	checker
}

// commit is the repository: pos has a strategy of its own and a value for the southern shops; menu has neither.
type commit struct {
	versions      map[string]int
	southValue    int
	canaries      int
	posAtOnce     int
	fleetStrategy string
	queue         bool // of pos
}

type released struct {
	commit
	fleet       *repo.Fleet
	definitions *draft.Definitions
}

func newWorld(t *testing.T, seed uint64, now time.Time, seen map[string]int) *world {
	return &world{
		t: t, rnd: rand.New(rand.NewPCG(seed, 3)), now: now, releases: map[string]*released{}, rows: map[string]*assignment.Rollout{},
		head: commit{versions: map[string]int{"pos": 1, "menu": 1}, canaries: 2, posAtOnce: 3}, byName: map[string]*shop{},
		resumed: map[string]bool{}, decoded: map[string]*assignment.Rollout{}, fleets: map[string]*repo.Fleet{},
		checker: checker{
			stoppedContent: map[string]bool{}, canaryBudget: map[wire.Digest]int{}, approved: map[wire.Digest]bool{}, seen: seen,
			born: map[string]int{}, overridden: map[string]bool{}, zones: map[string]*time.Location{}, inForce: &decisions{},
		},
	}
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	text := fmt.Sprintf(format, args...)
	subject, _, _ := strings.Cut(text, " ") // often a site, whose whole story is worth having
	cut := max(0, len(w.log)-40)
	earlier := slices.DeleteFunc(slices.Clone(w.log[:cut]), func(line string) bool {
		return !strings.Contains(line, " "+subject) && !strings.Contains(line, " steers ")
	})
	w.t.Fatalf("%s\n%s", text, strings.Join(append(earlier, w.log[cut:]...), "\n"))
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.fail("%v", err)
	}
}

func (w *world) logf(format string, args ...any) {
	w.writes++
	if len(w.log) > 1000 {
		w.log = w.log[900:]
	}
	w.log = append(w.log, w.now.Format(time.Stamp)+" "+fmt.Sprintf(format, args...))
}

// bundle returns the digest of an app's version. Every fourth version fails at every site.
func bundle(app string, version int) wire.Digest {
	if version%4 == 0 {
		return wire.Digest(fmt.Sprint(app, version, " broken"))
	}
	return wire.Digest(fmt.Sprint(app, version))
}

func broken(d wire.Digest) bool { return strings.HasSuffix(string(d), " broken") }

func (w *world) load(c commit) *repo.Fleet {
	key := fmt.Sprint(len(c.versions), c.southValue, c.canaries, c.posAtOnce, c.queue, c.fleetStrategy)
	if w.fleets[key] != nil {
		return w.fleets[key]
	}
	const object = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: default}\n"
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"fleet.yaml": fmt.Sprintf("fleet: 1\n%sgroups: {south: {sites: region=south, variables: {pos.lanes: %d}}}\n", c.fleetStrategy, c.southValue),
		"pos/app.yaml": fmt.Sprintf("variables: {lanes: {type: int, default: 0}}\nstrategy:\n  halt: {failures: 1}\n"+
			"  waves: [{count: %d, approval: true}, {percent: 50, atOnce: %d, bake: 5m}]\n  overlap: %s\n",
			c.canaries, c.posAtOnce, map[bool]string{true: "queue", false: "replace"}[c.queue]),
		"pos/a.yaml": object, "menu/app.yaml": "{}\n", "menu/a.yaml": object,
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	for app := range c.versions {
		if app != "pos" {
			files[app+"/app.yaml"], files[app+"/a.yaml"] = files["menu/app.yaml"], files["menu/a.yaml"]
		}
	}
	fleet, findings := repo.Load(files)
	w.must(findings.Err())
	for _, app := range fleet.Apps {
		if app.Name == "coupons" {
			app.Team = &repo.Team{}
			app.Team.Name = "loyalty"
		}
	}
	w.fleets[key] = fleet
	return fleet
}

func (c commit) appsAt(s *shop) (apps []render.AppAt) {
	for _, app := range slices.Sorted(maps.Keys(c.versions)) {
		apps = append(apps, c.appAt(s, app))
	}
	return apps
}

func (c commit) appAt(s *shop, app string) render.AppAt {
	at := render.AppAt{App: app, Digest: bundle(app, c.versions[app])}
	if app == "pos" && s.Labels["region"] == "south" {
		at.Variables = map[string]any{"lanes": c.southValue}
	}
	return at
}

// EachSite implements draft.State.
func (w *world) EachSite(do func(*sites.Seat)) error {
	for _, s := range w.shops {
		do(new(s.Seat))
	}
	return nil
}

// LoadMembers implements draft.State.
func (w *world) LoadMembers(r *assignment.Rollout) error {
	row := w.rows[r.Name]
	r.Members, r.Wave, r.Changed, r.KnownFailures = row.Members, row.Wave, row.Changed, row.KnownFailures
	return nil
}

func (w *world) storeMembers(name string, m assignment.Membership) {
	w.rows[name] = &assignment.Rollout{}
	w.rows[name].SetMembers(m)
	w.logf("  %s has %v in waves of %v", name, m.Members[:min(len(m.Members), 20)], m.Waves)
}

// Definitions implements draft.State.
func (w *world) Definitions(release string) (*draft.Definitions, error) {
	return cmp.Or(w.releases[release], &released{}).definitions, nil
}

// Cohorts implements draft.State.
func (w *world) Cohorts(string) (cohort.Set, error) { return nil, nil }

// Bundles implements draft.State.
func (w *world) Bundles(release string) (assignment.Bundles, error) {
	if w.releases[release] == nil {
		return nil, nil
	}
	bundles := assignment.Bundles{}
	for app, version := range w.releases[release].versions {
		bundles[app] = []string{string(bundle(app, version))}
	}
	return bundles, nil
}

// Fleet implements draft.State.
func (w *world) Fleet(release string) (*repo.Fleet, error) { return w.releases[release].fleet, nil }

// Render implements draft.State.
func (w *world) Render(release string, _ map[string]bool) (*render.Result, error) {
	result := &render.Result{Sites: map[string][]render.AppAt{}}
	if rel := w.releases[release]; rel != nil {
		for _, s := range w.shops {
			result.Sites[s.Site] = rel.appsAt(s)
		}
		for app, version := range rel.versions {
			result.Variants = append(result.Variants, render.Variant{App: app, Digest: bundle(app, version)})
		}
	}
	return result, nil
}

func (w *world) rollouts() (all []*assignment.Rollout) {
	for _, o := range w.objects {
		if w.decoded[o.Name] == nil {
			w.decoded[o.Name] = assignment.FromObject(o, func(release string) bool { return w.releases[release] != nil })
		}
		all = append(all, new(*w.decoded[o.Name]))
	}
	return assignment.Arrange(all)
}

func (w *world) ledger() *assignment.Ledger {
	if w.loaded != nil && w.loaded.Windows == w.windows && len(w.loaded.Rollouts) == len(w.objects) {
		return w.loaded
	}
	ledger := assignment.New(w.rollouts(), "")
	ledger.Windows, w.loaded = w.windows, ledger
	for _, r := range ledger.Active {
		w.must(w.LoadMembers(r))
	}
	return ledger
}

func (w *world) object(name string) *api.Rollout {
	delete(w.decoded, name) // the caller may change the object
	w.loaded = nil
	return w.objects[slices.IndexFunc(w.objects, func(o *api.Rollout) bool { return o.Name == name })]
}

// steer changes a rollout's spec as the API server and package admit do. An empty user is the hub.
func (w *world) steer(name, user, reason string, change func(*api.RolloutSpec)) {
	o := w.object(name)
	change(&o.Spec)
	o.Spec.Reason = reason
	o.Generation++
	w.observed = nil
	metav1.SetMetaDataAnnotation(&o.ObjectMeta, assignment.AnnotationSteeredBy, user)
	w.logf("%q steers %s: %s", user, name, reason)
}

// push releases the head commit.
func (w *world) push(what string) {
	name := assignment.ReleaseName(int64(len(w.releases) + 1))
	rel := &released{commit: w.head, fleet: w.load(w.head)}
	rel.versions = maps.Clone(rel.versions)
	w.releases[name] = rel
	rendered, _ := w.Render(name, nil)
	seed := name
	if w.fixedDraw {
		seed = string(w.pos())
	}
	plan, err := draft.Build(draft.Input{Seed: seed, Fleet: rel.fleet, Rendered: rendered, Ledger: w.ledger(), State: w, Windows: w.windows, Now: w.now})
	w.must(err)
	w.logf("push %s: %s, %v", name, what, rel.versions)
	for _, d := range plan.Drafts {
		o := d.Object(name)
		o.Generation, o.CreationTimestamp = 1, metav1.NewTime(w.now)
		w.objects = append(w.objects, o)
		w.storeMembers(o.Name, d.Membership())
	}
	rel.definitions, w.loaded = plan.Definitions, nil
	for _, a := range plan.Amendments {
		if a.Members == nil {
			continue // only the waves are ever edited
		}
		o, change := w.object(a.Rollout.Name), *a.Rollout.Change
		o.Spec.Waves, o.Spec.Promote, change.Restarted = a.Spec.Waves, 0, name
		o.Annotations[assignment.AnnotationChange] = change.Encode()
		o.Generation++
		w.storeMembers(o.Name, *a.Members)
		w.seen["restarted"]++
	}
	w.observed = nil
	for _, s := range w.shops[:2] {
		for _, at := range rel.appsAt(s) {
			content := fmt.Sprint(at.Digest, at.Variables)
			w.born[content] = cmp.Or(w.born[content], len(w.releases))
		}
	}
	w.checkPlan(plan)
}

// reconcile is one pass of the controller. With crash, it may stop between any two writes.
func (w *world) reconcile(crash bool) {
	crashes := func() bool { return crash && w.rnd.IntN(15) == 0 }
	ledger := w.ledger()
	for _, r := range ledger.Supersede(w.now) {
		w.object(r.Name).Status = r.APIStatus()
	}
	if len(w.releases) > assignment.KeepReleases {
		for _, r := range ledger.Expired() {
			w.objects = slices.DeleteFunc(w.objects, func(o *api.Rollout) bool { return o.Name == r.Name })
			w.seen["expired"]++
		}
	}
	observed, byName := w.observe(ledger), w.byName
	for i, r := range ledger.InStepOrder {
		step := observed.Decide(ledger, i, w.now)
		if !w.large && !w.fixedDraw && !reflect.DeepEqual(step, observed.Decide(ledger, i, w.now)) {
			w.fail("the same state gives another decision than %+v", step)
		}
		if step.Status.Totals.Failed > 0 { // simulated sites roll back, so this can only be a deadline
			w.fail("%s counts a site as failed: %+v", r.Name, step.Status)
		}
		if step.Start != nil {
			w.object(r.Name).Annotations[assignment.AnnotationChange] = step.Start.Encode()
			w.logf("%s starts", r.Name)
			w.seen["started"]++
			return
		}
		if step.Lift {
			w.steer(r.Name, "", "replaced", func(spec *api.RolloutSpec) { spec.Hold = false })
			w.seen["lifted"]++
			continue
		}
		if step.Hold {
			w.steer(r.Name, "", step.Status.Message, func(spec *api.RolloutSpec) { spec.Hold = true })
			r.Spec.Hold, r.Policy.Hold, r.SteeredBy = true, true, ""
			w.stopped(r, true)
			w.seen["halt"]++
		}
		if crashes() {
			return
		}
		if step.Status.Message != r.Status.Message && (r.Status.State != rollout.Held || step.Status.State != rollout.Held) {
			w.logf("%s %s: %s", r.Name, step.Status.State, step.Status.Message)
		}
		was, failed := r.Status, r.FailedApps
		r.Record(step)
		if was.State != r.Status.State || was.Message != r.Status.Message || was.Totals != r.Status.Totals ||
			!slices.Equal(was.Waves, r.Status.Waves) || !slices.Equal(failed, r.FailedApps) {
			w.object(r.Name).Status = r.APIStatus()
		}
		for _, name := range step.Revert {
			a, ok, err := ledger.Revert(&byName[name].Seat, r, w.Bundles)
			if w.must(err); ok {
				w.assign(byName[name], a, "reverted by "+r.Name)
			}
		}
		for n, name := range slices.Concat(step.Assign, step.Queue) {
			if crashes() {
				return
			}
			advance := ledger.Advance
			if n >= len(step.Assign) {
				advance = ledger.Queue
			}
			a, ok, err := advance(&byName[name].Seat, r, ledger.Approved(), w.Bundles, w.now)
			if w.must(err); ok {
				before := byName[name].values
				w.assign(byName[name], a, r.Name)
				for app, content := range byName[name].values {
					if w.fixedDraw && len(before) > 0 && content != before[app] && !r.Covers(app) {
						w.fail("%s gets %s from %s, which does not have the app", name, content, r.Name)
					}
					w.overridden[content] = w.overridden[content] || (r.Spec.Override && r.Covers(app))
				}
				observed.Assigned(ledger, name, a, w.now)
			}
		}
		if step.Hold {
			observed = w.observe(ledger)
		}
	}
	if crashes() {
		return
	}
	for _, name := range observed.Stale() {
		w.setTerms(byName[name], ledger.Terms(&byName[name].Seat))
	}
	for _, name := range slices.Sorted(slices.Values(observed.TakeUnassigned(ledger))) {
		if a, ok := ledger.Reassign(&byName[name].Seat, false, ledger.Approved(), w.now); ok {
			w.assign(byName[name], a, "approved")
		}
	}
	w.noteDecisions()
}

func (w *world) observe(ledger *assignment.Ledger) assignment.Sites {
	if w.observed == nil || !w.large {
		w.observed = assignment.Sites{}
	}
	for _, s := range w.shops {
		if s.dirty || w.observed[s.Site] == nil {
			w.observed[s.Site], s.dirty = ledger.Observe(&s.Seat), false
		}
	}
	return w.observed
}

// assign renders an assignment and stores it as sites.Store.Assign does.
func (w *world) assign(s *shop, a assignment.Assignment, cause string) {
	var apps []sites.ToldApp
	values, own := map[string]string{}, map[string]map[string]any{}
	for _, app := range slices.Sorted(maps.Keys(w.head.versions)) {
		rel := w.releases[a.ReleaseOf(app)]
		if rel == nil {
			continue
		}
		at := rel.appAt(s, app)
		apps, values[app] = append(apps, sites.ToldApp{App: app, Bundle: at.Digest}), fmt.Sprint(at.Digest, at.Variables)
		if at.Variables != nil {
			own[app] = at.Variables
		}
	}
	s.Release, s.Apart, s.ToldAt, s.dirty = a.Release, a.Overrides, w.now, true
	if a.Terms != nil && w.setTerms(s, *a.Terms) && a.Given != nil {
		s.Given = a.Given
	}
	if maps.Equal(values, s.values) {
		return
	}
	w.logf("  %s gets %v: %s", s.Site, values, cause)
	before := s.values
	encoded, err := json.Marshal(own)
	w.must(err)
	if assignment.Accepted(&s.Seat) || a.Changes == nil {
		s.ChangedApps = a.Changes
	} else if s.ChangedApps != nil {
		s.ChangedApps = slices.Concat(s.ChangedApps, a.Changes)
	}
	s.Apps, s.Own, s.values = apps, string(encoded), values
	s.Generation++
	s.AppsGeneration, s.Edited = s.Generation, a.Given == nil
	if a.Given != nil {
		s.Given = a.Given
	}
	w.noteAssignment(s)
	w.checkAssignment(s, before)
}

func (w *world) setPhase(s *shop, phase api.Phase) {
	s.Phase, s.Since, s.dirty = phase, w.now, true
	w.logf("%s is %s", s.Site, s.Phase)
}

func (w *world) addShop() *shop {
	s := &shop{Seat: sites.Seat{
		Site: fmt.Sprintf("s%05d", len(w.shops)), Phase: api.PhaseConnected, Since: w.now,
		Labels: map[string]string{"region": []string{"north", "south"}[len(w.shops)%2]},
	}}
	w.shops, w.byName[s.Site] = append(w.shops, s), s
	return s
}
