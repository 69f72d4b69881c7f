package render

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// View is one app as people look at it: its objects, in the order in which they are applied.
type View struct {
	App     string           `json:"app"`
	Variant string           `json:"variant"`
	Digest  wire.Digest      `json:"digest"`
	Sites   int              `json:"sites,omitempty"` // that have this variant
	Objects []map[string]any `json:"objects"`
	Hooks   []wire.Hook      `json:"hooks,omitempty"`  // of a chart, in the order in which they run
	Images  []wire.Image     `json:"images,omitempty"` // that the hub serves, or app.yaml lists
	// Namespace, if set, is created before the objects.
	Namespace *wire.Namespace `json:"namespace,omitempty"`
	// AtSite reports that each site renders the chart, so that Objects and Hooks are a preview.
	AtSite bool `json:"atSite,omitempty"`
}

// Views shows what was rendered. With a site: its apps, with its variables in place of their names. Without: every variant that some site has, with
// names. app, when not empty, leaves out all others. What is encrypted stays so.
func (r *Result) Views(site, app string) ([]View, error) {
	var out []View
	if site != "" {
		for _, at := range r.Sites[site] {
			if app != "" && at.App != app || at.Unfit != "" {
				continue
			}
			v := View{App: at.App, Variant: r.variantOf(at), Digest: at.Digest}
			if err := r.fillView(&v, at.Variables, true); err != nil {
				return nil, fmt.Errorf("app %s at %s: %w", at.App, site, err)
			}
			out = append(out, v)
		}
		return out, nil
	}
	for _, one := range r.Variants {
		if app != "" && one.App != app {
			continue
		}
		v := View{App: one.App, Variant: one.Name, Digest: one.Digest, Sites: one.Sites}
		if err := r.fillView(&v, nil, false); err != nil {
			return nil, fmt.Errorf("app %s: %w", one.App, err)
		}
		out = append(out, v)
	}
	return out, nil
}

// HeldBack returns the apps that target a site but that the site cannot get, each with cause and remedy.
func (r *Result) HeldBack(site string) map[string]string {
	held := map[string]string{}
	for _, at := range r.Sites[site] {
		if at.Unfit != "" {
			held[at.App] = at.Unfit
		}
	}
	return held
}

func (r *Result) variantOf(at AppAt) string {
	i := slices.IndexFunc(r.Variants, func(v Variant) bool { return v.App == at.App && v.Digest == at.Digest })
	if i < 0 {
		return ""
	}
	return r.Variants[i].Name
}

func (r *Result) fillView(v *View, given map[string]any, fill bool) error {
	b, err := wire.DecodeBundle(r.Bundles[v.Digest])
	if err != nil {
		return err
	}
	v.Objects, v.Hooks, v.Images = b.Objects, b.Hooks, b.Images
	v.Namespace, v.AtSite = b.Namespace, b.Chart != nil
	if !fill {
		return nil
	}
	values, err := wire.Resolve(b.Variables, given)
	if err != nil {
		return err
	}
	all := slices.Clone(b.Objects)
	for _, h := range b.Hooks {
		all = append(all, h.Object)
	}
	for _, o := range all {
		if wire.Untouched(o) {
			continue
		}
		if _, err := wire.Fill(o, values); err != nil { // in place
			return err
		}
	}
	return nil
}
