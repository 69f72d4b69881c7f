package alert

import (
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// AppendWarnings appends the warnings of a site's apps. Each of the apps has one.
func AppendWarnings(found []Finding, site *api.Site, apps []wire.AppStatus) []Finding {
	phase := site.Status.Phase
	if phase != api.PhaseConnected && phase != api.PhaseAway {
		return found
	}
	for i, app := range apps {
		// Since stays zero: the app's time is that of its state, which a warning does not change.
		f := Finding{
			Key: Key{Type: alertapi.AppWarning, Site: site.Name}, Labels: site.Labels, Delay: appDelay, Stale: phase == api.PhaseAway,
		}
		if i == maxAppsPerSite {
			f.Text = prose.Count(len(apps)-i, "more app") + " with warnings"
			return append(found, f)
		}
		f.Subject, f.Cause, f.Text = app.Name, app.Name, "app "+app.Name+": "+app.Warning()
		found = append(found, f)
	}
	return found
}
