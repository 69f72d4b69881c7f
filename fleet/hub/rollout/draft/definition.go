package draft

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Definitions are digests of what a release says, so that the next push can tell what it changes without rendering the
// release again. They are a stored format.
type Definitions struct {
	Apps  map[string]Definition `json:"apps"`
	Sites string                `json:"sites"` // of the labels, variables and time zones in the site files
}

// Definition is one app of Definitions.
type Definition struct {
	Placement string `json:"placement"` // of its targets, cohorts and group values
	Strategy  string `json:"strategy"`
	// Bundles and Unused are by render.Variant.Key. Which variants exist depends on the sites of the day.
	Bundles map[string]wire.Digest `json:"bundles,omitempty"`
	Unused  map[string]wire.Digest `json:"unused,omitempty"`
}

func define(fleet *repo.Fleet, rendered *render.Result, cohorts cohort.Set) *Definitions {
	out := &Definitions{Apps: map[string]Definition{}}
	for _, app := range fleet.Apps {
		strategy, _ := json.Marshal(app.Strategy) // plain values always encode
		out.Apps[app.Name] = Definition{
			Placement: digest(placementOf(fleet, app, cohorts)), Strategy: digest(strategy),
			Bundles: map[string]wire.Digest{}, Unused: map[string]wire.Digest{},
		}
	}
	for _, v := range rendered.Variants {
		if d, ok := out.Apps[v.App]; ok {
			d.Bundles[v.Key] = v.Digest
		}
	}
	for _, v := range rendered.Unused {
		if d, ok := out.Apps[v.App]; ok {
			d.Unused[v.Key] = v.Digest
		}
	}
	var text []byte
	for _, site := range slices.Concat(fleet.Sites, fleet.OtherSites) {
		text = appendInputs(text, site)
	}
	out.Sites = digest(text)
	return out
}

func digest(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12])
}

// placementOf describes all that decides, besides a site's own file, which variant and values the site gets.
func placementOf(fleet *repo.Fleet, app *repo.App, cohorts cohort.Set) []byte {
	text := fmt.Appendf(nil, "%q %q %v %d\n%s", app.TeamName(), app.Repin, app.Require, len(app.Targets), fleet.GroupValues(app.Name))
	if app.Team != nil {
		text = fmt.Appendln(text, app.Team.Sites)
		for _, name := range slices.Sorted(maps.Keys(app.Variables)) { // the platform can withhold a variable's values
			text = fmt.Appendln(text, name, slices.Contains(app.Team.Spec.Variables, name))
		}
	}
	targets := slices.Clone(app.Targets)
	for _, overlay := range app.Overlays {
		targets = append(targets, overlay.Target)
	}
	for _, target := range targets {
		text = fmt.Appendln(text, target.Sites, target.Cohort)
		if i := slices.IndexFunc(cohorts, func(c cohort.Cohort) bool { return c.Name == target.Cohort }); i >= 0 {
			spec, _ := json.Marshal(cohorts[i].Spec) // plain values always encode
			text = append(text, spec...)
		}
	}
	return text
}

// appendInputs describes what a site's file gives to the renderer.
func appendInputs(text []byte, site *repo.Site) []byte {
	text = fmt.Appendf(text, "\n%s %s", site.Name, site.TimeZone)
	for _, key := range slices.Sorted(maps.Keys(site.Labels)) {
		text = fmt.Appendf(text, " %s=%s", key, site.Labels[key])
	}
	for _, key := range slices.Sorted(maps.Keys(site.Variables)) {
		text = fmt.Appendf(text, " %s:%#v", key, site.Variables[key].Value)
	}
	return text
}

// conflict reports whether a variant that both sets have is different in them.
func conflict(a, b map[string]wire.Digest) bool {
	for key, bundle := range a {
		if other, ok := b[key]; ok && other != bundle {
			return true
		}
	}
	return false
}
