package render

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Images decides the digests of image references.
type Images = pinning.Resolver

// imageUse is a place where a variant names an image.
type imageUse struct {
	wire.ImageUse         // Reference may contain variables
	object        *object // nil for an entry of app.yaml's list
	line          int     // of that entry
}

func (u imageUse) hasVariables() bool { return strings.Contains(u.Reference, "${") }

// imageUses lists the references of a variant that its bundle, if it was made before, has not pinned.
func (v *variant) imageUses() (uses []imageUse) {
	for _, o := range v.all() {
		for _, use := range wire.ImagesOf(o.data) {
			pinned := slices.ContainsFunc(v.madeImages, func(i wire.Image) bool { return i.Pinned() == use.Reference })
			if !pinned && !strings.HasPrefix(use.Reference, "ENC[") { // sops has encrypted the reference
				uses = append(uses, imageUse{ImageUse: use, object: o})
			}
		}
	}
	for _, listed := range v.app.Images {
		uses = append(uses, imageUse{ImageUse: wire.ImageUse{Reference: listed.Reference}, line: listed.Line})
	}
	return uses
}

// imageSet is the images of a variant at the sites whose variables give the same references.
type imageSet struct {
	v          *variant
	uses       []imageUse
	references []string // of each use, filled in; empty where a value is missing
	sites      []*place
	pins       []pinning.Pin // of each use
	adds       bool          // something to the variant's bundle
}

type appImage struct{ app, reference string }

// pinImages decides the digest of every reference. It runs once the sites' values are known.
func (w *work) pinImages(ctx context.Context) {
	w.collectImageSets()
	requests, index := w.imageRequests()
	pins := make([]pinning.Pin, len(requests))
	var err error
	if recorder, ok := w.renderer.Images.(pinning.Recorder); ok {
		err = recorder.Cover(ctx, w.pinnedApps())
	}
	if err == nil && w.renderer.Images != nil && len(requests) > 0 {
		pins, err = w.renderer.Images.Pin(ctx, requests)
	}
	if err != nil {
		w.findings = append(w.findings, repo.Finding{File: ".", Text: "resolve images: " + err.Error()})
		w.imageSets = nil
		return
	}
	for _, set := range w.imageSets {
		for i, use := range set.uses {
			n, asked := index[appImage{set.v.app.Name, set.references[i]}]
			if !asked {
				continue
			}
			set.pins[i] = pins[n]
			if use.PullPolicy == "Never" && (pins[n].Digest != "" || !requests[n].Preloaded) {
				set.pins[i] = pinning.Pin{} // the decision is about the app's other uses
			}
			if err := repo.CheckImageReference(set.references[i]); use.object == nil && err != nil {
				set.pins[i] = pinning.Pin{Problem: err.Error(), Remedy: "correct the variables in " + use.Reference}
			}
			w.reportImage(set, i)
			if set.pins[i].Digest != "" && use.object != nil { // the pinned container no longer asks its registry
				warning := pullWarning(use.object.named(), use.Path)
				w.warnings = slices.DeleteFunc(w.warnings, func(text string) bool { return text == warning })
			}
		}
	}
}

// pinnedApps lists the rendering's apps. One that is not built counts as reused: its sites keep what they have.
func (w *work) pinnedApps() (apps []pinning.App) {
	reused := map[string]bool{}
	for _, v := range w.variants {
		reused[v.app.Name] = reused[v.app.Name] || v.made != nil || v.missing != ""
	}
	for _, app := range w.fleet.Apps {
		keeps, rendered := reused[app.Name]
		apps = append(apps, pinning.App{Name: app.Name, Team: app.TeamName(), Reused: keeps || (!rendered && w.renderer.Accepted)})
	}
	return apps
}

// collectImageSets groups sites by their references. A variant that no site has gets a set too, so that its tags are
// fixed at the push and not when a site first needs them.
func (w *work) collectImageSets() {
	uses := map[*variant][]imageUse{}
	sets := map[*variant]map[string]*imageSet{}
	for _, v := range w.variants {
		if all := v.imageUses(); len(all) > 0 && v.missing == "" {
			uses[v], sets[v] = all, map[string]*imageSet{}
		}
	}
	setOf := func(v *variant, values map[string]any) *imageSet {
		references := make([]string, len(uses[v]))
		for i, use := range uses[v] {
			if filled, err := wire.Fill(use.Reference, values); err == nil {
				references[i] = fmt.Sprint(filled)
			}
		}
		key := strings.Join(references, "\x00")
		if sets[v][key] == nil {
			sets[v][key] = &imageSet{v: v, uses: uses[v], references: references, pins: make([]pinning.Pin, len(references))}
			w.imageSets = append(w.imageSets, sets[v][key])
		}
		return sets[v][key]
	}
	same := map[*variant]*imageSet{} // for all sites of the variant
	for _, v := range w.variants {
		if uses[v] != nil && !slices.ContainsFunc(uses[v], imageUse.hasVariables) {
			same[v] = setOf(v, nil)
		}
	}
	for _, s := range w.sites {
		for _, a := range s.apps {
			if a.images = same[a.v]; a.images == nil && uses[a.v] != nil {
				a.images = setOf(a.v, s.imageValues(a))
			}
			if a.images != nil {
				a.images.sites = append(a.images.sites, s)
			}
		}
	}
	for _, v := range w.variants {
		if uses[v] != nil && len(sets[v]) == 0 {
			setOf(v, nil)
		}
	}
}

