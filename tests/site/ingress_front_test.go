package site_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

const trustedProxySettings = `
apiVersion: atoll.dev/v1
kind: SiteSettings
metadata: {name: atoll}
spec: {ingress: {trustedProxies: [%q]}}
`

// frontProxyIsTrusted lets the till act as a proxy that has terminated TLS for a client on another network.
func (s *ingressSite) frontProxyIsTrusted(t *testing.T) {
	const annotated = `front, annotations: {nginx.ingress.kubernetes.io/force-ssl-redirect: "true", ` +
		`nginx.ingress.kubernetes.io/whitelist-source-range: "192.0.2.0/24,%s/32"}`
	apply(t, s.servers[0], ingressFor(fmt.Sprintf(annotated, s.till.Address()), "front.shop.test"))
	s.awaitForwarded(t, "192.0.2.1", "308 ")

	apply(t, s.servers[0], fmt.Sprintf(trustedProxySettings, "0.0.0.0/0"))
	s.awaitOutput(t, "list only the addresses of your proxies", "get", "sitesettings", "atoll", "-o=jsonpath={.status}")

	apply(t, s.servers[0], fmt.Sprintf(trustedProxySettings, s.till.Address()))
	s.awaitForwarded(t, "192.0.2.1", "200 ", "X-Forwarded-For: 192.0.2.1\r\n", "X-Forwarded-Proto: https\r\n")
	s.awaitForwarded(t, "198.51.100.1", "403 ")

	s.kubectl(t, "delete", "sitesettings", "atoll")
	s.awaitForwarded(t, "192.0.2.1", "308 ")
	s.kubectl(t, "delete", "ingress", "front")
}

// awaitForwarded waits until each node's status and body contain all of want.
func (s *ingressSite) awaitForwarded(t *testing.T, client string, want ...string) {
	t.Helper()
	for _, n := range s.nodes {
		eventually(t, 60*time.Second, "a forwarded request at "+n.Name(), func(ctx context.Context) error {
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://front.shop.test/headers", nil)
			must(t, err)
			request.Header = http.Header{"X-Forwarded-For": {client}, "X-Forwarded-Proto": {"https"}}
			response, err := s.client(n.Address(), false).Transport.RoundTrip(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			got := response.Status + "\n" + string(body)
			for _, text := range want {
				if !strings.Contains(got, text) {
					return fmt.Errorf("got %q, want %q", got, text)
				}
			}
			return err
		})
	}
}
