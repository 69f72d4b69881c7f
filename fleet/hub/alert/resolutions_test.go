package alert_test

import (
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

func TestResolutionsAreRepeated(t *testing.T) {
	now := time.Now()
	critical := alert.View{Alert: alertapi.Alert{Severity: alertapi.Critical}}
	delivered := []alert.Message{
		{Event: alert.Firing, At: now, View: critical},
		{Event: alert.Updated, At: now, View: critical, Escalated: true},
		{Event: alert.Resolved, At: now, View: critical},
	}
	r := alert.Resolutions{}.After(delivered, now).After(nil, now.Add(14*time.Minute))
	if len(r) != 2 || r[0].Event != alert.Resolved || r[0].View.Severity != alertapi.Warning {
		t.Fatalf("want the ends of the warning and of the critical alert, got %+v", r)
	}
	if r = r.After(slices.Repeat(delivered, alert.MaxQueued), now); len(r) != alert.MaxQueued {
		t.Errorf("%d resolutions are kept", len(r))
	}
	if r = r.After(nil, now.Add(15*time.Minute)); len(r) != 0 {
		t.Errorf("%d resolutions are left after 15 minutes", len(r))
	}
}
