package sites_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestARemovedAppsWarningIsTheSitesMessage(t *testing.T) {
	var st api.SiteStatus
	removed := wire.AppStatus{Name: "queues", State: wire.StateHeld, Text: "removed"}.WithWarning("Queue/orders is being deleted")
	settled := sites.SummarizeApps(&st, []wire.AppStatus{removed})
	if !settled || st.Apps != (api.AppCounts{Warned: 1}) || st.Message != "queues: warning: Queue/orders is being deleted" {
		t.Errorf("settled is %t, with %+v and %q", settled, st.Apps, st.Message)
	}
}
