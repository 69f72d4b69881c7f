package alerting

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/retry"
)

const frontTimeout = 10 * time.Second

// front is the chain that sites see at the hub's URL. If a load balancer terminates TLS, the hub has no file with that
// chain, and learns it only by connecting as a site does.
type front struct {
	chain atomic.Pointer[[]*x509.Certificate]
}

// watch reads the chain until ctx ends. After a failure the last chain stands.
func (f *front) watch(ctx context.Context, cfg Config) {
	connected := func(s *api.Site) bool { return s.Status.Phase == api.PhaseConnected }
	for failing, pause := false, minPause; cfg.FrontURL != "" && retry.Sleep(ctx, pause); {
		// Until a site has connected, the URL need not work.
		if all, _ := cfg.Sites.AllRemembered(); !slices.ContainsFunc(all, connected) {
			pause = maxPause
			continue
		}
		chain, err := chainAt(ctx, cfg.FrontURL)
		if err == nil {
			f.chain.Store(&chain)
		} else if !failing && ctx.Err() == nil {
			cfg.Log.Warn("the hub cannot reach its own URL, and will not announce the expiry of a load balancer's certificate", "err", err)
		}
		failing, pause = err != nil, certificatesEvery
	}
}

func chainAt(ctx context.Context, hubURL string) ([]*x509.Certificate, error) {
	u, err := url.Parse(hubURL)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, frontTimeout)
	defer cancel()
	// Nothing is sent, and an expired chain must be read too.
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // only the dates are used
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	if err != nil {
		return nil, fmt.Errorf("read the certificate at %s: %w", hubURL, err)
	}
	defer func() { _ = conn.Close() }()
	return conn.(*tls.Conn).ConnectionState().PeerCertificates, nil
}

// expiring leaves out the hub's own certificate, which ends at own and has the alert CertificateOverdue.
func (f *front) expiring(cfg Config, own, now time.Time) []expiry.Certificate {
	due := expiry.Source{
		Name: "the hub's --url-ca-file", Remedy: "add the CA's successor to that file now, and restart the hub; sites must receive it before the change",
	}.Bundle(cfg.URLRoots, now)
	if chain := f.chain.Load(); chain != nil && len(*chain) > 0 && !(*chain)[0].NotAfter.Equal(own) {
		source := expiry.Source{Name: "the hub's URL", Remedy: "renew the certificate of the load balancer; when it expires, sites cannot connect"}
		due = append(due, source.Chain(*chain, false, now)...)
	}
	return due
}
