package supervisor

import (
	"net/netip"
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

func TestTableForFirstRelease(t *testing.T) {
	rules := []route.Rule{{Name: "office", Auth: &route.Auth{}, Backends: []route.Backend{{}}}, {Name: "till", AccessLog: true}}
	rules = append(rules, route.Rule{Name: "pay", ClientCert: &route.ClientCert{}})
	table := route.Table{Listeners: []route.Listener{{Users: map[string]map[string]string{"staff": {}}, Hosts: []route.VirtualHost{{Rules: rules}}}}}
	table.CipherSuites, table.Listeners[0].ClientCAs = []uint16{1}, map[string]string{"tills": ""}
	const want = `{"version":1,"listeners":[{"name":"","port":0,"hosts":[{"rules":[{"name":"office","status":503},{"name":"till"},{"name":"pay","status":503}]}]}]}`
	if got, err := route.Marshal(forFirstRelease(table)); string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
	if rules[0].Auth == nil || table.Listeners[0].Users == nil {
		t.Error("the original table has changed")
	}
}

func TestOlderProxyDoesNotCompareSourceRangesWithAFrontProxy(t *testing.T) {
	lan := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	rules := []route.Rule{{Name: "office", AllowSources: lan}, {Name: "till"}}
	table := route.Table{TrustedProxies: lan, Listeners: []route.Listener{{Hosts: []route.VirtualHost{{Rules: rules}}}}}
	const want = `{"version":1,"listeners":[{"name":"","port":0,"hosts":[{"rules":[{"name":"office","status":503},{"name":"till"}]}]}]}`
	got, err := route.Marshal(forFirstRelease(table))
	if string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}
