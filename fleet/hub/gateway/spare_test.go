package gateway

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/spare"
)

func TestPlaceFor(t *testing.T) {
	approved := []enrol.Waiting{{ID: "other", Site: "shop", Node: "taken", Spare: &spare.Record{}}}
	for _, row := range []struct{ servers, wish, want string }{ // a failed server ends in !
		{"a b! c", "", "b"},
		{"a c", "", "node-code"},
		{"a b c", "", "site shop reports no failed server"},
		{"a b c", "d", "d"},
		{"a b! c", "a", "node a is not a failed server"},
		{"a b! c", "till", "node till is not a failed server"},
		{"a b! c! d e", "", "several servers are not ready: b, c"},
		{"a b! c! d e", "c", "c"},
		{"a taken! c", "", "machine other is approved as taken already"},
	} {
		site := &api.Site{Status: api.SiteStatus{Phase: api.PhaseConnected, Nodes: []api.SiteNode{{Name: "till", Role: "agent"}}}}
		site.Name = "shop"
		for word := range strings.FieldsSeq(row.servers) {
			name, failed := strings.CutSuffix(word, "!")
			site.Status.Nodes = append(site.Status.Nodes, api.SiteNode{Name: name, Ready: !failed, Role: "server"})
		}
		got, err := placeFor(site, row.wish, "code", approved)
		if err != nil {
			got = err.Error()
		}
		if got != row.want {
			t.Errorf("%+v: got %q", row, got)
		}
	}
}
