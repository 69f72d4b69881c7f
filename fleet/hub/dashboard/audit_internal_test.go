package dashboard

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
)

func TestOriginOf(t *testing.T) {
	var releases []Release
	for i, version := range []string{"a", "b", "b", "b", "a", "c"} {
		releases = append(releases, Release{Name: fmt.Sprint("r-", i+1), Apps: map[string][]string{"pos": {"other variant", version}}})
	}
	rollouts := []Rollout{
		{Name: "r-2", Release: "r-2", State: "Superseded"},
		{Name: "r-3", Release: "r-3", State: "Superseded"}, {Name: "r-3-pos", Release: "r-3", Apps: []string{"pos"}, State: "Done"},
	}
	for _, row := range []struct{ name, runs, siteRelease, want string }{
		{"the first version", "a", "r-1", "r-1 [r-1]"},
		{"rolled back by the site", "a", "r-2", "r-1 [r-1]"},
		{"carried on by the next release", "b", "r-4", "r-2 [r-2 r-3-pos]"},
		{"a revert", "a", "r-5", "r-5 [r-5]"},
		{"ahead of the site's release", "c", "r-5", "r-6 [r-6]"},
		{"nothing runs yet", "", "r-6", "unknown"},
	} {
		got := "unknown"
		if o := originOf(SiteApp{Name: "pos", Actual: row.runs}, row.siteRelease, releases, rollouts); o.Release != nil {
			got = fmt.Sprint(o.Release.Name, " ", o.rollouts)
		}
		if got != row.want {
			t.Errorf("%s: %s, want %s", row.name, got, row.want)
		}
	}
}

func TestReveal(t *testing.T) {
	d := &Dashboard{cfg: Config{Fleet: NewFleet(nil)}}
	d.cfg.Fleet.Replace([]Site{{Name: "s1", Labels: map[string]string{"region": "south"}}, {Name: "n1"}})
	south := &Viewer{Sees: func(labels map[string]string) bool { return labels["region"] == "south" }}
	type facts = map[string]string
	for _, row := range []struct {
		viewer      *Viewer
		event, user string
		facts       facts
		want        string
	}{
		{south, "site.update", "ann", facts{"site": "s1"}, "ann map[site:s1]"},
		{south, "site.update", "ann", facts{"site": "n1"}, "hidden"},
		{south, "site.delete", "ann", facts{"site": "gone"}, "hidden"},
		{south, "site.failover.progress", "system:site:n1", facts{"site": "s1", "to": "n1"}, " map[site:s1]"},
		{south, "rollout.halted", "", facts{"rollout": "r-1", "message": "n1 fails", "reason": "n1 fails"}, " map[rollout:r-1]"},
		{south, "rollout.steered", "ann", facts{"promote": "1", "reason": "fine"}, "ann map[promote:1 reason:fine]"},
		{south, "reach.open", "ann", facts{"site": "s1"}, "hidden"},
		{south, "push", "ann", nil, "hidden"},
		{&Viewer{}, "push", "ann", nil, "ann map[]"},
		{&Viewer{}, "sso.login", "ann", nil, "hidden"},
		{&Viewer{Audits: true}, "sso.login", "ann", nil, "ann map[]"},
	} {
		e, got := auditapi.Event{Event: row.event, User: row.user, Facts: row.facts}, "hidden"
		if d.reveal(row.viewer, &e) {
			got = fmt.Sprint(e.User, " ", e.Facts)
		}
		if got != row.want {
			t.Errorf("%s: %q, want %q", row.event, got, row.want)
		}
	}
}
