package runs

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
)

// outputPage is how many sites' output one answer has.
const outputPage = 50

// Routes returns the routes below /v1/runs.
func (s *Service) Routes(who func(*http.Request) (user.Info, error)) []route.Route {
	authorize := func(r *http.Request) (user.Info, error) { return s.Authorize(r, who) }
	viewer := route.User("a role at some site", authorize)
	owner := route.User("the run's user, or the role operator at all its sites", authorize)
	return []route.Route{{
		Pattern: "GET /v1/runs", Name: "listRuns", Summary: "List one-off runs",
		Caller: viewer, Scope: route.Filtered, Leader: true, Session: true, Handler: route.List(s.serveList),
	}, {
		Pattern: "POST /v1/runs", Name: "createRun", Summary: "Run a job once at some sites",
		Caller: route.User("the role operator at those sites", authorize), Scope: route.Filtered, Leader: true,
		Session: true,
		Request: runapi.Request{}, Handler: route.JSON(s.serveCreate),
	}, {
		Pattern: "GET /v1/runs/{name}", Name: "getRun", Summary: "Show a run",
		Query: []route.Param{
			{Name: "results", Summary: "Include each site's result; true by default", Type: "boolean"},
		},
		Caller: viewer, Scope: route.Filtered, Leader: true, Session: true, Handler: route.JSON(s.serveGet),
	}, {
		Pattern: "GET /v1/runs/{name}/output", Name: "listRunOutput",
		Summary: "List a page of the finished sites' output",
		Query: []route.Param{
			{Name: "site", Summary: "Only that of this site"},
			{Name: "after", Summary: "The last site of the previous page"},
		},
		Caller: viewer, Scope: route.PerSite, Leader: true, Session: true, Handler: route.List(s.serveOutput),
	}, {
		Pattern: "POST /v1/runs/{name}/hold", Name: "holdRun", Summary: "Hold a run",
		Caller: owner, Scope: route.PerSite, Leader: true, Session: true,
		Request: runapi.Steer{}, Handler: route.JSON(s.steer(runapi.ActionHold)),
	}, {
		Pattern: "POST /v1/runs/{name}/resume", Name: "resumeRun", Summary: "Resume a run",
		Caller: owner, Scope: route.PerSite, Leader: true, Session: true,
		Request: runapi.Steer{}, Handler: route.JSON(s.steer(runapi.ActionResume)),
	}, {
		Pattern: "POST /v1/runs/{name}/cancel", Name: "cancelRun", Summary: "Cancel a run",
		Caller: owner, Scope: route.PerSite, Leader: true, Session: true,
		Request: runapi.Steer{}, Handler: route.JSON(s.steer(runapi.ActionCancel)),
	}}
}

// Authorize admits a request of a user who has a role at some site, once the runs have been read.
func (s *Service) Authorize(r *http.Request, who func(*http.Request) (user.Info, error)) (user.Info, error) {
	caller, err := who(r)
	switch {
	case err != nil:
		return nil, refuse(http.StatusUnauthorized, errors.New("the hub does not know you"), "log in: atoll fleet login")
	case r.Header.Get("Impersonate-User") != "": // to ignore it would be to act with more rights than the caller meant to use
		return nil, refuse(http.StatusForbidden, errors.New("nobody acts as somebody else at a site"), "leave out --as")
	case !s.cfg.Scope(caller).Anywhere(access.View):
		return nil, refuse(http.StatusForbidden, fmt.Errorf("%s has no role at any site", caller.GetName()), "ask an administrator for a grant")
	}
	return caller, s.await(r.Context())
}

// Allows checks a user's role at a site. A site that has been deleted needs that role at all sites.
func (s *Service) Allows(scope access.Scope, verb, name string) bool {
	if scope.Everywhere(verb) {
		return true
	}
	site, ok := s.cfg.Sites.Remembered(name)
	return ok && scope.Allows(verb, site.Labels)
}

