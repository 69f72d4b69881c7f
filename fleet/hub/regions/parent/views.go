package parent

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
)

// alertDelay outlasts the restart of a region's hub, and the moment in which a moving site is in two regions.
const alertDelay = time.Minute

// List describes the regions, in the order of rollouts.
func (p *Parent) List() []regionapi.Region {
	regions, _ := p.snapshot()
	var all []regionapi.Region
	for i := range regions {
		r := &regions[i]
		one := regionapi.Region{Name: r.Name, Order: r.Order, State: regionapi.Connected, Hub: r.Hub, Sites: r.sites, Release: r.State.Release.Name}
		switch {
		case !r.joined():
			one.State, one.Problem = regionapi.Pending, r.failure
		case !r.live:
			one.State, one.Heard, one.Problem = regionapi.Unknown, r.Heard, r.failure
		default:
			one.Problem = strings.Join(append(p.problems(r), r.hubProblems()...), "; ")
		}
		all = append(all, one)
	}
	return all
}

// problems lists what is wrong with a connected region.
func (p *Parent) problems(r *region) (all []string) {
	if r.State.Refused != "" {
		all = append(all, "refuses "+r.State.Refused+": "+r.State.Refusal)
	}
	newest := p.cfg.Catalog.Get(p.cfg.Catalog.Newest())
	if number, _ := assignment.ReleaseNumber(r.State.Release.Name); number > 0 && number >= newest.Number && r.State.Release.Commit != newest.Commit {
		all = append(all, "has a release "+r.State.Release.Name+" that this hub does not know, and follows from the next push")
	}
	if len(r.conflicts) > 0 {
		all = append(all, "has sites that this hub does not show: "+prose.Some(r.conflicts, 3))
	}
	if r.hasCopy() {
		all = append(all, "runs twice, and the copy that came second is refused")
	}
	return all
}

// hasCopy outlasts the seconds between a copy's attempts.
func (r *region) hasCopy() bool { return time.Since(r.copySeen) < regionapi.Silence }

// remedy is for the alert about a region's problems. That of the type is about a refused release.
func (r *region) remedy() string {
	switch {
	case r.hasCopy():
		return "Stop one of the two hubs. Start a trial restore without --parent."
	case len(r.conflicts) > 0 && r.State.Refused == "":
		return "If the site has moved and its old hub was restored since, repeat `atoll fleet site move`. Otherwise give one of the two sites another name."
	}
	return ""
}

// hubProblems are the region's findings about its own hub, such as a backup that fails. They have their own alerts.
func (r *region) hubProblems() (all []string) {
	for _, f := range r.Findings {
		if f.Site == "" {
			all = append(all, wire.OneLine(f.Text))
		}
	}
	return all
}

// Findings appends what the regions' own alerts find, and what is wrong with the regions themselves.
func (p *Parent) Findings(ctx context.Context, found []alert.Finding) ([]alert.Finding, error) {
	regions, loaded := p.snapshot()
	if !loaded { // an error keeps the regions' alerts from being resolved
		if records, err := p.records(ctx); err != nil || len(records) > 0 {
			return nil, errStarting
		}
	}
	for i := range regions {
		r := &regions[i]
		own := alert.Finding{Key: alert.Key{Subject: r.Name}, Cause: r.Name, Delay: alertDelay, Labels: map[string]string{regionapi.Label: r.Name}}
		if r.joined() && !r.live {
			own.Type, own.Critical, own.Since, own.Stale = alertapi.RegionLost, true, r.Heard, !r.unknown
			own.Text = fmt.Sprintf("%s, so the state of its %s is unknown", cutOff(r.Name), prose.Count(r.sites, "site"))
			found = append(found, own)
		}
		if problems := p.problems(r); len(problems) > 0 {
			own.Type, own.Critical, own.Since, own.Stale = alertapi.RegionFailing, false, time.Time{}, !r.live
			own.Text, own.Remedy = "region "+r.Name+" "+strings.Join(problems, "; "), r.remedy()
			found = append(found, own)
		}
		for _, f := range r.Findings {
			if f.Site == "" { // about the region's hub
				f.Subject, f.Text, f.Labels = strings.TrimSpace(r.Name+" "+f.Subject), "region "+r.Name+": "+f.Text, nil
				f.Remedy = "See `atoll fleet alerts --region " + r.Name + "`."
			} else if site := p.mirrorNamed(f.Site); site != nil && sites.RegionOf(site) == r.Name {
				f.Labels = site.Labels
			} else {
				continue
			}
			if alert.IsHalt(f.Type) {
				f.Cause = r.Name + "/" + f.Cause
			}
			f.Stale = f.Stale || !r.live
			found = append(found, f)
		}
	}
	return found, nil
}

