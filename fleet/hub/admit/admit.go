// Package admit checks changes to the fleet's objects before the API server stores them, and records who steers a
// rollout.
package admit

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// Plugin is an admission plugin of the hub's API server.
type Plugin struct {
	Sites    *sites.Store
	Catalog  *catalog.Catalog
	Rollouts *rolloutstore.Store
	Gate     *auth.Gate
	Audit    auth.Recorder
	Steered  func() // called after a user has changed a rollout
	// Full returns an error while the datastore refuses writes for lack of space. RoomForOrder first uses the reserve.
	Full         func() error
	RoomForOrder func(ctx context.Context) error
	// Regions refuses a change that would miss the sites of regions. It may be nil.
	Regions func(ctx context.Context, object, old runtime.Object) error
}

// Handles implements admission.Interface.
func (p *Plugin) Handles(op admission.Operation) bool { return op != admission.Connect }

// Admit implements admission.MutationInterface. It records the authenticated user in a rollout's annotation, where all
// replicas find it and nobody can forge it, and keeps users within their grants.
func (p *Plugin) Admit(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	if a.GetResource().Group != api.GroupName || a.GetSubresource() != "" {
		return nil
	}
	if a.GetOperation() == admission.Delete {
		return p.mayDelete(ctx, a)
	}
	updated, ok := a.GetObject().(*unstructured.Unstructured)
	old, was := a.GetOldObject().(*unstructured.Unstructured)
	switch resource := a.GetResource().GroupResource(); {
	case ok && resource == objects.Receivers.GroupResource():
		return fenceReceiver(updated)
	case ok && resource == objects.Sources.GroupResource():
		return refuseSecretInURL(ctx, updated, old)
	case !ok || resource != objects.Rollouts.GroupResource():
		return nil
	case a.GetOperation() == admission.Create || !was:
		return p.inheritPlatformStop(ctx, updated)
	}
	by, confirmed := old.GetAnnotations()[assignment.AnnotationSteeredBy], takeConfirmation(updated)
	ordered := !reflect.DeepEqual(updated.Object["spec"], old.Object["spec"])
	steered := ordered
	byHub := a.GetUserInfo().GetName() == user.APIServerUser
	if byHub && !changesAny(old, updated, "hold", "undo", "override", "reason") {
		steered = false // a commit's new strategy must not turn a user's hold into the hub's
	}
	if requested, _ := ctx.Value(isRetryKey{}).(bool); onlyRetries(old, updated, requested) {
		steered = false
		if err := keepReason(old, updated); err != nil {
			return err
		}
	}
	if steered {
		if by = a.GetUserInfo().GetName(); by == user.APIServerUser {
			by = ""
		}
		if given, known := ctx.Value(hasReasonKey{}).(bool); known && !given && by != "" {
			dropStaleReason(old, updated)
		}
	}
	annotations := maps.Clone(updated.GetAnnotations())
	delete(annotations, assignment.AnnotationSteeredBy)
	if by != "" {
		if annotations == nil {
			annotations = map[string]string{}
		}
		annotations[assignment.AnnotationSteeredBy] = by
	}
	updated.SetAnnotations(annotations)
	stoppedBy := platformStop(old)
	asTeam, err := p.authorizeSteering(ctx, p.Gate.Scope(a.GetUserInfo()), old, updated)
	if err == nil && !byHub && ordered {
		if outdated := checkCurrent(ctx, old, updated); outdated != nil {
			return outdated
		}
		err = p.checkUndoTarget(ctx, old, updated, confirmed)
	}
	if err == nil && !byHub {
		err = p.checkEffect(ctx, old, updated)
	}
	if err == nil {
		err = p.admitRetries(ctx, old, updated, byHub, steered)
	}
	if err != nil {
		return apierrors.NewForbidden(objects.Rollouts.GroupResource(), a.GetName(), err)
	}
	if steered && by != "" && !asTeam {
		stoppedBy = by
	}
	markPlatformStop(updated, stoppedBy)
	if ordered && !a.IsDryRun() {
		return storageError(p.RoomForOrder(ctx))
	}
	return nil
}

// storageError turns the lack of space into an answer of the API, which would otherwise pass on the datastore's text.
func storageError(err error) error {
	if err == nil {
		return nil
	}
	return &apierrors.StatusError{ErrStatus: metav1.Status{
		Status: metav1.StatusFailure, Code: http.StatusInsufficientStorage, Message: strings.TrimSuffix(err.Error()+": "+remedy.Of(err), ": "),
	}}
}

