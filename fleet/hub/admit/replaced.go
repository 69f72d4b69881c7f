package admit

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apiserver/pkg/warning"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// changesAny reports whether two versions of a rollout differ in one of some fields of the spec.
func changesAny(old, updated *unstructured.Unstructured, fields ...string) bool {
	return slices.ContainsFunc(fields, func(name string) bool {
		was, _, _ := unstructured.NestedFieldNoCopy(old.Object, "spec", name) // nil if the field is absent
		is, _, _ := unstructured.NestedFieldNoCopy(updated.Object, "spec", name)
		return !reflect.DeepEqual(was, is)
	})
}

// checkEffect warns of steering that no site would follow. Released hubs accept such a patch, so it must not fail.
func (p *Plugin) checkEffect(ctx context.Context, old, updated *unstructured.Unstructured) error {
	if old.GetAnnotations()[assignment.AnnotationChange] != updated.GetAnnotations()[assignment.AnnotationChange] {
		return fmt.Errorf("the annotation %s is the hub's own record: leave it as it is", assignment.AnnotationChange)
	}
	if !changesAny(old, updated, "hold", "promote", "undo", "override", "retries") {
		return nil
	}
	all, err := p.Rollouts.List(ctx)
	if err != nil {
		return err
	}
	ledger := assignment.New(all, "")
	switch r := ledger.Find(old.GetName()); {
	case r == nil, ledger.AwaitsConversion(r): // about to be completed or converted
	case r.EditedSite() != "":
		return p.warnOfSiteEdit(ctx, r, old, updated)
	case r.IsEmpty() && !r.IsActive():
		warnf(ctx, "this has no effect, because %s has no apps: `atoll fleet rollout list` shows the rollout of each change", r.Name)
	case !r.IsActive():
		warnf(ctx, "this has no effect on what sites run, because %s is superseded: %s; steer that instead, or push a revert", r.Name, ledger.TakenOver(r))
		warnOfApproval(ctx, ledger, r, old, updated)
	case r.Queued() && changesAny(old, updated, "promote"):
		return fmt.Errorf("%s is queued, so no site has tried its first wave: hold the rollout before it to start it now", r.Name)
	default:
		warnOfApproval(ctx, ledger, r, old, updated)
	}
	return nil
}

// warnOfApproval says where a hold cannot withdraw the approval of apps that newer rollouts have taken over.
func warnOfApproval(ctx context.Context, ledger *assignment.Ledger, r *assignment.Rollout, old, updated *unstructured.Unstructured) {
	hold, _, _ := unstructured.NestedBool(updated.Object, "spec", "hold")
	if !hold || !changesAny(old, updated, "hold") {
		return
	}
	held := ledger.Clone()
	r = held.Find(r.Name)
	r.Policy.Hold, r.AwaitsParent, r.SteeredBy = true, false, updated.GetAnnotations()[assignment.AnnotationSteeredBy]
	if apps := held.ApprovalsLeft(r); len(apps) > 0 {
		warnf(ctx, "%s stays approved for %s, because an undo has returned to it or the release before it has expired: "+
			"new sites and undos may still get it, so push a fix", r.Name, prose.Some(apps, 3))
	}
}

// warnOfSiteEdit says where steering the edit of one site does less than a user may expect.
func (p *Plugin) warnOfSiteEdit(ctx context.Context, r *assignment.Rollout, old, updated *unstructured.Unstructured) error {
	open, err := p.Catalog.OpenEdits(ctx)
	if err != nil {
		return err
	}
	fleet, err := p.Catalog.Fleet(ctx, r.Spec.Release)
	if err != nil {
		return err
	}
	site := r.EditedSite()
	inRegion := slices.ContainsFunc(fleet.OtherSites, func(s *repo.Site) bool { return s.Name == site })
	hold, _, _ := unstructured.NestedBool(updated.Object, "spec", "hold")
	undo, _, _ := unstructured.NestedString(updated.Object, "spec", "undo")
	switch edit, found := open[site]; {
	case inRegion && !r.IsActive():
		warnf(ctx, "after a later push, this no longer reaches the region of site %s: change the site's file instead", site)
	case !inRegion && (!found || !r.IsEditAfter(edit.Follows)):
		warnf(ctx, "this has no effect, because site %s was pinned, or its file is gone or has changed again: "+
			"change the site's file instead", site)
	case changesAny(old, updated, "override") && !r.IsActive():
		warnf(ctx, "after a later push, an override has no effect on the edit of site %s: edit the site's file again", site)
	case !changesAny(old, updated, "hold", "undo", "override"):
		warnf(ctx, "this has no effect, because the edit of site %s has no waves: to skip its windows, use an override", site)
	case undo != "" && undo != r.UndoTarget:
		warnf(ctx, "this takes back only the edit of site %s: to return apps to %s, undo their rollouts", site, undo)
	case undo == "" && hold && !edit.Withdrawn:
		warnf(ctx, "a hold has no effect once site %s has activated the edit, or after a later push: "+
			"then run `atoll fleet rollout undo %s`", site, r.Name)
	}
	return nil
}

func warnf(ctx context.Context, format string, args ...any) {
	warning.AddWarning(ctx, "", fmt.Sprintf(format, args...))
}
