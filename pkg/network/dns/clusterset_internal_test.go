package dns

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/corefile"
)

func TestClustersetNames(t *testing.T) {
	n := newNode(t)
	zone := filepath.Join(n.state, "cluster.zone")
	records := probeZone + "db-clusterset.shop.svc 5 IN A 192.0.2.7\ndb-from-hq.shop.svc 5 IN A 192.0.2.8\ndb.shop.svc 5 IN A 192.0.2.9\n" +
		"_sql._tcp.db-from-hq.shop.svc 5 IN SRV 0 100 5432 db-from-hq.shop.svc\n"
	checktest.NoError(t, os.WriteFile(zone, []byte(records), 0o600))
	run := func() {
		text, _ := n.compose(0, corefile.Directive{Name: "file", Args: []string{zone, n.Domain}}, nil)
		instance, err := start(text)
		checktest.NoError(t, err)
		t.Cleanup(func() { stop(instance) })
		n.resolver = resolverOf(instance)
	}
	run()
	n.want(t, "db.shop.svc.clusterset.local", "192.0.2.7")
	n.want(t, "HQ.db.shop.svc.clusterset.local", "192.0.2.8")
	n.want(t, "other.db.shop.svc.clusterset.local", "")
	n.want(t, "db.shop.svc.cluster.local", "192.0.2.9")
	_, srv, err := n.resolver.LookupSRV(t.Context(), "sql", "tcp", "hq.db.shop.svc.clusterset.local.")
	if err != nil || srv[0].Port != 5432 {
		t.Errorf("SRV: %v, %v", srv, err)
	}

	n.Forwarders = []Forwarder{{Zone: "clusterset.local", Servers: []string{upstream(t, "192.0.2.50")}}}
	run()
	n.want(t, "db.shop.svc.clusterset.local", "192.0.2.50")
}
