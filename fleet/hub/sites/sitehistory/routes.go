package sitehistory

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/availability"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/remedy"
)

const pathVerdicts = "/v1/history/verdicts"

// Routes returns the routes. Those that ask regions run on the leader, which holds the regions' connections.
func (s *Service) Routes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/history/sites/{site}", Name: "getSiteHistory",
		Summary: "List a page of a site's events, the newest first",
		Query: []route.Param{
			{Name: "since", Summary: "A duration before now such as `12h`, a date in UTC, or an RFC 3339 time"},
			{Name: "kind", Summary: "Only these kinds: " + strings.Join(timeline.Kinds(), ", "), Repeated: true},
			{Name: "limit", Summary: fmt.Sprintf("From 1 to %d; 100 by default", timeline.MaxPage), Type: "integer"},
			{Name: "continue", Summary: "The value of `continue` in the previous page"},
		},
		Caller: route.AtSite("get", access.View), Scope: route.PerSite, Leader: true, Session: true,
		Region:  route.AtParent,
		Handler: route.JSON(s.serveTimeline),
	}, {
		Pattern: "GET /v1/history/availability", Name: "getAvailability",
		Summary: "Add up how long sites could and could not trade",
		Query: []route.Param{
			{Name: "since", Summary: "A duration before now, a date in UTC, or an RFC 3339 time; `30d` by default"},
			{Name: "until", Summary: "In the same forms; now by default"},
			{Name: "by", Summary: "Group by `site` (the default), `cause` or `label:KEY`"},
			{Name: "selector", Summary: "Only the sites that match this label selector"},
			{Name: "site", Summary: "Only these sites", Repeated: true},
			{Name: "format", Summary: "For the dashboard: `csv` answers with the rows as text in a field", Private: true},
		},
		Caller: route.RBAC("list", "sites"), Scope: route.Filtered, Leader: true, Session: true,
		Handler: route.Writes[availability.Report](http.StatusOK, s.serveAvailability),
	}, {
		Pattern: "GET " + pathVerdicts, Summary: "Give a parent hub the input of its availability report",
		Caller: route.RBAC("list", "sites"), Scope: route.Filtered, Session: true,
		Handler: route.JSON(s.serveVerdicts),
	}}
}

func parseEventQuery(query url.Values, now time.Time) (q sites.EventQuery, err error) {
	q = sites.EventQuery{Continue: query.Get("continue"), Kinds: query["kind"]}
	if q.Limit, err = strconv.Atoi(cmp.Or(query.Get("limit"), "100")); err != nil || q.Limit < 1 || q.Limit > timeline.MaxPage {
		return q, fmt.Errorf("the limit must be a number from 1 to %d", timeline.MaxPage)
	}
	for _, kind := range q.Kinds {
		if !slices.Contains(timeline.Kinds(), kind) {
			return q, remedy.Wrap(fmt.Errorf("there is no kind of event %.40q", kind), "use %s", strings.Join(timeline.Kinds(), ", "))
		}
	}
	if query.Get("since") != "" {
		q.Since, err = availability.ParseTime(query.Get("since"), now)
	}
	return q, err
}

func (s *Service) serveTimeline(r *http.Request, _ user.Info) (*timeline.Page, error) {
	ctx, name := r.Context(), r.PathValue("site")
	q, err := parseEventQuery(r.URL.Query(), time.Now())
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	page := timeline.Page{}
	if site, ok := s.cfg.Sites.Remembered(name); ok && sites.RegionOf(site) != "" {
		if err := s.cfg.AskRegion(ctx, sites.RegionOf(site), r.URL.Path+"?"+r.URL.Query().Encode(), &page); err != nil {
			return nil, route.Fail(http.StatusBadGateway, fmt.Errorf("the site's history is at its regional hub: %w", err))
		}
	} else {
		page.Events, page.Continue, err = s.cfg.Sites.Events(ctx, name, q)
	}
	switch {
	case errors.Is(err, sites.ErrNotFound):
		return nil, route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no site %.80q", name), "see `atoll fleet site list`"))
	case errors.Is(err, sites.ErrExpired):
		return nil, route.Fail(http.StatusBadRequest, err)
	case err != nil:
		return nil, fmt.Errorf("read the history of site %s: %w", name, err)
	default:
		page.Events = append(make([]wire.Event, 0, len(page.Events)), page.Events...)
		for i, e := range page.Events {
			page.Events[i].By = s.userOf(ctx, e)
		}
		return &page, nil
	}
}

func parseAvailabilityQuery(query url.Values, now time.Time) (*availability.Report, labels.Selector, error) {
	selector, err := labels.Parse(query.Get("selector"))
	if err != nil {
		return nil, nil, remedy.Wrap(fmt.Errorf("read the selector: %w", err), "write labels such as region=south,!lab")
	}
	from, err := availability.ParseTime(cmp.Or(query.Get("since"), "30d"), now)
	if err != nil {
		return nil, nil, err
	}
	to, err := availability.ParseTime(cmp.Or(query.Get("until"), "0s"), now)
	if err != nil {
		return nil, nil, err
	}
	report, err := availability.New(from, to, cmp.Or(query.Get("by"), availability.BySite), now)
	return report, selector, err
}

func (s *Service) serveAvailability(w http.ResponseWriter, r *http.Request, who user.Info) {
	query := r.URL.Query()
	report, selector, err := parseAvailabilityQuery(query, time.Now())
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
		return
	}
	visible, only := s.cfg.Gate.VisibleSites(who), query["site"]
	for _, name := range only {
		if _, ok := s.cfg.Sites.Remembered(name); !ok || !visible(name) {
			httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no site %.80q", name), "see `atoll fleet site list`"))
			return
		}
	}
	err = s.fill(r.Context(), report, func(name string, of labels.Set) bool {
		return selector.Matches(of) && (len(only) == 0 || slices.Contains(only, name)) && visible(name)
	})
	switch {
	case err != nil:
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
	case query.Get("format") == "csv": // for the dashboard, which reads only JSON
		var text strings.Builder
		_ = report.WriteCSV(&text) // a Builder does not fail
		httpjson.Write(w, http.StatusOK, struct {
			CSV string `json:"csv"`
		}{text.String()})
	default:
		httpjson.Write(w, http.StatusOK, report)
	}
}

// serveVerdicts gives a parent hub the input for its availability report.
func (s *Service) serveVerdicts(r *http.Request, who user.Info) (map[string][]wire.Event, error) {
	from, err := time.Parse(time.RFC3339, r.URL.Query().Get("from"))
	names, visible := r.URL.Query()["site"], s.cfg.Gate.VisibleSites(who)
	if err != nil || len(names) > sitesAtOnce {
		return nil, route.Fail(http.StatusBadRequest, fmt.Errorf("the request needs a time in from, and at most %d sites", sitesAtOnce))
	}
	verdicts, err := s.cfg.Sites.Verdicts(r.Context(), slices.DeleteFunc(names, func(name string) bool { return !visible(name) }), from)
	if err != nil {
		return nil, err
	}
	return verdicts, nil
}
