package release

import (
	"context"
	"fmt"
	"net/http"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/internal/remedy"
)

// serveReopen returns the name to steer.
func (p server) serveReopen(r *http.Request, who user.Info) (*hubapi.Reopened, error) {
	name, status, err := p.reopen(r.Context(), r.PathValue("name"), p.gate.Scope(who))
	if err != nil {
		return nil, route.Fail(status, err)
	}
	p.cfg.Audit("rollout.reopened", who.GetName(), "rollout", r.PathValue("name"), "as", name)
	return &hubapi.Reopened{Rollout: name}, nil
}

func (p *Publisher) reopen(ctx context.Context, name string, scope access.Scope) (reopened string, status int, err error) {
	ledger, err := p.cfg.Rollouts.Ledger(ctx, p.cfg.Catalog.Before)
	if err != nil {
		return "", http.StatusInternalServerError, err
	}
	r := ledger.Resolve(name)
	switch {
	case !scope.Everywhere(access.Operate) && (r == nil || scope.TeamRole(r.Team) < access.Operator):
		return "", http.StatusForbidden, fmt.Errorf("%w: only its team's operators and those of all sites may reopen a rollout", auth.ErrForbidden)
	case r == nil:
		return "", http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no rollout %.80q", name), "atoll fleet rollout list")
	case !r.IsActive():
		return "", http.StatusConflict, remedy.Wrap(fmt.Errorf("the apps of %s were removed, or have a later rollout", r.Name),
			"undo that rollout, or push a revert")
	}
	return r.Name, http.StatusOK, nil
}
