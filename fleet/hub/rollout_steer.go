package hub

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/sites"
)

// steering sees every change of a rollout once it is settled who makes it, and before it is kept. It writes his name into the object, which is
// where all hubs find it and nobody can write another's, and keeps people whom grants bind to what is theirs.
type steering struct{ p *parts }

// noteBy is the annotation with who steered a rollout last. The hub itself, which holds what has failed, takes it away.
const noteBy = "fleet.atoll.dev/steered-by"

// steers are the fields of a rollout by which people steer it.
var steers = []string{"hold", "promote", "undo", "reason"}

// Handles implements admission.Interface.
func (steering) Handles(op admission.Operation) bool { return op != admission.Connect }

// Admit implements admission.MutationInterface.
func (s steering) Admit(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	if a.GetResource().Group != api.GroupName || a.GetSubresource() != "" {
		return nil
	}
	switch a.GetOperation() {
	case admission.Create:
		return mayCreate(a)
	case admission.Delete:
		return s.mayDelete(ctx, a)
	}
	now, ok := a.GetObject().(*unstructured.Unstructured)
	before, was := a.GetOldObject().(*unstructured.Unstructured)
	if !ok || !was || a.GetResource().GroupResource() != objects.Rollouts.GroupResource() || a.GetSubresource() != "" {
		return nil
	}
	by := before.GetAnnotations()[noteBy]
	if !reflect.DeepEqual(now.Object["spec"], before.Object["spec"]) {
		if by = a.GetUserInfo().GetName(); by == user.APIServerUser {
			by = ""
		}
		if given, known := ctx.Value(withReason{}).(bool); known && !given && by != "" {
			forgetReason(before, now)
		}
	}
	notes := maps.Clone(now.GetAnnotations())
	delete(notes, noteBy)
	if by != "" {
		if notes == nil {
			notes = map[string]string{}
		}
		notes[noteBy] = by
	}
	now.SetAnnotations(notes)
	scope := s.p.gate.Scope(a.GetUserInfo())
	if !scope.Bounded() || scope.Everywhere(access.Operate) {
		return nil
	}
	if err := s.p.maySteer(ctx, scope, before, now); err != nil {
		return apierrors.NewForbidden(objects.Rollouts.GroupResource(), a.GetName(), err)
	}
	return nil
}

// forgetReason takes away the reason of whoever steered before: it is not why this is done.
func forgetReason(before, now *unstructured.Unstructured) {
	field := func(o *unstructured.Unstructured, name string) any {
		v, _, _ := unstructured.NestedFieldNoCopy(o.Object, "spec", name) // nil when there is none
		return v
	}
	steered := slices.ContainsFunc(steers, func(name string) bool { return !reflect.DeepEqual(field(before, name), field(now, name)) })
	if steered && reflect.DeepEqual(field(before, "reason"), field(now, "reason")) {
		unstructured.RemoveNestedField(now.Object, "spec", "reason")
	}
}

// maySteer tells what keeps somebody who is bound to some sites from a change of a rollout: it would change something at others.
func (p *parts) maySteer(ctx context.Context, scope access.Scope, before, now *unstructured.Unstructured) error {
	if !onlySteers(before, now) {
		return fmt.Errorf("grants bind you to some sites: of a rollout you may change %v", steers)
	}
	var r api.Rollout
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(now.Object, &r); err != nil {
		return err
	}
	// Where its apps are or would be, whichever of its releases a site is told. The rollout of all other apps is every site's: it decides which release
	// the site is at.
	releases := []string{r.Spec.Release}
	if r.Spec.Undo != "" {
		releases = append(releases, r.Spec.Undo)
	}
	var apps []*repo.App
	var either Cohorts
	if r.Spec.Apps != nil {
		for _, name := range releases {
			fleet, err := p.releases.fleetOf(ctx, name)
			if err != nil {
				return err
			}
			cohorts, err := p.releases.cohortsAt(ctx, name)
			if err != nil {
				return err
			}
			either = append(either, cohorts...)
			for _, app := range fleet.Apps {
				if slices.Contains(r.Spec.Apps, app.Name) {
					apps = append(apps, app)
				}
			}
		}
	}
	others := false
	err := p.sites.EachSeat(ctx, nil, func(s *sites.Seat) {
		if others || scope.Allows(access.Operate, labels.Set(s.Labels)) {
			return
		}
		cohorts := either.Of(s.Site, s.Labels)
		others = r.Spec.Apps == nil || slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return slices.Contains(r.Spec.Apps, a.App) }) ||
			slices.ContainsFunc(apps, func(a *repo.App) bool { return a.Wants(s.Labels, cohorts) })
	})
	if err == nil && others {
		err = errors.New("it is also for sites that your grants do not reach")
	}
	return err
}

// onlySteers tells whether nothing changes of an object but the fields that steer.
func onlySteers(before, now *unstructured.Unstructured) bool {
	a, b := before.DeepCopy(), now.DeepCopy()
	for _, o := range []*unstructured.Unstructured{a, b} {
		for _, field := range steers {
			unstructured.RemoveNestedField(o.Object, "spec", field)
		}
		unstructured.RemoveNestedField(o.Object, "metadata", "annotations", noteBy)
		if len(o.GetAnnotations()) == 0 {
			o.SetAnnotations(nil)
		}
		for _, field := range []string{"managedFields", "generation", "resourceVersion"} { // the API's own
			unstructured.RemoveNestedField(o.Object, "metadata", field)
		}
		delete(o.Object, "status") // which is not kept by such a request
	}
	return reflect.DeepEqual(a.Object, b.Object)
}

// fleetOf reads the repository as it was released. It does not wait for a release that is being made.
func (r *releases) fleetOf(ctx context.Context, release string) (*repo.Fleet, error) {
	client := r.p.objects
	rel, err := client.Release(ctx, release)
	if err != nil {
		return nil, err
	}
	source, err := client.Source(ctx, rel.Spec.Source)
	if err != nil {
		return nil, err
	}
	tree, err := r.trees.Tree(ctx, source, rel.Spec.Commit)
	if err != nil {
		return nil, fmt.Errorf("open commit %s of %s: %w", prose.ShortCommit(rel.Spec.Commit), release, err)
	}
	fleet, findings := repo.Load(tree)
	if err := findings.Err(); err != nil {
		return nil, fmt.Errorf("read %s: %w", release, err)
	}
	return fleet, r.dropUnreleased(ctx, release, fleet)
}
