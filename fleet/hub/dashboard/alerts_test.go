package dashboard_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

func TestTheBoardCallsNothingHealthyWhileAnAlertFires(t *testing.T) {
	fridge := alertapi.Alert{Type: alertapi.DeviceAlarm, Severity: alertapi.Critical, Summary: "a: device fridge: 9 is above 5"}
	halt := alertapi.Alert{Type: alertapi.RunHalted, Severity: alertapi.Critical, Summary: "run recount has halted", Acknowledged: &alertapi.Acknowledgement{}}
	for _, row := range []struct {
		site           dashboard.Site
		alerts         []alertapi.Alert
		sentence, news string
	}{
		{dashboard.Site{}, nil, "All 2 sites are healthy.", ""},
		{dashboard.Site{}, []alertapi.Alert{halt}, "1 alert is firing (1 acknowledged).", "Run recount has halted."},
		{dashboard.Site{DesiredGeneration: 1}, []alertapi.Alert{halt}, "1 of 2 sites is changing. 1 alert is firing (1 acknowledged).", "Run recount has halted."},
		{dashboard.Site{DeviceProblem: "a device is beyond a limit"}, []alertapi.Alert{halt, fridge},
			"1 of 2 sites is at risk. 2 alerts are firing (1 acknowledged).", "Run recount has halted. Alert: a: device fridge: 9 is above 5."},
		{dashboard.Site{NoRelease: true}, nil, "1 of 2 sites is healthy, 1 waiting for a first release.", ""},
	} {
		f := dashboard.NewFleet(at(noon))
		row.site.Name, row.site.Phase = "a", "Connected"
		f.Replace([]dashboard.Site{row.site, {Name: "b", Phase: "Connected"}})
		f.SetAlerts(func(func(map[string]string) bool) alertapi.Summary { return alertapi.Summarize(row.alerts) })
		if b := f.Board(&dashboard.Viewer{}); dashboard.Text(b.Sentence) != row.sentence || dashboard.Text(b.News) != row.news {
			t.Errorf("%q and %q, want %q and %q", dashboard.Text(b.Sentence), dashboard.Text(b.News), row.sentence, row.news)
		}
	}
}
