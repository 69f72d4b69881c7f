package admit

import (
	"context"
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apiserver/pkg/warning"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

const (
	// annotationPlatformStop names the user outside the team who has held or undone a team's rollout, or byHalt.
	annotationPlatformStop = "fleet.atoll.dev/platform-stop"
	byHalt                 = "system:halt"
)

// platformStop returns the value for annotationPlatformStop. A halt needs the annotation to outlast the state Halted,
// which an undo or a newer change ends.
func platformStop(o *unstructured.Unstructured) string {
	by := o.GetAnnotations()[annotationPlatformStop]
	if state, _, _ := unstructured.NestedString(o.Object, "status", "state"); by == "" && state == api.RolloutHalted {
		return byHalt
	}
	return by
}

// markPlatformStop sets annotationPlatformStop to by, or removes it if by is empty or the rollout is not stopped.
func markPlatformStop(o *unstructured.Unstructured, by string) {
	hold, _, _ := unstructured.NestedBool(o.Object, "spec", "hold") // the schema refuses other types
	undo, _, _ := unstructured.NestedString(o.Object, "spec", "undo")
	annotations := o.GetAnnotations()
	delete(annotations, annotationPlatformStop)
	if by != "" && (hold || undo != "") && o.GetLabels()[api.LabelTeam] != "" {
		if annotations == nil {
			annotations = map[string]string{}
		}
		annotations[annotationPlatformStop] = by
	}
	o.SetAnnotations(annotations)
}

// inheritPlatformStop keeps a team from lifting a halt or the platform's hold by a push that repeats the held content.
func (p *Plugin) inheritPlatformStop(ctx context.Context, o *unstructured.Unstructured) error {
	from := o.GetAnnotations()[assignment.AnnotationRepeats]
	if from == "" || o.GetLabels()[api.LabelTeam] == "" {
		return nil
	}
	earlier, err := p.Rollouts.Objects.Resource(objects.Rollouts).Get(ctx, from, metav1.GetOptions{})
	if err == nil {
		by := platformStop(earlier)
		if by == "" && earlier.GetAnnotations()[assignment.AnnotationSteeredBy] == "" { // no user has stopped the content
			by = byHalt
		}
		markPlatformStop(o, by)
	} else if !apierrors.IsNotFound(err) {
		return fmt.Errorf("read rollout %s: %w", from, err)
	}
	return nil
}

// MayTeamSteer returns an error unless a team's operator may give a rollout, with its status, the spec next. Admission
// also checks the target of an undo.
func MayTeamSteer(scope access.Scope, r *api.Rollout, next api.RolloutSpec) error {
	team, stop := r.Labels[api.LabelTeam], r.Annotations[annotationPlatformStop]
	switch {
	case scope.TeamRole(team) < access.Operator || len(r.Spec.Apps) == 0:
		return errors.New("steering it takes the role operator in its team")
	case stop != "" && stop != byHalt:
		return fmt.Errorf("%s of the platform team has stopped it: ask the platform team to resume it, or push a fix", stop)
	case r.Annotations[assignment.AnnotationParentStop] != "":
		return errors.New("the parent hub has stopped it: ask the platform team")
	case (stop == byHalt || r.Status.State == api.RolloutHalted) && !next.Hold && next.Undo == "":
		return errors.New("only the platform team resumes a halted rollout: push a fix, or undo it")
	case next.Override != r.Spec.Override:
		return errors.New("only the platform team overrides windows and freezes")
	case next.Promote == r.Spec.Promote:
		return nil
	case next.Promote < r.Spec.Promote || next.Promote != r.Status.Wave+1:
		return fmt.Errorf("a team promotes only the current wave: set spec.promote to %d", r.Status.Wave+1)
	}
	if n := r.Status.Wave; n < len(r.Spec.Waves) {
		if wave := r.Spec.Waves[n]; wave.Approval || (wave.Bake != nil && wave.Bake.Duration > 0) {
			return fmt.Errorf("wave %d has an approval or a bake time: wait, or ask the platform team to promote it", n+1)
		}
	}
	return nil
}

func (p *Plugin) mayTeamSteer(ctx context.Context, scope access.Scope, old, updated *unstructured.Unstructured) error {
	if !onlySteers(old, updated) {
		return errors.New("a team may change only a rollout's hold, promote, undo, retries and reason")
	}
	r, err := kinds.Decode[api.Rollout](old)
	if err != nil {
		return err
	}
	next, err := kinds.Decode[api.Rollout](updated)
	if err != nil {
		return err
	}
	if err := MayTeamSteer(scope, r, next.Spec); err != nil {
		return err
	}
	all, err := p.Rollouts.List(ctx)
	switch {
	case err != nil:
		return err
	case next.Spec.Undo == "" || next.Spec.Undo == r.Spec.Undo:
		return nil
	}
	if err := p.mayUndoTo(ctx, all, r, next.Spec.Undo); err != nil {
		return err
	}
	return p.mayUndoNow(ctx, r, next.Spec.Undo)
}

// mayUndoTo checks a team's undo, which reaches all sites without waves. The target must therefore have passed the
// platform's waves before, and its versions of the apps must be the team's own.
func (p *Plugin) mayUndoTo(ctx context.Context, all []*assignment.Rollout, r *api.Rollout, to string) error {
	team := r.Labels[api.LabelTeam]
	refusal := fmt.Errorf("a team can return only to an earlier release whose rollout of the same apps is Done, and %.30q is none: "+
		"see `atoll fleet rollout list`, or push a revert", to)
	if _, ok := assignment.ReleaseNumber(to); !ok || to >= r.Spec.Release {
		return refusal
	}
	release, err := kinds.Get[api.Release](ctx, p.Rollouts.Objects, to)
	if apierrors.IsNotFound(err) {
		return refusal
	}
	if err != nil {
		return err
	}
	ledger := assignment.New(all, "")
	for _, app := range r.OwnApps() {
		i := slices.IndexFunc(release.Spec.Apps, func(a api.ReleaseApp) bool { return a.Name == app })
		if i >= 0 && release.Spec.Apps[i].Team != team {
			return fmt.Errorf("app %s was not the team's in %s: ask the platform team, or push a revert", app, to)
		}
		if !ledger.IsApproved(to, app) && to != r.Status.DefaultUndo() {
			return refusal
		}
	}
	return nil
}

// fenceReceiver gives a team's Receiver a selector that matches no site, and takes that selector from any other. A hub
// of an older version ignores spec.team, and would send the team every alert; with the selector that hub sends nothing.
func fenceReceiver(receiver *unstructured.Unstructured) error {
	label := []string{"spec", "selector", "matchLabels", api.LabelTeam}
	if team, _, _ := unstructured.NestedString(receiver.Object, "spec", "team"); team != "" {
		return unstructured.SetNestedField(receiver.Object, team, label...)
	}
	unstructured.RemoveNestedField(receiver.Object, label...)
	return nil
}

// warnOfUndeclared does not refuse, because an object may precede the push that declares its team.
func (p *Plugin) warnOfUndeclared(ctx context.Context, team string) {
	if team != "" && len(p.Gate.Rules().OfTeam(team).Teams()) == 0 {
		warning.AddWarning(ctx, "", fmt.Sprintf("fleet.yaml declares no team %q, so this gives nothing yet: `kubectl get teams` lists the teams", team))
	}
}