// imageValues returns the values that the site will fill in, or none if the site cannot run the app anyway.
func (s *place) imageValues(a *onSite) map[string]any {
	if a.unfit != nil {
		return nil
	}
	values := map[string]any{repo.VariableSite: s.name, repo.VariableTimeZone: cmp.Or(s.timeZone, "UTC")}
	for name, declared := range a.v.app.Variables {
		if value, ok := a.values[name]; ok {
			values[name] = value
		} else {
			values[name] = sampleValue(declared) // the default: a site that lacks a required value is unfit
		}
	}
	return values
}

// imageRequests makes one request for each reference of each app, and returns their indexes too.
func (w *work) imageRequests() (requests []pinning.Request, index map[appImage]int) {
	index = map[appImage]int{}
	for _, set := range w.imageSets {
		app := set.v.app
		for i, use := range set.uses {
			key := appImage{app.Name, set.references[i]}
			if key.reference == "" {
				continue
			}
			if _, seen := index[key]; !seen {
				index[key] = len(requests)
				requests = append(requests, pinning.Request{
					App: app.Name, Team: app.TeamName(), Reference: key.reference, Repin: app.Repin, Preloaded: true, Idle: true, Unused: true,
				})
			}
			r := &requests[index[key]]
			r.Preloaded, r.Idle = r.Preloaded && use.PullPolicy == "Never", r.Idle && use.Idle
			r.Unused = r.Unused && len(set.sites) == 0
		}
	}
	return requests, index
}

// reportImage refuses the commit for a reference that cannot be released, if the commit is the cause. Otherwise the
// sites that need the image keep what they have of the app.
func (w *work) reportImage(set *imageSet, i int) {
	use, pin, app := set.uses[i], set.pins[i], set.v.app
	if pin.Problem == "" {
		return
	}
	text := "image " + set.references[i] + ": " + pin.Problem
	f := repo.Finding{File: app.File, Line: use.line, Key: "images", Text: text, Try: pin.Remedy}
	if use.object != nil {
		f = use.object.finding(use.Path, text, pin.Remedy)
	}
	if len(set.sites) == 0 {
		f.Text += " (no site has variant " + set.v.name() + ")"
		w.warnOf(f)
	}
	reported := pin.Inherited
	for _, s := range set.sites {
		a := s.apps[slices.IndexFunc(s.apps, func(a *onSite) bool { return a.v == set.v })]
		if !reported && (s.declared || !s.givesValueFor(w.fleet, use, a)) {
			if reported = true; use.hasVariables() {
				f.Text += " (with the variables of site " + s.name + ")"
			}
			if w.add(f); w.renderer.Accepted {
				// The release waits. If the sites were held back instead, all would get the app at once later.
				set.v.missing = f.Text
			}
		}
		a.refuse(text, pin.Remedy)
	}
}

// givesValueFor reports whether a reference depends on the site's own name or variables, not only on the repository.
func (s *place) givesValueFor(fleet *repo.Fleet, use imageUse, a *onSite) bool {
	for name, given := range fleet.ValuesFor(a.v.app, s.labels, s.own) {
		if given.File == s.file && strings.Contains(use.Reference, "${"+name+"}") {
			return true
		}
	}
	return strings.Contains(use.Reference, "${"+repo.VariableSite+"}")
}

// hosted reports whether the set has an image that a site can get from the hub only.
func (set *imageSet) hosted() bool {
	return set != nil && slices.ContainsFunc(set.pins, func(p pinning.Pin) bool { return p.Hosted })
}

// requires returns the capability level that a site needs for the app.
func (a *onSite) requires() int {
	if a.images.hosted() {
		return max(a.v.requires, wire.CapabilityStaging)
	}
	return a.v.requires
}
