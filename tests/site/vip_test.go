package site_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

// vip is the site's address, once all boxes know it and it answers.
func (s *shop) vip(t *testing.T, boxes ...*lab.Node) netip.Addr {
	t.Helper()
	var addr netip.Addr
	eventually(t, 20*time.Second, "the site's address", func(ctx context.Context) error {
		addr = netip.Addr{}
		for _, n := range boxes {
			r, err := report(ctx, n)
			if err != nil || r.Shared == nil {
				return fmt.Errorf("%s does not know it: %w", n.Name(), err)
			}
			a, err := netip.ParseAddr(r.Shared.Address)
			if err != nil || (addr.IsValid() && a != addr) {
				return fmt.Errorf("%s says %q", n.Name(), r.Shared.Address)
			}
			addr = a
		}
		return nil
	})
	awaitVIP(t, 10*time.Second, addr, boxes, boxes...)
	return addr
}

// awaitVIP waits until the API answers under the address to each of some boxes, with a certificate that names it, and returns how long that
// took. Meanwhile it looks that no two boxes have the address.
func awaitVIP(t *testing.T, d time.Duration, vip netip.Addr, all []*lab.Node, from ...*lab.Node) time.Duration {
	t.Helper()
	began := time.Now()
	eventually(t, d, "the API under "+vip.String(), func(ctx context.Context) error {
		oneHolder(t, vip, all)
		for _, n := range from {
			if err := answers(ctx, n, vip); err != nil {
				return fmt.Errorf("from %s: %w", n.Name(), err)
			}
		}
		return nil
	})
	return time.Since(began)
}

// shopWindow serves the pods of web to the LAN, on port 80 of every node and of the virtual IP.
const shopWindow = `
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  defaultBackend: {service: {name: web, port: {number: 80}}}
`

// awaitPages waits until a machine of the LAN that does not belong to the site gets so many pages in a row from the Service, and returns how long
// that took.
func awaitPages(t *testing.T, d time.Duration, vip netip.Addr, customer *lab.Node, count int) time.Duration {
	t.Helper()
	began := time.Now()
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: customer.Dial, DisableKeepAlives: true}}
	eventually(t, d, fmt.Sprintf("%d pages from %s", count, vip), func(ctx context.Context) error {
		for range count {
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+vip.String()+"/", nil)
			if err != nil {
				return err
			}
			response, err := client.Do(request)
			if err != nil {
				return err
			}
			page, err := io.ReadAll(response.Body)
			response.Body.Close()
			if err != nil || !strings.HasPrefix(string(page), "hello from web-") {
				return fmt.Errorf("the page is %q: %w", page, err)
			}
		}
		return nil
	})
	return time.Since(began)
}

// answers makes a connection to the API under the address.
func answers(ctx context.Context, from *lab.Node, vip netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, 400*time.Millisecond) // nobody refuses while nobody has it
	defer cancel()
	raw, err := from.Dial(ctx, "tcp", net.JoinHostPort(vip.String(), "6443"))
	if err != nil {
		return err
	}
	defer raw.Close()
	if at, ok := ctx.Deadline(); ok {
		_ = raw.SetDeadline(at)
	}
	conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // looked at below
	if err := conn.HandshakeContext(ctx); err != nil {
		return err
	}
	leaf := conn.ConnectionState().PeerCertificates[0]
	if !slices.ContainsFunc(leaf.IPAddresses, func(ip net.IP) bool { return ip.String() == vip.String() }) {
		return fmt.Errorf("the certificate is for %v", leaf.IPAddresses)
	}
	return nil
}

// oneHolder fails the test when two boxes have the address at the same time. Looking takes a moment, so the first is looked at again.
func oneHolder(t *testing.T, vip netip.Addr, boxes []*lab.Node) {
	t.Helper()
	var holder *lab.Node
	for _, n := range boxes {
		switch {
		case !holds(t, n, vip):
		case holder == nil:
			holder = n
		case holds(t, holder, vip):
			t.Errorf("%s and %s have %s at the same time", holder.Name(), n.Name(), vip)
		}
	}
}

func holds(t *testing.T, n *lab.Node, vip netip.Addr) bool {
	t.Helper()
	return strings.Contains(try(t, n, "ip", "-o", "addr"), " "+vip.String()+"/")
}