// AddApps adds the regions' sites to the counts of apps. Those of a cut-off region count as pending.
func (p *Parent) AddApps(counts map[string]api.AppCounts) {
	regions, _ := p.snapshot()
	for i := range regions {
		for app, n := range regions[i].State.Apps {
			if n.Total == 0 {
				continue
			}
			if !regions[i].live {
				n = api.AppCounts{Total: n.Total, Pending: n.Total}
			}
			c := counts[app]
			counts[app] = api.AppCounts{
				Total: c.Total + n.Total, Ready: c.Ready + n.Ready, Failed: c.Failed + n.Failed, RolledBack: c.RolledBack + n.RolledBack, Pending: c.Pending + n.Pending,
			}
		}
	}
}

// ask reads from a region as a viewer. The caller has checked that its user may see the answer.
func (p *Parent) ask(ctx context.Context, region, path string, into any) error {
	l := p.currentLink()
	if l == nil {
		return errStarting
	}
	return call(ctx, l.channel, http.MethodGet, region, path, rights{grant: access.Viewer}.write(http.Header{}, "hub"), nil, into)
}

// SitePage returns the dashboard's page of a mirror, as its region has it.
func (p *Parent) SitePage(ctx context.Context, site *api.Site) (*dashboard.SiteDetail, error) {
	var page dashboard.SiteDetail
	if err := p.ask(ctx, sites.RegionOf(site), regionapi.PathSite+site.Name, &page); err != nil {
		return nil, err
	}
	page.Name, page.Labels = site.Name, site.Labels
	return &page, nil
}

// AppEverywhere is sites.Store.AppEverywhere for the regions. A region that does not answer has one row that says so.
func (p *Parent) AppEverywhere(ctx context.Context, app string, states ...wire.State) []sites.AppOnSite {
	query := url.Values{}
	for _, state := range states {
		query.Add("state", string(state))
	}
	regions, _ := p.snapshot()
	found := make([][]sites.AppOnSite, len(regions))
	var wg sync.WaitGroup
	for i := range regions {
		if name := regions[i].Name; regions[i].joined() {
			wg.Go(func() {
				var list struct{ Items []sites.AppOnSite }
				if err := p.ask(ctx, name, regionapi.PathRelay+"/v1/apps/"+url.PathEscape(app)+"/sites?"+query.Encode(), &list); err != nil {
					unknown := wire.AppStatus{Name: app, State: "unknown", Text: err.Error(), Since: regions[i].Heard.Truncate(time.Second)}
					found[i] = []sites.AppOnSite{{Site: "(region " + name + ")", AppStatus: unknown}}
					return
				}
				found[i] = slices.DeleteFunc(list.Items, func(a sites.AppOnSite) bool {
					site := p.mirrorNamed(a.Site)
					return site == nil || sites.RegionOf(site) != name
				})
			})
		}
	}
	wg.Wait()
	return slices.Concat(found...)
}

// serveWhy adds to the region's answer what only the parent knows: that there is a newer release.
func (p *Parent) serveWhy(w http.ResponseWriter, r *http.Request, site *api.Site) {
	region, newest := sites.RegionOf(site), p.cfg.Catalog.Get(p.cfg.Catalog.Newest())
	var why hubapi.Why
	if site.Status.Phase == sites.PhaseUnknown {
		why = hubapi.Why{Why: site.Status.Message, Site: site.Name, Desired: site.Status.Desired, Current: site.Status.Current, Trade: site.Status.Trade}
	} else if err := p.ask(r.Context(), region, regionapi.PathRelay+pathWhy+"?"+r.URL.Query().Encode(), &why); err != nil {
		httpjson.WriteProblem(w, http.StatusBadGateway, err)
		return
	}
	regions, _ := p.snapshot()
	for i := range regions {
		if regions[i].Name == region && regions[i].live && newest.Name != "" && regions[i].State.Release.Commit != newest.Commit {
			why.Why = fmt.Sprintf("region %s does not have %s yet; `atoll fleet rollout show %[2]s` says what it waits for\nin the region: %s", region, newest.Name, why.Why)
		}
	}
	why.Newest = newest.Name
	httpjson.Write(w, http.StatusOK, why)
}
