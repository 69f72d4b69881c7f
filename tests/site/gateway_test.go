package site_test

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"
)

const canaryService = `
apiVersion: v1
kind: Service
metadata: {name: canary}
spec: {selector: {app: canary}, ports: [{port: 80, targetPort: 8080}]}
`

func gatewayOn(name string, port int) string {
	return fmt.Sprintf(`
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: %s}
spec: {gatewayClassName: atoll, listeners: [{name: http, port: %d, protocol: HTTP}]}
`, name, port)
}

// canaryRoute sends lane 7 and a share of the other requests to the canary.
func canaryRoute(percent int) string {
	return fmt.Sprintf(`
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: till}
spec:
  parentRefs: [{name: shop}]
  rules:
  - backendRefs: [{name: web, port: 80, weight: %d}, {name: canary, port: 80, weight: %d}]
  - matches: [{headers: [{name: X-Lane, value: "7"}]}]
    backendRefs: [{name: canary, port: 80}]
`, 100-percent, percent)
}

// fromLane adds a till's lane to its requests.
type fromLane struct {
	lane string
	next http.RoundTripper
}

func (l fromLane) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Lane", l.lane)
	return l.next.RoundTrip(r)
}

// canaryAnswers returns how many of 200 requests the canary answers. Any failed request fails the test.
func (s *ingressSite) canaryAnswers(t *testing.T, at netip.Addr, lane string) (count int) {
	t.Helper()
	client := s.client(at, true)
	defer client.CloseIdleConnections()
	for range 200 {
		got, err := post(t.Context(), &http.Client{Timeout: client.Timeout, Transport: fromLane{lane, client.Transport}}, "http://till.shop.test:8000/")
		must(t, err)
		if strings.Contains(got, "hello from canary-") {
			count++
		}
	}
	return count
}

// gatewayCanary leaves the Gateway shop on port 8000, for the later steps.
func (s *ingressSite) gatewayCanary(t *testing.T) {
	server := s.servers[0]
	apply(t, server, deployment("canary", 1), canaryService)
	on(t, server, "atoll", "gateway-api", "install")
	apply(t, server, gatewayOn("shop", 8000), gatewayOn("late", 80), canaryRoute(0))
	s.awaitOutput(t, s.vip.String(), "get", "gateway", "shop", "-o=jsonpath={.status.addresses[0].value}")
	s.awaitOutput(t, "reachable only inside the cluster: port 80 of the nodes is used by the Ingresses",
		"get", "gateway", "late", "-o=jsonpath={.status.conditions[*].message}")
	s.kubectl(t, "delete", "gateway", "late")
	s.awaitOutput(t, "successfully rolled out", "rollout", "status", "deployment/canary", "--watch=false")

	addresses := []netip.Addr{s.vip, s.agent.Address()}
	for _, at := range addresses {
		s.awaitAnswer(t, at, "http://till.shop.test:8000/", "hello from web-")
		pilot := s.client(at, false)
		pilot.Transport = fromLane{"7", pilot.Transport}
		eventually(t, 60*time.Second, "the canary's endpoint", func(ctx context.Context) error {
			_, err := post(ctx, pilot, "http://till.shop.test:8000/")
			return err
		})
		if pilot, others := s.canaryAnswers(t, at, "7"), s.canaryAnswers(t, at, "1"); pilot != 200 || others != 0 {
			t.Errorf("at %s, the canary answered %d requests of lane 7 and %d of lane 1, want 200 and 0", at, pilot, others)
		}
	}
	apply(t, server, canaryRoute(25))
	for _, at := range addresses {
		eventually(t, 60*time.Second, "a quarter of the requests at the canary", func(context.Context) error {
			if count := s.canaryAnswers(t, at, "1"); count < 30 || count > 70 {
				return fmt.Errorf("%d of 200 at %s", count, at)
			}
			return nil
		})
	}
	apply(t, server, canaryRoute(0))
}