// authorizeSteering returns an error unless a scope allows a change of a rollout. asTeam is set if only a TeamGrant does.
func (p *Plugin) authorizeSteering(ctx context.Context, scope access.Scope, old, updated *unstructured.Unstructured) (asTeam bool, err error) {
	if !scope.Bounded() || scope.Everywhere(access.Operate) {
		return false, nil
	}
	if scope.Anywhere(access.Operate) {
		if err = p.maySteer(ctx, scope, old, updated); err == nil || scope.TeamRole(old.GetLabels()[api.LabelTeam]) < access.Operator {
			return false, err
		}
	}
	return true, p.mayTeamSteer(ctx, scope, old, updated)
}

// Validate implements admission.ValidationInterface. A user's object of any kind must decode into its Go type, which
// the schema does not ensure: one stored object that does not would fail every list of its kind.
func (p *Plugin) Validate(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	kind := api.KindFor(a.GetResource().Resource)
	if kind.Resource != a.GetResource() || a.GetUserInfo().GetName() == user.APIServerUser {
		return nil
	}
	if kind.Resource == objects.Windows && (isDeclared(a.GetOldObject()) || isDeclared(a.GetObject())) {
		return forbidden(a, fmt.Errorf("the repository declares it: change it in %s and push", repo.FleetFile))
	}
	raw, ok := a.GetObject().(*unstructured.Unstructured)
	if !ok { // a deletion, or a kind without a CRD
		return nil
	}
	if err := p.Full(); err != nil {
		return storageError(err)
	}
	object := kind.New()
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(raw.Object, object); err != nil {
		return apierrors.NewBadRequest(fmt.Sprintf("%v: see `kubectl explain %s`", err, kind.Resource.Resource))
	}
	if a.GetSubresource() != "" {
		return nil
	}
	if p.Regions != nil {
		if err := p.Regions(ctx, object, a.GetOldObject()); err != nil {
			return forbidden(a, err)
		}
	}
	switch o := object.(type) {
	case *api.Cohort:
		if errs := checkSelector(&o.Spec.Selector); len(errs) > 0 {
			return apierrors.NewInvalid(a.GetKind().GroupKind(), o.Name, errs)
		}
	case *api.Source:
		warnOfIgnoredFields(ctx, o.Spec)
	case *api.Window:
		return p.validateWindow(ctx, a, o)
	case *api.Rollout:
		return p.mayOverride(a)
	case *api.HostUpdate:
		return validateHostUpdate(a, o)
	case *api.TeamGrant:
		p.warnOfUndeclared(ctx, o.Spec.Team)
	case *api.Receiver:
		p.warnOfUndeclared(ctx, o.Spec.Team)
		return p.validateReceiver(ctx, a, o)
	}
	return nil
}

// checkSelector checks spec.selector, which a CEL rule cannot, because the number of keys and values has no limit.
func checkSelector(selector *metav1.LabelSelector) field.ErrorList {
	return metavalidation.ValidateLabelSelector(selector, metavalidation.LabelSelectorValidationOptions{}, field.NewPath("spec", "selector"))
}

func forbidden(a admission.Attributes, err error) error {
	return apierrors.NewForbidden(a.GetResource().GroupResource(), a.GetName(), err)
}

// mayDelete protects the releases and rollouts that determine what sites run. Without them no push would be rolled out,
// and new sites would get an old release. The hub itself deletes old rollouts and, with retention, old releases.
func (p *Plugin) mayDelete(ctx context.Context, a admission.Attributes) error {
	resource := a.GetResource().GroupResource()
	isRollout := resource == objects.Rollouts.GroupResource()
	if (!isRollout && resource != objects.Releases.GroupResource()) || a.GetUserInfo().GetName() == user.APIServerUser {
		return nil
	}
	if a.GetName() == "" {
		return apierrors.NewForbidden(resource, "", errors.New("the fleet needs some of them: name those that are to go"))
	}
	rollouts, err := p.Rollouts.List(ctx)
	if err != nil || len(rollouts) == 0 {
		return err
	}
	release := a.GetName()
	if isRollout {
		r, err := p.Rollouts.Get(ctx, a.GetName())
		if err != nil || r == nil {
			return err
		}
		release = r.Spec.Release
	}
	number, ok := assignment.ReleaseNumber(release)
	if !ok || (number < rollouts[0].Number && !assignment.New(rollouts, "").Needed()[release]) {
		return nil
	}
	return apierrors.NewForbidden(resource, a.GetName(),
		fmt.Errorf("it says what sites are to run: to stop %s, use `atoll fleet rollout hold`, to go back, `atoll fleet rollout undo`", release))
}
