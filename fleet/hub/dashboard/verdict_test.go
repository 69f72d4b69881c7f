package dashboard_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// All apps of these sites are ready, so only the verdict can keep them from being green.
func TestHealthFollowsTheVerdict(t *testing.T) {
	for _, row := range []struct {
		name, phase string
		verdict     dashboard.Verdict
		want        dashboard.Health
		cause       string
	}{
		{"sales succeed", "Connected", dashboard.Verdict{Answer: "yes"}, dashboard.Healthy, ""},
		{"a check fails", "Connected", dashboard.Verdict{Answer: "no", Text: "check sale fails"}, dashboard.Failing, "cannot trade: check sale fails"},
		{"one server is left", "Connected", dashboard.Verdict{Answer: "risk", Text: "the site lacks 2"}, dashboard.Short, "the site lacks 2"},
		{"not assessed", "Connected", dashboard.Verdict{Answer: "unknown"}, dashboard.Changing, ""},
		{"no apps", "Connected", dashboard.Verdict{Answer: "unknown", Empty: true}, dashboard.Healthy, ""},
		{"no quorum", "Away", dashboard.Verdict{Answer: "risk", Text: "no quorum", Until: noon.Add(time.Second)}, dashboard.Failing, "no quorum"},
		{"the survivor has fallen silent", "Away", dashboard.Verdict{Answer: "no", Until: noon.Add(-time.Second)}, dashboard.Away, ""},
	} {
		site := dashboard.Site{Name: "a", Phase: row.phase, Since: noon, Apps: 2, AppsReady: 2, Verdict: row.verdict}
		if got := site.Health(noon); got != row.want || site.Cause(got) != row.cause {
			t.Errorf("%s: %s, %q", row.name, got, site.Cause(got))
		}
	}
}
