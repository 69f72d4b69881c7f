package release

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/hub/internal/auth"
	"github.com/atollhq/atoll/fleet/hub/internal/draft"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/hub/internal/route"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/pkg/remedy"
)

// serveReopen serves draft.Reopen.
func (p server) serveReopen(r *http.Request, who user.Info) (*hubapi.Reopened, error) {
	name, status, err := p.reopen(r.Context(), r.PathValue("name"), p.gate.Scope(who))
	if err != nil {
		return nil, route.Fail(status, err)
	}
	p.cfg.Audit("rollout.reopened", who.GetName(), "rollout", r.PathValue("name"), "as", name)
	return &hubapi.Reopened{Rollout: name}, nil
}

func (p *Publisher) reopen(ctx context.Context, name string, scope access.Scope) (reopened string, status int, err error) {
	tx := p.cfg.Desired.Lock()
	defer tx.Unlock()
	past, err := p.cfg.Rollouts.List(ctx)
	if err != nil {
		return "", http.StatusInternalServerError, err
	}
	i := slices.IndexFunc(past, func(r *history.Rollout) bool { return r.Name == name })
	switch {
	case !scope.Everywhere(access.Operate) && (i < 0 || scope.TeamRole(past[i].Team) < access.Operator):
		return "", http.StatusForbidden, fmt.Errorf("%w: only its team's operators and those of all sites may reopen a rollout", auth.ErrForbidden)
	case i < 0:
		return "", http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no rollout %.80q", name), "atoll fleet rollout list")
	case past[i].Spec.Release == p.newest:
		return name, http.StatusOK, nil
	case p.cfg.Regions.Own != "" || p.isShared(ctx): // each region would need a rollout of its own
		return "", http.StatusConflict, remedy.Wrap(errors.New("a fleet with regions undoes only its newest release"), "push a revert")
	case tx.RolledOut() != p.newest:
		return "", http.StatusConflict, remedy.Wrap(errors.New("the newest release has no rollouts yet"), "try again")
	}
	if err := p.cfg.Rollouts.LoadMembers(ctx, past[i]); err != nil {
		return "", http.StatusInternalServerError, err
	}
	o, members, err := draft.Reopen(past, past[i])
	if err != nil {
		return "", http.StatusConflict, err
	}
	if err := p.cfg.Rollouts.Create(ctx, o, members); err != nil {
		return "", http.StatusInternalServerError, err
	}
	p.cfg.Controller.Reload()
	return o.Name, http.StatusOK, nil
}
