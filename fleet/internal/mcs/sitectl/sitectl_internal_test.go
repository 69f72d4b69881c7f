package sitectl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestDecide(t *testing.T) {
	export := &mcsv1.ServiceExport{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{mcs.ExportToSites: "hq"}}}
	service := &corev1.Service{Spec: corev1.ServiceSpec{
		ClusterIP: "10.43.0.9", Ports: []corev1.ServicePort{{Port: 80, Protocol: "TCP"}, {Port: 53, Protocol: "UDP"}},
	}}
	headless, imported := service.DeepCopy(), service.DeepCopy()
	headless.Spec.ClusterIP, imported.Labels = "None", map[string]string{labelImport: "db"}
	hq := flow.Caller{Site: "hq"}
	for _, row := range []struct {
		name    string
		export  *mcsv1.ServiceExport
		service *corev1.Service
		caller  flow.Caller
		port    int32
		want    string
	}{
		{"exported", export, service, hq, 80, "10.43.0.9:80 <nil>"},
		{"no export", nil, service, hq, 80, "does not export"},
		{"another site", export, service, flow.Caller{Site: "shop"}, 80, "does not export"},
		{"another site learns nothing", export, nil, flow.Caller{Site: "shop"}, 80, "does not export"},
		{"a user with the site's name", export, service, flow.Caller{User: "hq"}, 80, "to the hub's side"},
		{"a port that is not TCP", export, service, hq, 53, "no TCP port 53"},
		{"no Service", export, nil, hq, 80, "has no Service"},
		{"headless", export, headless, hq, 80, "headless"},
		{"another site's Service", export, imported, hq, 80, "belongs to a ServiceImport"},
	} {
		if got := fmt.Sprint(decide(row.export, row.service, row.caller, flow.Target{Port: row.port})); !strings.Contains(got, row.want) {
			t.Errorf("%s: %s", row.name, got)
		}
	}
}

func TestLowReachRefusesEverything(t *testing.T) {
	if _, err := New(Config{}).admit(flow.Caller{Site: "hq"}, flow.Target{}); !strings.Contains(fmt.Sprint(err), "--hub-reach") {
		t.Error(err)
	}
}

// kube-proxy still has the old EndpointSlices when a server restarts.
func TestPortsKeepTheirSiteAcrossARestart(t *testing.T) {
	site := New(Config{
		Address: func(context.Context) (netip.Addr, error) { return netip.MustParseAddr("127.0.0.1"), nil },
	})
	v := &view{slices: cache.NewSharedInformer(&cache.ListWatch{}, &discoveryv1.EndpointSlice{}, 0)}
	p := &plan{ServiceImport: &mcsv1.ServiceImport{
		ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "db"}, Spec: mcsv1.ServiceImportSpec{Ports: []mcsv1.ServicePort{{Port: 80}}},
	}}
	p.sources = []mcs.Source{{Site: "old", Service: "db-from-old"}}
	before := newImporter(site, v, nil)
	before.listen(t.Context(), []*plan{p})
	_, slice := before.derived(p, p.sources[0])
	before.close()
	checktest.NoError(t, v.slices.GetStore().Add(slice))

	p.sources = []mcs.Source{{Site: "new", Service: "db-from-new"}, p.sources[0]}
	after := newImporter(site, v, nil)
	defer after.close()
	after.listen(t.Context(), []*plan{p})
	if _, got := after.derived(p, p.sources[1]); *got.Ports[0].Port != *slice.Ports[0].Port {
		t.Errorf("port %d became %d", *slice.Ports[0].Port, *got.Ports[0].Port)
	}
}

func TestOnlyPodsAndNodesUseAnImport(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"items": [{"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.11"}]}}]}`)
	}))
	defer api.Close()
	v, err := newView(&rest.Config{Host: api.URL})
	checktest.NoError(t, err)
	m := newImporter(New(Config{PodNetwork: netip.MustParsePrefix("10.42.0.0/16")}), v, nil)
	for source, want := range map[string]bool{"10.42.3.4": true, "127.0.0.1": true, "192.0.2.11": true, "192.0.2.77": false} {
		if m.isInside(t.Context(), netip.MustParseAddr(source)) != want {
			t.Errorf("%s: admitted should be %v", source, want)
		}
	}
}

func TestOneCallerCannotTakeAllConnections(t *testing.T) {
	c := &connections{received: func() int64 { return 0 }}
	add := func(site string) error {
		conn := &connection{caller: flow.Caller{Site: site}}
		err := c.add(conn)
		if err == nil {
			t.Cleanup(func() { c.remove(conn) })
		}
		return err
	}
	for range flow.MaxPerCaller {
		checktest.NoError(t, add("greedy"))
	}
	if greedy, other := add("greedy"), add("other"); greedy == nil || other != nil {
		t.Errorf("greedy: %v, other: %v", greedy, other)
	}
}

func TestConnectionsEndWhenTheHubIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var received atomic.Int64
		c := &connections{received: received.Load}
		ctx, cut := context.WithCancelCause(t.Context())
		conn := &connection{cut: cut}
		checktest.NoError(t, c.add(conn))
		defer c.remove(conn)
		for range 10 { // the hub's probes
			time.Sleep(2 * flow.ProbeEvery)
			received.Add(1)
		}
		if ctx.Err() != nil {
			t.Fatal("an idle connection was cut")
		}
		time.Sleep(flow.HubSilence + flow.ProbeEvery)
		if !errors.Is(context.Cause(ctx), errSilent) {
			t.Errorf("after the silence: %v", context.Cause(ctx))
		}
	})
}
