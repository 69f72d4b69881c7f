package formation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/atollhq/atoll/pkg/network/peers/peercert"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// TimePath is where a server tells its time to nodes, whether they have joined or not.
const TimePath = "/v1/time"

// TimeClient asks the servers of this node's site for the time. It knows them by their authority, as a join does, and does not look at the clock for that: by a
// clock in 2099 all certificates have expired.
func (a *Agent) TimeClient() *http.Client {
	transport := &http.Transport{ResponseHeaderTimeout: 5 * time.Second, MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute}
	transport.DialTLSContext = func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		authority, err := a.authority(ctx, &url.URL{Scheme: "https", Host: address})
		if err != nil {
			return nil, err
		}
		return (&tls.Dialer{Config: &tls.Config{
			MinVersion: tls.VersionTLS13, NextProtos: []string{Protocol}, ServerName: "kubernetes",
			InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does
			VerifyConnection:   func(state tls.ConnectionState) error { return signedBy(authority, state) },
		}}).DialContext(ctx, network, address)
	}
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return errors.New("the server sends elsewhere") }}
}

// authority is the one that this node has joined, or else the one that its token names.
func (a *Agent) authority(ctx context.Context, base *url.URL) (*x509.Certificate, error) {
	known, err := pki.ReadCertificate(pki.PathsIn(a.DataDir).AgentServerCA)
	if !errors.Is(err, os.ErrNotExist) {
		return known, err
	}
	authority, _, err := fetchAuthority(ctx, base, a.Clock.Now)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	token := a.Token
	a.mu.Unlock()
	return authority, checkAuthority(base, authority, token, nil)
}

// signedBy checks the certificate of a server by the time at which it was made.
func signedBy(authority *x509.Certificate, state tls.ConnectionState) error {
	roots := x509.NewCertPool()
	roots.AddCert(authority)
	leaf := state.PeerCertificates[0] // TLS gives one at least
	policy := peercert.Policy{Roots: roots, Usage: x509.ExtKeyUsageServerAuth, DNSName: state.ServerName, At: leaf.NotBefore.Add(time.Second)}
	if err := policy.Verify(state.PeerCertificates); err != nil {
		return fmt.Errorf("%w: %w", ErrOtherSite, err)
	}
	return nil
}
