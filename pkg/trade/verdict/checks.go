package verdict

import (
	"context"
	"crypto/x509"
	"net/http"
	"net/netip"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/ingress/certs"
	"github.com/atollhq/atoll/pkg/trade"
)

// CheckTimeout returns the longest timeout among the site's checks, or 0.
func (s *Service) CheckTimeout() (longest time.Duration) {
	if m := s.site.Load(); m != nil {
		for _, c := range m.checks() {
			longest = max(longest, c.Timeout)
		}
	}
	return longest
}

// Hurry makes the checks run at their shorter period for a few seconds. The other servers learn of that with the next
// verdict.
func (s *Service) Hurry() {
	m := s.site.Load()
	if m != nil {
		m.checker.Hurry()
		m.hurriedAt.Store(new(time.Now()))
	}
}

// peerPath returns what to ask the other servers. One of an older release ignores the query.
func (m *member) peerPath() string {
	at := m.hurriedAt.Load()
	if at != nil && time.Since(*at) < trade.HurryLasts {
		return PeerPath + "?" + hurryQuery
	}
	return PeerPath
}

// checks returns those of the site's settings, of which every node keeps a copy.
func (m *member) checks() (all []trade.Check) {
	accepted := m.Settings().Accepted
	if accepted.Spec.Trade == nil {
		return nil
	}
	for _, c := range accepted.Spec.Trade.Checks {
		header := http.Header{}
		for _, source := range []map[string]string{c.Headers, accepted.CheckHeaders[c.Name]} {
			for name, value := range source {
				header.Set(name, value)
			}
		}
		all = append(all, trade.Check{
			Name: c.Name, URL: c.URL(), Method: c.HTTPMethod(), Header: header, Body: c.Body, Status: c.Status, Contains: c.Contains, Timeout: c.Timeout(),
			Hurried: c.PeriodAfterChange(),
		})
	}
	return all
}

// target is the virtual IP. The tills of a site without one use the address of a node.
func (m *member) target() (address netip.Addr, local bool) {
	if shared := m.VirtualIP(); shared != nil {
		if address, err := netip.ParseAddr(shared.Address); err == nil {
			return address, shared.Here
		}
	}
	return m.Address, true
}

// roots returns the site CA, the site's extra CAs and the host's. The last known site CA serves while the API is down.
func (m *member) roots(ctx context.Context) (*x509.CertPool, error) {
	ctx, cancel := context.WithTimeout(ctx, gatherWithin)
	defer cancel()
	secret, err := m.Admin.CoreV1().Secrets(certs.Namespace).Get(ctx, certs.PublicCA, metav1.GetOptions{ResourceVersion: "0"})
	switch {
	case err == nil:
		m.siteCA.Store(new(secret.Data["ca.crt"]))
	case apierrors.IsNotFound(err): // the site has no Ingress, and the check will say so
		m.siteCA.Store(new([]byte))
	case m.siteCA.Load() == nil:
		return nil, err
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	pool.AppendCertsFromPEM(*m.siteCA.Load())
	pool.AppendCertsFromPEM([]byte(m.Settings().Accepted.CABundle()))
	return pool, nil
}
