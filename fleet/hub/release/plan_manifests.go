package release

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// maxManifestBytes bounds the bundles that one plan decodes in the hub's own process.
const maxManifestBytes = 24 << 20

// manifests answers hubapi.NewPlan.Manifests. The plan stands without them, so a failure is part of the answer.
func (p *planner) manifests(ctx context.Context, who user.Info, r *review, q hubapi.ManifestQuery) *hubapi.PlanManifests {
	var out *hubapi.PlanManifests
	err := p.maySeeManifests(ctx, who, r, q.Site)
	if err == nil {
		out, err = p.bothSides(ctx, r, q)
	}
	if err != nil && remedy.Of(err) == "" { // the text may be about another owner's apps
		p.cfg.Log.Warn("a plan has no manifests", "err", err)
		err = remedy.Wrap(errors.New("the hub cannot render the newest release now"), "see the hub's log")
	}
	if err != nil {
		return &hubapi.PlanManifests{Withheld: err.Error(), Remedy: remedy.Of(err)}
	}
	if !p.mask.mayClone(ctx, who, r.change.team) {
		p.mask.hideIn(slices.Concat(out.Before, out.After)...)
	}
	return out
}

// maySeeManifests asks for more than the right to plan: the diff of an empty repository shows every released manifest.
func (p *planner) maySeeManifests(ctx context.Context, who user.Info, r *review, site string) error {
	member := p.gate.Scope(who).InTeam(r.change.team)
	if !member && (!mayViewAll(p.gate, who) || p.gate.May(ctx, who, "get", "releases", "") != nil) {
		return remedy.Wrap(fmt.Errorf("%s may not read the released manifests", who.GetName()),
			"let an administrator bind the role atoll-fleet-reviewer")
	}
	if site == "" {
		return nil
	}
	if err := p.gate.MaySeeSite(who, site); err != nil {
		return err
	}
	if known, ok := p.cfg.Sites.Remembered(site); ok {
		return teamview.InRegion(known)
	}
	if r.fleet.Site(site) == nil {
		return remedy.Wrap(fmt.Errorf("there is no site %s", site), "see atoll fleet site list")
	}
	return nil
}

// bothSides returns the apps of the plan's owner, in the release that the plan builds on and in the planned files.
func (p *planner) bothSides(ctx context.Context, r *review, q hubapi.ManifestQuery) (*hubapi.PlanManifests, error) {
	selected := func(result *render.Result, owners map[string]string) *render.Result {
		return narrow(result, func(site, app string) bool {
			return owners[app] == r.change.team && (q.App == "" || q.App == app) && (q.Site == "" || q.Site == site)
		})
	}
	out := &hubapi.PlanManifests{Release: r.change.baseName(), Regions: p.isShared(ctx)}
	before, after := &render.Result{}, selected(r.rendered, ownersOf(r.fleet))
	if q.Diff && out.Release != "" {
		var only map[string]bool
		if q.Site != "" {
			only = map[string]bool{q.Site: true}
		}
		released, err := p.cfg.Catalog.Preview(ctx, p.cfg.Catalog.Get(out.Release), only)
		if err != nil {
			return nil, err
		}
		fleet, err := p.cfg.Catalog.SharedFleet(ctx, out.Release)
		if err != nil {
			return nil, err
		}
		before = selected(released, ownersOf(fleet))
		if err := catalog.MissingApps(before); err != nil {
			return nil, err
		}
	}
	if q.Site == "" {
		before.Variants, after.Variants = differing(before.Variants, after.Variants), differing(after.Variants, before.Variants)
	}
	var size int64
	for _, v := range slices.Concat(before.Variants, after.Variants) {
		size += v.Size
	}
	if size > maxManifestBytes {
		return nil, remedy.Wrap(fmt.Errorf("the manifests take %s, more than %s", prose.Bytes(size), prose.Bytes(maxManifestBytes)),
			"compare a part with atoll fleet diff --app APP --site SITE")
	}
	var beforeErr, afterErr error
	out.Before, beforeErr = before.Views(q.Site, "")
	out.After, afterErr = after.Views(q.Site, "")
	out.HeldBack = after.HeldBack(q.Site)
	return out, errors.Join(beforeErr, afterErr)
}

// differing returns the variants that the other side does not have with the same content.
func differing(variants, other []render.Variant) []render.Variant {
	identity := func(v render.Variant) render.Variant {
		return render.Variant{App: v.App, Name: v.Name, Digest: v.Digest}
	}
	same := map[render.Variant]bool{}
	for _, v := range other {
		same[identity(v)] = true
	}
	return slices.DeleteFunc(slices.Clone(variants), func(v render.Variant) bool { return same[identity(v)] })
}
