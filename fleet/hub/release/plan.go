package release

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/workcopy"
	"github.com/atollhq/atoll/internal/remedy"
)

// uploadTimeout keeps a stalled upload from holding up the plans behind it.
const uploadTimeout = 2 * time.Minute

// planner serves plans of files that are not pushed. It never touches a Git repository, so it also serves a fleet that
// the hub pulls, and a slow plan holds up no push.
type planner struct {
	*Publisher
	gate      *auth.Gate
	mask      secretMask
	anonymous func() (*source.Anonymous, error)
	turn      chan struct{} // one plan at a time bounds memory, however many pull requests are open
}

func (p *planner) serve(w http.ResponseWriter, r *http.Request, who user.Info) {
	ctx, cancel := context.WithTimeout(r.Context(), hubapi.PlanTimeout)
	defer cancel()
	plan, status, err := p.answer(ctx, w, r, who)
	switch {
	case ctx.Err() != nil: // the renderer reports that as a finding, but the files are not to blame
		httpjson.WriteProblem(w, http.StatusServiceUnavailable, remedy.Wrap(fmt.Errorf("the plan was not finished: %w", context.Cause(ctx)), "try again"))
	case errors.Is(err, auth.ErrForbidden):
		p.cfg.Audit("plan.refused", who.GetName(), "source", sourceOf(r.URL.Query().Get(hubapi.QueryTeam)))
		httpjson.WriteProblem(w, http.StatusForbidden, err)
	case err != nil:
		httpjson.WriteProblem(w, status, err)
	default:
		httpjson.Write(w, status, plan)
	}
}

func (p *planner) answer(ctx context.Context, w http.ResponseWriter, r *http.Request, who user.Info) (plan hubapi.Plan, status int, err error) {
	from := sourceOf(r.URL.Query().Get(hubapi.QueryTeam))
	mayPush, err := p.authorize(ctx, who, from)
	if err != nil {
		return plan, http.StatusInternalServerError, err
	}
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return plan, http.StatusServiceUnavailable, ctx.Err()
	}
	request, files, err := readPlanRequest(w, r)
	if err != nil {
		return plan, http.StatusBadRequest, err
	}
	if request.Trusted && !mayPush {
		return plan, http.StatusForbidden, remedy.Wrap(fmt.Errorf("%w: %s may not push, so the hub uses no key or credential for the plan", auth.ErrForbidden, who.GetName()),
			"leave out --trusted")
	}
	digest := wire.DigestOf(request.Files)
	plan, err = p.planFiles(ctx, who, from, request, files)
	if err != nil {
		return plan, http.StatusInternalServerError, err
	}
	p.cfg.Audit("plan", who.GetName(), "source", from, "files", digest.Short(), "trusted", request.Trusted, "findings", len(plan.Findings))
	return plan, http.StatusOK, nil
}

// authorize lets in the users who may push, and those who may only plan. Errors: auth.ErrForbidden.
func (p *planner) authorize(ctx context.Context, who user.Info, from string) (mayPush bool, err error) {
	err = p.gate.May(ctx, who, "update", "sources/git", from)
	if !errors.Is(err, auth.ErrForbidden) {
		return err == nil, err
	}
	err = p.gate.May(ctx, who, "create", "sources/plan", from)
	switch {
	case !errors.Is(err, auth.ErrForbidden):
		return false, err
	case from != objects.DefaultSource || len(p.gate.Scope(who).Teams()) > 0:
		return false, remedy.Instead(err, "name your team with --team; its plan needs the role operator")
	case p.gate.Scope(who).Bounded():
		return false, remedy.Instead(err, "a plan describes all sites: ask an administrator for a user with the role atoll-fleet-planner and no grant")
	}
	return false, remedy.Instead(err, "let an administrator grant a role: atoll fleet user grant %s --role atoll-fleet-planner", who.GetName())
}

func readPlanRequest(w http.ResponseWriter, r *http.Request) (request hubapi.NewPlan, files fs.FS, err error) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(uploadTimeout)) // where that is not supported, the client's timeout applies
	body := http.MaxBytesReader(w, r.Body, int64(base64.StdEncoding.EncodedLen(workcopy.MaxBytes))+1024)
	if err := json.NewDecoder(body).Decode(&request); err != nil {
		return request, nil, remedy.Wrap(fmt.Errorf("read the request: %w", err), "use `atoll fleet plan --hub`")
	}
	_ = control.SetReadDeadline(time.Time{}) // over HTTP/1.1 the deadline would cancel the request
	files, err = workcopy.Open(request.Files)
	return request, files, remedy.Wrap(err, "rename or remove the files that exceed the limits")
}

// planFiles checks files as a push would. For untrusted files the renderer is built from nothing, and not by taking
// fields out of the strict one, so that a power that pushes gain later does not reach it by default.
func (p *planner) planFiles(ctx context.Context, who user.Info, from string, request hubapi.NewPlan, files fs.FS) (hubapi.Plan, error) {
	seed, trusted := wire.DigestOf(request.Files).Hex(), request.Trusted
	renderer, lookups := p.cfg.Strict, p.cfg.Pins
	if !trusted {
		fetchers, err := p.anonymous()
		if err != nil {
			return hubapi.Plan{}, err
		}
		defer func() {
			if err := fetchers.Close(); err != nil {
				p.cfg.Log.Warn("the downloads of a plan are not removed", "err", err)
			}
		}()
		renderer = render.Renderer{Workers: p.cfg.Strict.Workers, Archives: fetchers.Archive, Remote: fetchers.Remotes}
		lookups = lookups.WithoutUpstreams()
	}
	r, err := p.review(ctx, from, seed, files, renderer, lookups)
	if findings, ok := errors.AsType[repo.Findings](err); ok {
		return hubapi.Plan{Findings: findings}, nil
	}
	if try := remedy.Of(err); try != "" { // a refusal that belongs to no file, such as a clash of windows
		return hubapi.Plan{Findings: repo.Findings{{File: ".", Text: err.Error(), Try: try}}}, nil
	}
	if err != nil {
		return hubapi.Plan{}, err
	}
	p.coverRegions(ctx, &r, trusted, regionsWaitPlan)
	plan := hubapi.Plan{Plan: r.summary, Rollout: r.rollout}
	if request.Manifests != nil {
		plan.Manifests = p.manifests(ctx, who, &r, *request.Manifests)
	}
	return plan, nil
}
