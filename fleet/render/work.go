package render

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/holes"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
)

// work is the state of one rendering.
type work struct {
	renderer *Renderer
	fleet    *repo.Fleet
	kinds    *schema.Kinds
	apis     chartAPIs
	server   server
	sites    []*place
	offline  map[string]bool
	variants []*variant // in order of apps
	findings repo.Findings
	warnings []string
	warned   int // counts repeated warnings too
	// incomplete tells that some variant could not be built, and with it, perhaps, definitions of kinds that others use.
	incomplete bool
	imageSets  []*imageSet
	// unconverted is set if Flux's objects refuse the commit. Their charts may define the kinds that others use.
	unconverted bool

	oldest, newest *schema.Kinds         // without custom kinds; newest is nil if it is the same
	kubernetesOf   map[string]skew.Minor // by version of atoll

	platform func() []*variant // the platform's apps, while a team's commit is checked; else nil

	// checked is what the push checks were last shown, and checkedAt the stage for which that was built.
	checked   *check.Commit
	checkedAt check.Stage

	before      *comparison              // decodes the bundles of the previous release
	released    map[string][]wire.Digest // see releasedBundles
	valueChecks valueChecks
}

func newWork(r *Renderer, fleet *repo.Fleet) *work {
	return &work{
		renderer: r, fleet: fleet, offline: map[string]bool{}, released: map[string][]wire.Digest{},
		before:      &comparison{r: &Result{}, decoded: map[wire.Digest]*contents{}},
		valueChecks: valueChecks{byVariant: map[*variant]*variantCheck{}, names: holes.Names{}, unchecked: map[string]string{}},
	}
}

// add notes what is wrong with the commit, as long as it can be refused.
func (w *work) add(f repo.Finding) {
	if !w.renderer.Accepted {
		f.Try = forTeam(w.fleet.Owner, f.Try)
		w.findings = append(w.findings, f)
	}
}

func (w *work) warnOf(f repo.Finding) { w.warn(f.String()) }

// valuesAt returns the values of an app's variables at a site, with samples where the site has none.
func (w *work) valuesAt(a *onSite) manifest.Values { return w.withSamples(a.v.app, a.values) }

func (w *work) withSamples(app *repo.App, given manifest.Values) manifest.Values {
	values := manifest.Values{}
	for name, d := range w.declared(app) {
		values[name] = sampleValue(d)
		if value, ok := given[name]; ok && !d.Secret {
			values[name] = value
		}
	}
	return values
}

// siteWithoutLabels stands for the first site of a fleet that has none yet.
func (w *work) siteWithoutLabels() *place {
	s := &place{declared: true}
	for _, v := range w.variants {
		if v.app.Wants(nil, nil) && slices.Equal(v.overlays, v.app.OverlaysFor(nil, nil)) {
			a := &onSite{v: v}
			s.setValues(a, w.fleet.ValuesFor(v.app, nil, nil))
			s.apps = append(s.apps, a)
		}
	}
	return s
}

func (o *object) is(group, kind string) bool { return manifest.Is(o.data, group, kind) }
