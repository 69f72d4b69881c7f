package render

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/helm/chartvalues"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/internal/prose"
)

// This file gives each set of values that a chart computes with a variant of its own: see package chartvalues. The
// decision for a site depends on that site alone, because a hub renders a release again for each new site.

// valuesMark ends the keys of the variants whose chart has been tried with the sites' values. A release without such
// keys stays as it was rendered, so that corrected output arrives with the next push and its waves.
const valuesMark = " values"

// chartVariables returns the variables that an app's Helm values use, in any overlay.
func (w *work) chartVariables(app *repo.App) (names []string) {
	if app.Engine != repo.Helm || app.Substitution == wire.SubstituteOff || w.renderer.madeWithPlaceholders(app.Name) {
		return nil
	}
	all := &variant{app: app}
	for i := range app.Overlays {
		all.overlays = append(all.overlays, i)
	}
	layers, _ := readValues(w.fleet, all) // the build reports the findings
	for _, l := range layers {
		if !l.encrypted() {
			names = append(names, chartvalues.Named(l.json, slices.AppendSeq(substitute.Builtin(), maps.Keys(app.Variables)))...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (r *Renderer) madeWithPlaceholders(app string) bool {
	if r.MadeKeys == nil {
		return false
	}
	keys := r.MadeKeys(app)
	return len(keys) > 0 && !slices.ContainsFunc(keys, func(key string) bool { return strings.Contains(key, valuesMark) })
}

// siteApp is an app together with its site.
type siteApp struct {
	site *place
	*onSite
}

// renderForValues runs once the charts know the APIs of the other apps.
func (w *work) renderForValues(ctx context.Context) {
	users := map[*variant][]siteApp{}
	for _, s := range w.sites {
		for _, a := range s.apps {
			if len(a.v.chartVariables) > 0 {
				users[a.v] = append(users[a.v], siteApp{s, a})
			}
		}
	}
	var all []*variant
	for rest := w.variants; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].app == rest[0].app {
			n++
		}
		all, rest = append(all, w.variantsForValues(ctx, rest[:n], users)...), rest[n:]
	}
	w.variants = all
}

// variantsForValues takes and returns the variants of one app, and points the sites at theirs.
func (w *work) variantsForValues(ctx context.Context, bases []*variant, users map[*variant][]siteApp) (all []*variant) {
	if len(bases[0].chartVariables) == 0 || slices.ContainsFunc(bases, func(v *variant) bool { return v.greedy }) {
		return bases
	}
	chosen := map[*onSite]*variant{}
	for _, base := range bases {
		trial := w.newChartTrial(ctx, base)
		if trial == nil {
			all = append(all, base)
			continue
		}
		for _, user := range users[base] {
			chosen[user.onSite] = trial.variantFor(w.valuesForChart(base, user.site))
			if len(all)+len(trial.variants) > maxVariants {
				w.keepPlaceholders(bases, trial.variants[len(trial.variants)-1])
				return bases
			}
		}
		if len(users[base]) == 0 { // for the checks
			trial.variantFor(w.valuesForChart(base, &place{name: "sample"}))
		}
		all = append(all, trial.variants...)
	}
	for a, v := range chosen {
		a.v = v
	}
	for _, v := range all {
		if v.values == nil || ctx.Err() != nil {
			continue
		}
		var reused bool
		if v.findings, reused = w.renderer.reuse(v); !reused {
			w.build(ctx, v)
		}
		if v.greedy && !w.renderer.Accepted {
			break // the commit is refused, and the other variants would take as long
		}
	}
	return all
}

// keepPlaceholders leaves an app on the fast path, because a release could not list its variants.
func (w *work) keepPlaceholders(bases []*variant, example *variant) {
	app := example.app
	for _, v := range bases {
		v.chartVariables = nil
	}
	w.refuseIf(len(w.releasedBundles(app.Name)) == 0, repo.Finding{
		File: app.File, Key: "values",
		Text: fmt.Sprintf("the chart computes with %s, of which sites have more than %d different sets; the chart sees the text ${...} instead",
			prose.List(slices.Sorted(maps.Keys(example.values))), maxVariants),
		Try: "take these variables out of the values, and put them into the chart's output with `patches`",
	})
}

// valuesForChart has a sample where a site's value is missing or wrong. resolve reports those.
func (w *work) valuesForChart(v *variant, s *place) manifest.Values {
	given, values := w.fleet.ValuesFor(v.app, s.labels, s.own), manifest.Values{}
	for _, name := range v.chartVariables {
		d := v.app.Variables[name]
		value, err := wire.Typed(d.Type, given[name].Value)
		switch {
		case name == repo.VariableSite:
			value = s.name
		case name == repo.VariableTimeZone && s.timeZone != "":
			value = s.timeZone
		case name == repo.VariableTimeZone:
			value = "UTC"
		case err != nil:
			value = sampleValue(d)
		case d.Secret:
			value = secretSample
		}
		values[name] = value
	}
	return values
}

// chartTrial finds the variants that the sites of one variant need.
type chartTrial struct {
	w        *work
	base     *variant
	trial    chartvalues.Trial
	probes   *chartvalues.Probes
	sum      checksum            // of all that the trial depends on, but for the values
	needed   map[string][]string // by probes
	byKey    map[string]*variant
	variants []*variant
}

// newChartTrial returns nil if the chart cannot be read. The variant then has findings, also if it was made before:
// nobody can tell whether that bundle suits a site.
func (w *work) newChartTrial(ctx context.Context, base *variant) *chartTrial {
	ctx = team.With(ctx, base.app.TeamName())
	request, layers, findings := w.renderer.readChartRequest(ctx, w.fleet, base.sibling(nil))
	source, err := request.Source()
	if len(findings) == 0 && err != nil {
		findings = repo.Findings{engineFinding(base.app, err)}
	}
	if len(findings) > 0 {
		if len(base.findings) == 0 {
			base.findings = findings
		}
		return nil
	}
	encrypted := slices.ContainsFunc(layers, valuesLayer.encrypted)
	render := func(values manifest.Values, check bool) (*helmchart.Preview, error) {
		w.renderer.progress.building(base, w.renderer.Accepted)
		defer w.renderer.progress.built()
		trial, scratch := request, base.sibling(nil)
		// An accepted commit skips the schema, but must come to the same decision as its push.
		trial.SkipSchema = !check || slices.Contains(base.app.Allow.Schema, helmchart.SchemaFile)
		preview, findings := w.renderer.previewWithPlaceholders(ctx, scratch, trial, withVariables(layers, values))
		return preview, findings.Err()
	}
	inputs, _ := json.Marshal([]any{request.Chart, request.CustomAPIs, asWritten(layers), base.app.KeepPods, base.app.Allow}) // plain data
	return &chartTrial{
		w: w, base: base, trial: chartvalues.Trial{Render: render, AtSite: encrypted, RollsPods: !base.app.KeepPods},
		probes: chartvalues.NewProbes(source), sum: sha256.Sum256(inputs), needed: map[string][]string{}, byKey: map[string]*variant{},
	}
}

func (t *chartTrial) variantFor(values manifest.Values) *variant {
	probes := manifest.Values{}
	for name, value := range values {
		probes[name] = value
		if len(t.base.app.Variables[name].OneOf) == 0 {
			probes[name] = t.probes.For(value)
		}
	}
	needed := t.neededFor(probes)
	maps.DeleteFunc(values, func(name string, _ any) bool { return !slices.Contains(needed, name) })
	key := fmt.Sprintf("%#v", values)
	if t.byKey[key] == nil {
		t.byKey[key] = t.base
		if len(values) > 0 {
			t.byKey[key] = t.base.sibling(values)
		}
		t.variants = append(t.variants, t.byKey[key])
	}
	return t.byKey[key]
}

// neededFor remembers its answers in a worker, where they outlive the rendering.
func (t *chartTrial) neededFor(probes manifest.Values) []string {
	class := fmt.Sprintf("%#v", probes)
	if needed, known := t.needed[class]; known {
		return needed
	}
	key, progress := passedCheck{t.sum, sha256.Sum256([]byte(class))}, t.w.renderer.progress
	if progress != nil {
		if needed, known := progress.passed.Get(key); known {
			t.needed[class], _ = needed.([]string)
			return t.needed[class]
		}
	}
	t.needed[class] = t.trial.Needed(probes)
	if progress != nil {
		progress.passed.Add(key, t.needed[class])
	}
	return t.needed[class]
}

// sibling returns a variant with the same overlays that is not built yet.
func (v *variant) sibling(values manifest.Values) *variant {
	return &variant{
		app: v.app, overlays: v.overlays, chartVariables: v.chartVariables, values: values, inUse: v.inUse,
		helm: helmResult{apis: v.helm.apis},
	}
}

// withVariables leaves encrypted layers alone, whose checksum covers their clear values too.
func withVariables(layers []valuesLayer, values manifest.Values) []valuesLayer {
	layers = slices.Clone(layers)
	for i, l := range layers {
		if !l.encrypted() {
			layers[i].json = chartvalues.Fill(l.json, values)
		}
	}
	return layers
}

// valuesName lists the values that a variant was rendered with, for people.
func (v *variant) valuesName() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(v.values)) {
		pairs = append(pairs, fmt.Sprint(name, "=", v.values[name]))
	}
	return repo.Printable(strings.Join(pairs, ","))
}
