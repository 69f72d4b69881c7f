package release

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
)

func TestWhichHubOwnsADeclaredSite(t *testing.T) {
	own, mirror := &api.Site{}, &api.Site{Status: api.SiteStatus{Hub: "region/east"}}
	for _, c := range []struct {
		hub, label string
		stored     *api.Site
		keep       bool
		warning    string
	}{
		{"", "", nil, true, ""},
		{"", "east", nil, false, ""},
		{"", "north", nil, false, "does not exist"},
		{"", "", mirror, false, ""},
		{"", "west", mirror, false, "is in region east"},
		{"", "east", own, true, ""},
		{"east", "east", nil, true, ""},
		{"east", "", nil, false, ""},
		{"east", "west", own, true, ""},
	} {
		keep, warning := ownsSite(c.hub, []string{"east", "west"}, c.label, c.stored)
		if keep != c.keep || !strings.Contains(warning, c.warning) || (c.warning == "" && warning != "") {
			t.Errorf("%+v: %t, %q", c, keep, warning)
		}
	}
}
