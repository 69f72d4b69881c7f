package ui

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Regions asks the hub's regions for details.
type Regions interface {
	SitePage(ctx context.Context, site *api.Site) (*dashboard.SiteDetail, error)
	AppEverywhere(ctx context.Context, app string, states ...wire.State) []sites.AppOnSite
}

// regionSite returns the region's own page of a site or, failing that, what the parent's row says.
func (b *Backend) regionSite(ctx context.Context, o *api.Site) *dashboard.SiteDetail {
	st := &o.Status
	why := st.Message
	if st.Phase != sites.PhaseUnknown {
		page, err := b.cfg.Regions.SitePage(ctx, o)
		if err == nil {
			return page
		}
		why = "its apps are not shown: " + err.Error()
	}
	d := &dashboard.SiteDetail{
		Name: o.Name, Labels: o.Labels, TimeZone: o.Spec.TimeZone, Phase: string(st.Phase), Since: timeView(st.Since), LastSeen: timeView(st.LastSeen),
		Desired: st.Desired, Current: st.Current, Message: st.Message, Why: why, Uplink: st.Uplink, Apps: []dashboard.SiteApp{},
		Pin: o.Spec.Pin, Suspend: o.Spec.Suspend, Verdict: verdictView(o, time.Now()),
	}
	if d.Verdict.Answer == "" { // the page would judge by an empty list of apps
		d.Verdict = dashboard.Verdict{Answer: "unknown", Text: why}
	}
	return d
}
