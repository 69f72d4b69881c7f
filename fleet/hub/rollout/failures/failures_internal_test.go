package failures

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
)

func TestGroup(t *testing.T) {
	for _, row := range []struct {
		name, a, b string
		groups     int
	}{
		{"pods of a Deployment", "pod till-7d4b9c8f6d-x2k9p is stuck", "pod till-5f6d7c8b9-qwrtz is stuck", 1},
		{"pods of a Job", `pod "migrate-x2k9p" was evicted`, `pod "migrate-qwrtz" was evicted`, 1},
		{"generated names of hooks", "hook Job/shop/migrate-3fa9c failed", "hook Job/shop/migrate-0be17 failed", 1},
		{"addresses", "dial tcp 10.42.0.7:5432: refused", "dial tcp 10.42.1.19:5432: refused", 1},
		{"IPv6 addresses", "dial tcp [fd00::7]:5432 from fd00:1::2", "dial tcp [fd00::a:19]:5432 from fd00:2::b3", 1},
		{"times", "at 2026-01-01T12:00:00Z, 12:00:01, after 31s", "at 2026-01-02T07:10:00Z, 07:10:44, after 1m2s", 1},
		{"the site's name", "no route to oslo.shops.example", "no route to bergen.shops.example", 1},
		{"the state after the rollback", "exit code 1; and now: starting", "exit code 1", 1},
		{"figures of a metric rule", "metrics breached: errors: 7.5% of 200 events", "metrics breached: errors: 31% of 90 events", 1},
		{"exit codes", "container till: exit code 1", "container till: exit code 137", 2},
		{"hooks", "hook Job/shop/db-setup failed", "hook Job/shop/db-clean failed", 2},
		{"tags", "image pos:1.4 cannot be pulled", "image pos:1.5 cannot be pulled", 2},
	} {
		got := group([]assignment.Failure{{Site: "oslo", App: "pos", Message: row.a}, {Site: "bergen", App: "pos", Message: row.b}}, func(string) bool { return true })
		if len(got) != row.groups {
			t.Errorf("%s: %+v", row.name, got)
		}
	}
	one := func(site, app string) assignment.Failure {
		return assignment.Failure{Site: site, App: app, Message: "gave up after 5m0s", Before: []string{"db:9", "pos:1"}, After: []string{"db:9", "pos:2"}}
	}
	got := group([]assignment.Failure{one("a", "menu"), one("a", "pos"), one("b", "pos")}, func(site string) bool { return site == "b" })
	if g := got[0]; len(got) != 2 || fmt.Sprint(g.App, " ", g.Sites[0].Name, " ", g.Cause, " ", g.Images) != "pos b gave up after 5m0s {[pos:1] [pos:2] [db:9]}" {
		t.Errorf("the largest group first, with its connected site first: %+v", got)
	}
}

func TestWhyThereAreNoLines(t *testing.T) {
	answer := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			if _, err := w.Write([]byte(body)); err != nil {
				panic(http.ErrAbortHandler)
			}
		}
	}
	for want, sites := range map[string][]http.HandlerFunc{
		"upgrade the site":  {answer(404, "not found"), answer(403, `{"message":"User cannot get path `+failurelog.HubPath+`"}`), answer(200, "")},
		"hub-reach is off":  {answer(403, `{"message":"hub-reach is off"}`)},
		"did not answer":    {answer(200, strings.Repeat(" ", maxAnswerBytes+1))},
		"status 500":        {answer(500, "")},
		"it wrote no lines": {answer(200, `{"missing":"it wrote no lines"}`)},
	} {
		for _, site := range sites {
			if got := excerptIn(askSite(site, httptest.NewRequest(http.MethodGet, "/", nil), "oslo")); !strings.Contains(got.Missing, want) {
				t.Errorf("want %q: %+v", want, got)
			}
		}
	}
}
