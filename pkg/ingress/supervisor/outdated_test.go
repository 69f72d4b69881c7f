package supervisor_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// restrictionDuringBrokenUpgrade starts from the proxy in ATOLL_RELEASED_PROXY, if that is set to one without
// authentication.
func restrictionDuringBrokenUpgrade(t *testing.T, n *node) {
	old, want := "v1", "401"
	if released := os.Getenv("ATOLL_RELEASED_PROXY"); released != "" {
		old, want = "released", "503"
		check(t, os.Symlink(released, filepath.Join(n.binaries, old)))
	}
	n.serve(n.start(old))
	n.stop()
	host := &n.table.Listeners[0].Hosts[0]
	office := host.Rules[0]
	office.Match.Path = route.PathMatch{Type: route.PathPrefix, Value: "/office"}
	office.Auth = &route.Auth{Basic: &route.BasicAuth{Users: "staff"}}
	host.Rules = slices.Insert(host.Rules, 0, office)
	n.table.Listeners[0].Users = map[string]map[string]string{"staff": {}}
	answers := func(status string) bool {
		response, err := oneShot().Get("http://" + n.address.String() + "/office")
		check(t, err)
		check(t, response.Body.Close())
		return strings.HasPrefix(response.Status, status)
	}

	n.start("missing").Apply(n.table)
	eventually(t, "the old proxy answers "+want, func() bool { return answers(want) })
	check(t, n.post(oneShot()))
	n.stop()
	n.serve(n.start("v2"))
	eventually(t, "the new proxy asks for a password", func() bool { return answers("401") })
}
