package alert_test

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

func TestAppWarnings(t *testing.T) {
	apps := slices.Repeat([]wire.AppStatus{wire.AppStatus{Name: "pos", Text: "kept: x"}.WithWarning("a run failed")}, 12)
	var site api.Site
	site.Name, site.Status.Phase = "s1", api.PhaseConnected
	found := alert.AppendWarnings(nil, &site, apps)
	if f := found[0]; f.Key != (alert.Key{Type: alertapi.AppWarning, Site: "s1", Subject: "pos"}) || f.Text != "app pos: a run failed" || f.Critical || f.Stale {
		t.Errorf("the first finding is %+v", f)
	}
	if len(found) != 11 || found[10].Text != "2 more apps with warnings" {
		t.Errorf("12 apps give %+v", found)
	}
	if site.Status.Phase = api.PhaseAway; !alert.AppendWarnings(nil, &site, apps)[0].Stale {
		t.Error("the last report of a site that is away starts an alert")
	}
	if site.Status.Phase = api.PhaseRevoked; len(alert.AppendWarnings(nil, &site, apps)) > 0 {
		t.Error("a revoked site has warnings")
	}
}
