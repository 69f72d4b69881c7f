package fleet_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// isolatedWeb is both server and client on every node, under the policy that the manual describes.
const isolatedWeb = `apiVersion: apps/v1
kind: DaemonSet
metadata: {name: stock, namespace: default}
spec:
  selector: {matchLabels: {app: stock}}
  template:
    metadata: {labels: {app: stock}}
    spec: {containers: [{name: main, image: "` + database.Image + `", command: [/bin/sh, -c, "httpd -f -p 5432 -h /etc"]}]}
---
apiVersion: v1
kind: Service
metadata: {name: stock, namespace: default}
spec: {selector: {app: stock}, ports: [{port: 5432}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: stock, namespace: default}
spec:
  podSelector: {}
  ingress:
  - from: [{ipBlock: {cidr: %s/24}}]
  egress:
  - to: [{ipBlock: {cidr: 10.42.0.1/32}}, {ipBlock: {cidr: 10.42.1.1/32}}, {ipBlock: {cidr: 10.42.2.1/32}}]
  - to: [{namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}]
`

// A site of three servers imports its own export through the hub, so that one power cut hits both ends.
func TestServicesFollowTheLeader(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, RestartAfter: time.Second, Images: []string{databaseImage(t)}})
	h := hubInLab(t, l)
	h.start()
	token := h.atoll("fleet", "site", "add", "--servers", "0", "shop-7")
	nodes := l.Site(1).Nodes()
	for _, n := range nodes {
		noError(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token) }))
	}
	lan := netip.PrefixFrom(nodes[0].Address(), 24).Masked().Addr()
	w := newWorktree(h, "ann")
	w.commit("stock", map[string]string{
		"fleet.yaml": "fleet: 1\n", "stock/app.yaml": "", "stock/stock.yaml": fmt.Sprintf(isolatedWeb, lan),
		"stock/relay.yaml": fmt.Sprintf(stockExport, "shop-*") + fmt.Sprintf(serviceImport, "stock", "shop-7"),
	})
	w.push()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	powerOn(ctx, t, nodes...)

	fetchOn := func(n *lab.Node) {
		eventually(t, 90*time.Second, "the pod on "+n.Hostname(), func() error {
			pod, err := onNode(t, n, "atoll", "kubectl", "get", "pods", "-o", "name", "--field-selector", "spec.nodeName="+n.Hostname())
			if err != nil {
				return err
			}
			// Several times, to reach pods on other nodes than the leader.
			script := "for i in 1 2 3 4 5 6; do wget -qO- http://" + stockAtShop + ":5432/passwd || exit; done"
			out, err := onNode(t, n, "atoll", "kubectl", "exec", strings.TrimSpace(pod), "--", "sh", "-c", script)
			if err == nil && strings.Count(out, "postgres:") != 6 {
				err = fmt.Errorf("it got %q", out)
			}
			if err != nil {
				status, _ := onNode(t, n, "atoll", "kubectl", "get", "serviceimport", "stock", "-o", "jsonpath={.status}")
				err = fmt.Errorf("%w; the import says: %s", err, status)
			}
			return err
		})
	}
	for _, n := range nodes {
		fetchOn(n)
	}
	name := h.kubectl("get", "site", "shop-7", "-o", "jsonpath={.status.node}")
	leader := slices.IndexFunc(nodes, func(n *lab.Node) bool { return n.Hostname() == name })
	noError(t, l.Kill(ctx, nodes[leader]))
	cut := time.Now()
	for _, n := range slices.Delete(nodes, leader, leader+1) {
		fetchOn(n)
		t.Logf("%s has its answers %s after the power cut of %s", n.Hostname(), time.Since(cut).Round(time.Second), name)
	}
}
