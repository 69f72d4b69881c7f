package proof

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net/url"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

// clockSlack is how wrong the clock of a site may be before it no longer knows the hub. Boxes lose their clock with their battery.
const clockSlack = 48 * time.Hour

// Trust returns how the hub at an address is known: by any of the given sets of authorities (PEM). An empty set stands for the authorities of the
// machine, and so does none at all. Several are for a hub behind a balancer that ends TLS, whose certificate is not from the hub's own authority.
// Certificates that have just expired or are not valid yet count, because it may be our clock that is wrong.
func Trust(hub string, roots ...[]byte) (*tls.Config, error) {
	return trust(hub, clockSlack, roots)
}

// TrustAtAnyTime is Trust whatever this machine's clock says. It is only for asking the hub for the time.
func TrustAtAnyTime(hub string, roots ...[]byte) (*tls.Config, error) {
	return trust(hub, math.MaxInt64, roots)
}

func trust(hub string, slack time.Duration, roots [][]byte) (*tls.Config, error) {
	u, err := url.Parse(hub)
	if err != nil || u.Hostname() == "" {
		return nil, fmt.Errorf("%q is not the address of a hub", hub)
	}
	var pools []*x509.CertPool
	for _, set := range roots {
		var pool *x509.CertPool
		if len(set) > 0 {
			pool = x509.NewCertPool()
			if !pool.AppendCertsFromPEM(set) {
				return nil, errors.New("the authorities of the hub: no certificate in PEM")
			}
		}
		pools = append(pools, pool)
	}
	if len(pools) == 0 {
		pools = append(pools, nil)
	}
	name := u.Hostname()
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does, with a wrong clock in mind
		VerifyConnection: func(s tls.ConnectionState) error {
			if s.ServerName != "" && s.ServerName != name { // a proxy that is spoken to by TLS; the machine knows it, or the same authority does
				return verifyAny(s.PeerCertificates, s.ServerName, append([]*x509.CertPool{nil}, pools...), slack)
			}
			return verifyAny(s.PeerCertificates, name, pools, slack)
		},
	}, nil
}

// verifyAny returns nil when one of the pools has the authority of the chain.
func verifyAny(chain []*x509.Certificate, name string, pools []*x509.CertPool, slack time.Duration) (err error) {
	for _, pool := range pools {
		problem := verify(chain, name, pool, time.Now(), slack)
		if problem == nil {
			return nil
		}
		var unknown x509.UnknownAuthorityError
		if err == nil || errors.As(err, &unknown) { // an authority that is known has more to say
			err = problem
		}
	}
	var unknown x509.UnknownAuthorityError
	if errors.As(err, &unknown) {
		return remedy.Wrap(fmt.Errorf("%s shows a certificate of %q, which this machine does not know: %w", name, chain[0].Issuer, err),
			"if your proxy or load balancer terminates TLS, add its CA to --hub-ca-file on each server and restart atoll, "+
				"or exempt the hub from TLS inspection; if the network has a captive portal, sign in there; "+
				"if the hub has replaced its keys, revoke this site there with --keep-token, and give it a new token")
	}
	return err
}

func verify(chain []*x509.Certificate, name string, roots *x509.CertPool, now time.Time, slack time.Duration) error {
	if len(chain) == 0 {
		return errors.New("the hub shows no certificate")
	}
	// Verify checks the dates first, and would blame the clock for the expired certificate of a captive portal.
	if err := chain[0].VerifyHostname(name); err != nil {
		return err
	}
	options := x509.VerifyOptions{DNSName: name, Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: now}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(options)
	var invalid x509.CertificateInvalidError
	if err == nil || !errors.As(err, &invalid) || invalid.Reason != x509.Expired {
		return err
	}
	for _, c := range chain { // to a time at which all are valid, if that is near
		if options.CurrentTime.Before(c.NotBefore) {
			options.CurrentTime = c.NotBefore
		}
		if options.CurrentTime.After(c.NotAfter) {
			options.CurrentTime = c.NotAfter
		}
	}
	if d := options.CurrentTime.Sub(now).Abs(); d > slack {
		return fmt.Errorf("%w (our clock says %s)", err, now.UTC().Format(time.RFC3339))
	}
	_, err = chain[0].Verify(options)
	return err
}
