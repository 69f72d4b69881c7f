package ui

import (
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

func verdictView(site *api.Site, now time.Time) dashboard.Verdict {
	t := site.Status.Verdict(now)
	if t == nil {
		return dashboard.Verdict{}
	}
	v := dashboard.Verdict{Answer: "unknown", Text: t.Detail(), Empty: t.Cause == wire.CauseNoApps}
	switch t.State {
	case wire.CanTrade:
		v.Answer = "yes"
	case wire.AtRisk:
		v.Answer = "risk"
	case wire.CannotTrade:
		v.Answer = "no"
	case wire.TradeUnknown:
	}
	if !t.Current() {
		v.Text = t.Line(now)
	} else if t.Server != "" && t.HeardAt != nil {
		v.Until = t.HeardAt.Add(api.ServerVerdictLasts)
	}
	if t.Troubled() {
		v.Remedy = t.RemedyFor(site.Name)
	}
	return v
}
