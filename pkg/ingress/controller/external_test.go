package controller_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestExternalNames(t *testing.T) {
	r := newRig(t)
	pod := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, "ledger") }))
	defer pod.Close()
	r.echo("whole")
	peers := func(hostname string) {
		r.apply(`{apiVersion: v1, kind: Service, metadata: {name: peers}, spec: {clusterIP: None}}`,
			`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: peers, labels: {kubernetes.io/service-name: peers}},
  addressType: IPv4, endpoints: [{addresses: [127.0.0.1], hostname: `+hostname+`}]}`)
	}
	peers("ledger-0")
	rows := map[string]struct{ target, problem string }{
		"pod":      {"ledger-0.peers.shop.svc.cluster.local", ""},
		"headless": {"peers.shop.svc.cluster.local.", ""},
		"chain":    {"pod.shop.svc.cluster.local", ""},
		"later":    {"ledger-1.peers.shop.svc.cluster.local", "has no pod with the host name ledger-1"},
		"typo":     {"pears.shop.svc.cluster.local", "the Service shop/pears does not exist"},
		"port":     {"whole.shop.svc.cluster.local", "has no such TCP port"},
		"loop":     {"loop.shop.svc.cluster.local", "form a loop"},
		"unknown":  {"scale.test", "the ExternalName scale.test of the Service shop/unknown cannot be resolved: DNS has no IPv4 address"},
		"silent":   {"silent.test", "DNS gives no answer"},
	}
	for name, row := range rows {
		r.apply(fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {type: ExternalName, externalName: %s, ports: [{name: web, port: %d}]}}`,
			name, row.target, pod.Listener.Addr().(*net.TCPAddr).Port), ingress(name, "", "", name+".test Prefix / "+name))
	}
	for name, row := range rows {
		if row.problem == "" {
			r.answers("http://"+name+".test/", "ledger")
			r.hasAddresses(name, nodeAndVIP)
			continue
		}
		r.hasEvent(name, "NotServed", row.problem)
		r.answers("http://"+name+".test/", "503")
		r.hasAddresses(name, "")
	}
	peers("ledger-1")
	r.answers("http://later.test/", "ledger", "http://pod.test/", "503")
	r.hasAddresses("later", nodeAndVIP)
	r.hasAddresses("pod", "")
}
