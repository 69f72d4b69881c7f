package fleet_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const routedApp = `apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, namespace: default}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: {containers: [{name: main, image: "registry.atoll.test/hello:1"}]}
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s, namespace: default}
spec: {selector: {app: %[1]s}, ports: [{port: 80, targetPort: 8080}]}
`

const gatewayAndRoute = `apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: shop, namespace: default}
spec: {gatewayClassName: atoll, listeners: [{name: http, port: 80, protocol: HTTP}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: till, namespace: default}
spec: {parentRefs: [{name: shop}], rules: [{backendRefs: [{name: %s, port: 80}]}]}
`

// A push is all that a site without Gateway API's CRDs needs to serve a till through a Gateway.
func TestGatewayFromGit(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2})
	h := hubInLab(t, l)
	h.start()
	server, till := l.Site(1).Node(1), l.Site(1).Node(2)
	token := h.atoll("fleet", "token", "create", "--site", reconciledName, "--servers", "0")
	noError(t, server.Configure(func(c *lab.Config) { c.Args = []string{"--hub", h.url(), "--hub-token", token} }))
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	powerOn(ctx, t, server)
	noError(t, till.PowerOn(ctx))
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: till.Dial}}
	defer client.CloseIdleConnections()

	w := newWorktree(h, "ann")
	for _, backend := range []string{"blue", "green"} {
		w.commit("route to "+backend, map[string]string{
			"fleet.yaml": "fleet: 1\n", "till/app.yaml": "", "till/route.yaml": fmt.Sprintf(gatewayAndRoute, backend),
			"till/blue.yaml": fmt.Sprintf(routedApp, "blue"), "till/green.yaml": fmt.Sprintf(routedApp, "green"),
		})
		awaitActive(h, w.push(), 1)
		eventually(t, time.Minute, "an answer from "+backend, func() error {
			body, err := checktest.Body(client.Get("http://" + server.Address().String()))
			if err == nil && !strings.Contains(body, "hello from "+backend+"-") {
				return fmt.Errorf("the answer is %q", body)
			}
			return err
		})
	}
}
