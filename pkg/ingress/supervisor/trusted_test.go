package supervisor_test

import (
	"net/http"
	"net/netip"
	"testing"
)

func trustedProxies(t *testing.T, n *node) {
	n.table.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	n.table.Listeners[0].Hosts[0].Rules[0].DenySources = []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")}
	n.serve(n.start("v1"))
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.address.String(), nil)
	check(t, err)
	request.Header.Set("X-Forwarded-For", "192.0.2.1")
	response, err := oneShot().Do(request)
	check(t, err)
	check(t, response.Body.Close())
	if response.StatusCode != http.StatusForbidden {
		t.Errorf("a denied client behind a trusted proxy got %s", response.Status)
	}
}
