package hub_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestASiteThatLeftDoesNotCount(t *testing.T) {
	joinShop(t, "stays", "counted")
	leaves := joinShop(t, "leaves", "counted")
	leaves.mu.Lock()
	leaves.sick["counted"] = "crashes"
	leaves.mu.Unlock()
	c := fleetClone(t, "counter")
	c.commit("counted", map[string]string{"counted/app.yaml": "{}\n", "counted/m.yaml": keptMap("counted", "counted")})
	release := c.release()
	expect := func(failing int) {
		t.Helper()
		eventually(t, fmt.Sprint("one healthy site, and failing ones: ", failing), func() string {
			var st hubapi.Status
			admin(t, http.MethodGet, "/v1/status", nil, &st)
			totals := getRollout(t, release).Status.Totals
			if st.Releases[release] != (sites.Progress{Sites: 1 + failing, Active: 1, Failed: failing}) || st.Targeted != 1+failing ||
				st.Apps["counted"] != (api.AppCounts{Total: 1 + failing, Ready: 1, Failed: failing}) || len(st.Troubles) != failing ||
				totals.Sites != 1+failing {
				return fmt.Sprintf("%+v, and the rollout has %+v", st, totals)
			}
			return ""
		})
	}
	expect(1)
	admin(t, http.MethodPost, "/v1/sites/leaves/revoke", hubapi.Revocation{Reason: "atoll fleet leave", KeepToken: true}, nil)
	expect(0)
	if _, body := call(t, shared.http, "", http.MethodGet, "/v1/metrics/sites", nil); strings.Count(body, `site="leaves"`) != 1 {
		t.Errorf("want only atoll_site_info for the site:\n%s", body)
	}
}