// view is called with mu held. A run is visible if one of its sites is.
func (s *Service) view(r *run, scope access.Scope, viewer string, withResults bool) (v runapi.Run, visible bool) {
	now := time.Now()
	v = runapi.Run{
		Name: r.Name, Phase: r.phase(now), User: r.User, Namespace: r.Work.Namespace, Images: r.Images, AtOnce: r.AtOnce,
		MaxFailures: r.MaxFailures, Created: r.Created, Expires: r.Expires, Finished: r.Finished, Counts: map[runapi.State]int{},
	}
	for _, m := range r.members {
		site := s.site(r, m.Site)
		if !scope.Everywhere(access.View) && (site == nil || !scope.Allows(access.View, site.Labels)) {
			continue
		}
		p := r.progress(m, site, now)
		if v.Counts[p.State]++; withResults {
			v.Results = append(v.Results, runapi.Result{Site: m.Site, Progress: p, LastLine: m.LastLine})
		}
	}
	if scope.Everywhere(access.View) || viewer == r.User { // these may name other sites
		v.Reason, v.Selector, v.Steered = r.Reason, r.Selector, r.Steered
	}
	v.MaySteer = withResults && s.maySteer(&r.record, scope, viewer)
	return v, len(v.Counts) > 0
}

// find answers for a run that the user may not see as for one that does not exist.
func (s *Service) find(request *http.Request, who user.Info, withResults bool) (*run, runapi.Run, error) {
	name, scope := request.PathValue("name"), s.cfg.Scope(who)
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.runs, func(r *run) bool { return r.Name == name }); i >= 0 {
		if v, visible := s.view(s.runs[i], scope, who.GetName(), withResults); visible {
			return s.runs[i], v, nil
		}
	}
	return nil, runapi.Run{}, refuse(http.StatusNotFound, errNoRun(name), "`atoll fleet run list` shows the runs")
}

func (s *Service) serveCreate(request *http.Request, who user.Info) (*runapi.Run, error) {
	var q runapi.Request
	if err := httpjson.Read(request, &q); err != nil {
		return nil, route.Fail(http.StatusBadRequest, fmt.Errorf("read the run: %w", err))
	}
	rec, t, err := checkRequest(&q, time.Now())
	if err != nil {
		return nil, err
	}
	r, notes, err := s.create(request.Context(), who, rec, t, q.DryRun)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v, _ := s.view(r, r.scope, who.GetName(), true)
	v.Notes = append(notes, jobNotes(&q.Job)...)
	return &v, nil
}

func (s *Service) serveList(_ *http.Request, who user.Info) ([]runapi.Run, error) {
	var all []runapi.Run
	scope := s.cfg.Scope(who)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.runs {
		if v, visible := s.view(r, scope, who.GetName(), false); visible {
			all = append(all, v)
		}
	}
	return all, nil
}

func (s *Service) serveGet(request *http.Request, who user.Info) (*runapi.Run, error) {
	_, v, err := s.find(request, who, request.URL.Query().Get("results") != "false")
	return &v, err
}

// serveOutput answers for one site, or for a page of the sites after a name that have a result.
func (s *Service) serveOutput(request *http.Request, who user.Info) ([]runapi.SiteOutput, error) {
	r, v, err := s.find(request, who, true)
	if err != nil {
		return nil, err
	}
	site, after := request.URL.Query().Get("site"), request.URL.Query().Get("after")
	if site != "" {
		if v.Results = slices.DeleteFunc(v.Results, func(one runapi.Result) bool { return one.Site != site }); len(v.Results) == 0 {
			return nil, refuse(http.StatusNotFound, fmt.Errorf("run %s has no site %q", v.Name, site), "`atoll fleet run show` lists its sites")
		}
	}
	if after == "" {
		s.cfg.Audit("run.output", who.GetName(), "run", v.Name, "site", site)
	}
	var page []runapi.SiteOutput
	for _, one := range v.Results {
		if one.Site <= after || one.Attempts == 0 || !one.State.Final() || len(page) == outputPage {
			continue
		}
		output, err := s.Output(request.Context(), r.id, one.Site)
		if err != nil {
			return nil, err
		}
		page = append(page, output)
	}
	return page, nil
}
