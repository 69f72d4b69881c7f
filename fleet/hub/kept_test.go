package hub_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestWhatASiteKeptIsListedAndStopsNoRollout(t *testing.T) {
	const site, text = "keeper", "removed; kept: StatefulSet/shop/db"
	s := joinShop(t, site, "keeps")
	s.mu.Lock()
	s.amend = func(d *wire.Desired, r *wire.Report) {
		if !slices.ContainsFunc(d.Apps, func(a wire.App) bool { return a.Name == "keeps-db" }) {
			r.Apps = append(r.Apps, wire.AppStatus{Name: "keeps-db", State: wire.StateHeld, Objects: 1, Text: text})
		}
	}
	s.mu.Unlock()
	c := fleetClone(t, "kim")
	const targets = "targets: [{sites: keeps=yes}]\n"
	healthy := func(release string) {
		t.Helper()
		awaitRelease(t, site, release)
		eventually(t, release+" is healthy", func() string {
			if st := getRollout(t, release).Status; st.Totals != (api.SiteCounts{Sites: 1, Healthy: 1}) {
				return fmt.Sprintf("%+v", st)
			}
			return ""
		})
	}
	c.commit("both", map[string]string{
		"keeps-db/app.yaml": targets, "keeps-db/m.yaml": keptMap("keeps-db", "one"),
		"keeps-till/app.yaml": targets, "keeps-till/m.yaml": keptMap("keeps-till", "one"),
	})
	healthy(c.release())
	c.git("rm", "-qr", "keeps-db")
	c.git("commit", "-qm", "remove")
	removal := c.release()
	healthy(removal)

	var st hubapi.Status
	admin(t, http.MethodGet, "/v1/status", nil, &st)
	if _, counted := st.Apps["keeps-db"]; counted || st.Kept["keeps-db"] != 1 || len(st.Troubles) > 0 {
		t.Errorf("the status is %+v", st)
	}
	for _, app := range []string{"", "keeps-db"} {
		if why := whyOf(t, site, app).Why; why != "it runs "+removal+"\nkeeps-db: "+text {
			t.Errorf("why --app %q says %q", app, why)
		}
	}
	for _, path := range []string{"/v1/sites/" + site + "/apps", "/v1/apps/keeps-db/sites", "/apis/" + api.InventoryVersion.String() + "/appreports/" + site} {
		if _, body := call(t, shared.http, "", http.MethodGet, path, nil); !strings.Contains(body, text) {
			t.Errorf("%s answers %s", path, body)
		}
	}
	if apps := fmt.Sprint(status(t, site)["apps"]); apps != "map[ready:1 total:1]" {
		t.Errorf("the site counts %s", apps)
	}

	c.git("revert", "--no-edit", "HEAD")
	healthy(c.release())
	var after hubapi.Status
	if admin(t, http.MethodGet, "/v1/status", nil, &after); len(after.Kept) > 0 || after.Apps["keeps-db"].Ready != 1 {
		t.Errorf("after the revert the status is %+v", after)
	}
}
