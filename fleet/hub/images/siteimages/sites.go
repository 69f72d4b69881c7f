package siteimages

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
)

// Routes returns the search by image. Only the leader can ask the regions.
func (x *Index) Routes(gate *auth.Gate) []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/site-images", Name: "findSitesByImage", Summary: "Find the sites that run an image",
		Query: []route.Param{
			{Name: "image", Summary: "`REPOSITORY[:TAG][@DIGEST]`, or a digest", Required: true},
		},
		Caller: route.RBAC("get", "sites/apps"), Scope: route.Filtered, Leader: true, Session: true,
		Handler: route.JSON(x.handler(gate)),
	}}
}

func (x *Index) handler(gate *auth.Gate) route.Func[*hubapi.SiteImages] {
	return func(r *http.Request, who user.Info) (*hubapi.SiteImages, error) {
		text := r.URL.Query().Get("image")
		q, err := ParseQuery(text)
		if err != nil {
			return nil, route.Fail(http.StatusBadRequest, err)
		}
		visible := gate.VisibleSites(who)
		found, err := x.find(r.Context(), q, visible)
		if err != nil {
			return nil, err
		}
		scope := gate.Scope(who)
		x.addRegions(r.Context(), &found, text, visible, !scope.Bounded() || scope.Everywhere(access.View))
		slices.Sort(found.Sites)
		return &found, nil
	}
}

func (x *Index) find(ctx context.Context, q Query, visible func(site string) bool) (hubapi.SiteImages, error) {
	type answer struct{ matches, unsure bool }
	found, reader, answers := hubapi.SiteImages{Sites: []string{}}, x.Reader(), map[Image]answer{}
	var unknown []string
	err := x.cfg.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		if s.Phase == api.PhaseRevoked || !visible(s.Site) {
			return
		}
		unsure := false
		for _, st := range s.States {
			images, err := reader.Running(s, st)
			unsure = unsure || err != nil
			for _, image := range images {
				a, known := answers[image]
				if !known {
					a.matches, a.unsure = q.Matches(image)
					answers[image] = a
				}
				if unsure = unsure || a.unsure; a.matches {
					found.Sites = append(found.Sites, s.Site)
					return
				}
			}
		}
		if unsure {
			unknown = append(unknown, s.Site)
		}
	})
	if len(unknown) > 0 {
		found.Warnings = append(found.Warnings, fmt.Sprintf("%s may also run the image: the hub lacks a bundle, or the variables, that %s",
			prose.Some(unknown, 5), prose.Pick(len(unknown), "the site runs", "the sites run")))
	}
	return found, err
}

// addRegions adds the regions' sites. A region's own warnings name sites, so only a user who sees all sites gets them.
func (x *Index) addRegions(ctx context.Context, found *hubapi.SiteImages, text string, visible func(string) bool, seesAll bool) {
	for _, answer := range x.cfg.Regions(ctx, "/v1/site-images?image="+url.QueryEscape(text)) {
		var there hubapi.SiteImages
		if err := answer.Decode(&there); err != nil {
			found.Warnings = append(found.Warnings, fmt.Sprintf("the sites of region %s are missing: %v", answer.Region, err))
			continue
		}
		found.Sites = append(found.Sites, slices.DeleteFunc(there.Sites, func(site string) bool { return !answer.Has(site) || !visible(site) })...)
		for _, warning := range there.Warnings {
			if seesAll {
				found.Warnings = append(found.Warnings, "region "+answer.Region+": "+wire.OneLine(warning))
			}
		}
	}
}

// AtSite returns, by app, the images that a site runs and those that it is assigned.
func (x *Index) AtSite(ctx context.Context, site string) (running, assigned map[string][]string, err error) {
	running, assigned = map[string][]string{}, map[string][]string{}
	reader := x.Reader()
	err = x.cfg.Sites.VisitSeats(ctx, map[string]bool{site: true}, func(s *sites.Seat) {
		for _, st := range s.States {
			images, _ := reader.Running(s, st) // the bundle's digest is then shown alone
			running[st.App] = References(images)
		}
		for _, a := range s.Apps {
			assigned[a.App] = reader.Assigned(s, a.App, a.Bundle)
		}
	})
	return running, assigned, err
}

// OfApp returns, by site, the images that run for an app. It includes the sites of the regions that answer.
func (x *Index) OfApp(ctx context.Context, app string) (map[string][]string, error) {
	bySite, reader := map[string][]string{}, x.Reader()
	err := x.cfg.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		if i := slices.IndexFunc(s.States, func(st sites.AppState) bool { return st.App == app }); i >= 0 {
			images, _ := reader.Running(s, s.States[i]) // as in AtSite
			bySite[s.Site] = References(images)
		}
	})
	for _, answer := range x.cfg.Regions(ctx, "/v1/apps/"+url.PathEscape(app)+"/sites") {
		var list struct{ Items []hubapi.AppStatus }
		if answer.Decode(&list) != nil {
			continue // the caller's list of sites has a row that says so
		}
		for _, a := range list.Items {
			if answer.Has(a.Site) {
				bySite[a.Site] = a.Images
			}
		}
	}
	return bySite, err
}
