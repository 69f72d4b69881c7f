package render

import (
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// checkAcrossOwners checks the commit of one owner against the apps of all others. w is the finished rendering of the
// whole fleet, and its findings and warnings are replaced with those of these checks. own is the rendering of the
// pusher's apps alone, and ownPrevious the previous release with only those.
//
// These checks also run for an accepted commit. They can only warn then, because work.add drops its findings.
func (w *work) checkAcrossOwners(own *work, result *Result, previous, ownPrevious Index) {
	w.takePushersView(own)
	if len(w.sites) == 0 {
		result = w.assumeFirstSite()
	}
	step := &comparison{r: result, previous: previous, decoded: map[wire.Digest]*contents{}}
	references := *step
	references.previous = ownPrevious
	w.findings, w.warnings = nil, references.referenceWarnings()
	commit := w.newCommit(check.Sites)
	commit.Step = step.view()
	commit.RunAcrossOwners(own.fleet.Owner, own.checked)
}

// takePushersView limits w to the pusher's sites, and hides the files of other owners. The pusher's variants come from
// own, because only those know their files and lines.
func (w *work) takePushersView(own *work) {
	pusher := own.fleet.Owner
	w.renderer = own.renderer
	written := map[*variant]*variant{}
	for _, v := range w.variants {
		written[v] = v
		if i := slices.IndexFunc(own.variants, func(o *variant) bool { return o.app == v.app && slices.Equal(o.overlays, v.overlays) }); i >= 0 {
			written[v] = own.variants[i]
			continue
		}
		for _, o := range v.all() {
			*o = object{data: o.data, file: "app " + v.app.Name + " of " + ownerOf(v.app)}
		}
	}
	w.variants = append(slices.DeleteFunc(w.variants, func(v *variant) bool { return v.app.Team == pusher }), own.variants...)
	w.sites = slices.DeleteFunc(w.sites, func(s *place) bool { return pusher != nil && !pusher.Sites.Matches(labels.Set(s.labels)) })
	for _, s := range w.sites {
		for _, a := range s.apps {
			a.v = written[a.v]
		}
	}
}

// assumeFirstSite gives a fleet without sites one that has no name, and returns what that site would be assigned.
func (w *work) assumeFirstSite() *Result {
	s := w.siteWithoutLabels()
	r := &Result{Bundles: map[wire.Digest][]byte{}, Sites: map[string][]AppAt{}}
	for _, a := range s.apps {
		data, digest, err := w.bundle(a.v)
		if err == nil { // a bundle that is too large is reported once a site needs it
			r.Bundles[digest] = data
			r.Sites[s.name] = append(r.Sites[s.name], AppAt{App: a.v.app.Name, Digest: digest, Variables: a.values})
		}
	}
	w.sites = []*place{s}
	return r
}

func ownerOf(app *repo.App) string {
	if app.Team == nil {
		return "the platform"
	}
	return "team " + app.Team.Name
}
