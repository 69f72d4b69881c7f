package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// userOf authenticates a token.
func (b *Backend) userOf(ctx context.Context, token string) (user.Info, error) {
	if token == "" {
		return nil, dashboard.ErrNobody
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "/ui/", nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	who, err := b.cfg.Gate.User(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", dashboard.ErrNobody, err)
	}
	return who, nil
}

// Check implements dashboard.Backend.
func (b *Backend) Check(ctx context.Context, token string) (*dashboard.Viewer, error) {
	who, err := b.userOf(ctx, token)
	if err != nil {
		return nil, err
	}
	scope := b.cfg.Gate.Scope(who)
	if !scope.Anywhere(access.View) && len(scope.Teams()) == 0 {
		return nil, remedy.Wrap(fmt.Errorf("%w: no grant and no role lets %s see any site", dashboard.ErrForbidden, who.GetName()),
			"let an administrator make a grant: atoll fleet user grant %s --role viewer --sites SELECTOR", who.GetName())
	}
	v := &dashboard.Viewer{Name: who.GetName(), Role: "viewer", Scope: scope.String()}
	if scope.Bounded() && !scope.Everywhere(access.View) {
		v.Sees = func(set map[string]string) bool { return scope.Allows(access.View, set) }
	}
	v.Audits = scope.Everywhere(access.Administer)
	v.Enrols = v.Audits || b.cfg.Gate.May(ctx, who, "get", "sites/enrolment", "") == nil
	for _, role := range []access.Role{access.Operator, access.Admin} {
		if verb := map[access.Role]string{access.Operator: access.Operate, access.Admin: access.Administer}[role]; scope.Anywhere(verb) {
			v.Role, v.Steers = role.String(), true
		}
	}
	if len(scope.Teams()) > 0 && !scope.Everywhere(access.View) {
		if v.Team, err = b.teamView(ctx, scope); err != nil {
			return nil, err
		}
	}
	if scope.OperatesTeam() && !v.Steers {
		v.Role, v.Steers = access.Operator.String(), true
	}
	v.Limited = v.Steers && !scope.Everywhere(access.Operate)
	return v, nil
}

// dashboardError wraps an error in the dashboard's sentinel for its kind.
func dashboardError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, auth.ErrForbidden), apierrors.IsForbidden(err):
		return fmt.Errorf("%w: %w", dashboard.ErrForbidden, err)
	case errors.Is(err, sites.ErrNotFound), errors.Is(err, fs.ErrNotExist), apierrors.IsNotFound(err):
		return fmt.Errorf("%w: %w", dashboard.ErrNotFound, err)
	case apierrors.IsInvalid(err), apierrors.IsBadRequest(err), apierrors.IsConflict(err):
		return fmt.Errorf("%w: %w", dashboard.ErrWrong, err)
	}
	return err
}

// Steer implements dashboard.Backend. It calls the API as the user, so the API authorizes and audits the change.
func (b *Backend) Steer(ctx context.Context, token, rollout string, request dashboard.Wish) error {
	who, err := b.userOf(ctx, token)
	if err != nil {
		return err
	}
	client, err := b.cfg.Objects.As(who)
	if err != nil {
		return err
	}
	spec := hubapi.Steering{Reason: request.Reason, Generation: request.Generation}
	switch request.Step {
	case dashboard.StepHold:
		spec.Hold = new(true)
	case dashboard.StepResume:
		spec.Hold = new(false)
		o, err := client.Resource(objects.Rollouts).Get(ctx, rollout, metav1.GetOptions{})
		if err != nil {
			return dashboardError(err)
		}
		if to, _, _ := unstructured.NestedString(o.Object, "spec", "undo"); to != "" {
			spec.Undo = new("")
		}
	case dashboard.StepPromote:
		spec.Promote = new(request.Wave + 1)
	case dashboard.StepUndo:
		spec.Undo = &request.To
	case dashboard.StepRetry:
		spec.Retries = map[string]metav1.Time{api.RetryAll: metav1.Now()}
	}
	body, err := json.Marshal(spec.Patch())
	if err != nil {
		return err
	}
	if _, err := client.Resource(objects.Rollouts).Patch(ctx, rollout, types.MergePatchType, body, metav1.PatchOptions{FieldManager: "atoll-dashboard"}); err != nil {
		return dashboardError(err)
	}
	return nil // the API's handler wakes the rollout controller and records the user
}

// Changes implements dashboard.Backend.
func (b *Backend) Changes(ctx context.Context, token, name string) (*dashboard.Changes, error) {
	who, err := b.userOf(ctx, token)
	if err != nil {
		return nil, err
	}
	rel, before := b.board.release(name)
	if rel == nil {
		return nil, dashboard.ErrNotFound
	}
	scope, sourceName := b.cfg.Gate.Scope(who), rel.Spec.Source
	if len(rel.Spec.Commits) > 0 { // a composed commit has everybody's files, whichever team has pushed
		sourceName = objects.DefaultSource
	}
	var teams []string                  // if set, the user gets only these teams' files
	if !scope.Everywhere(access.View) { // a user who may view all sites may see what they get
		if err := b.cfg.Gate.May(ctx, who, "get", "sources/git", sourceName); err != nil {
			if teams = scope.Teams(); len(teams) == 0 {
				return nil, dashboardError(err)
			}
		}
	}
	source, err := b.cfg.Objects.Source(ctx, sourceName)
	if err != nil {
		return nil, dashboardError(err)
	}
	out := &dashboard.Changes{Release: teamRelease(scope, releaseView(rel))}
	after, err := b.cfg.Tree(ctx, source, rel.Spec.Commit)
	if err != nil {
		return nil, fmt.Errorf("open commit %s: %w", prose.ShortCommit(rel.Spec.Commit), err)
	}
	var old fs.FS
	if before != nil && before.Spec.Source == rel.Spec.Source {
		if old, err = b.cfg.Tree(ctx, source, before.Spec.Commit); err != nil {
			return nil, fmt.Errorf("open commit %s: %w", prose.ShortCommit(before.Spec.Commit), err)
		}
		out.Before = before.Name
	}
	if teams != nil {
		out.Files, out.More, err = teamChanges(teams, old, after)
	} else {
		out.Files, out.More, err = dashboard.Compare(old, after)
	}
	out.Files = slices.DeleteFunc(append([]dashboard.Change{}, out.Files...), func(c dashboard.Change) bool { return c.Path == composedList })
	return out, err
}
