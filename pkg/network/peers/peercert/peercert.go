// Package peercert verifies the certificate of another node. It imports no Kubernetes type, so that the replicator's
// binary stays small.
package peercert

import (
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"strings"
	"time"
)

// Policy says which certificates one end of a connection accepts.
type Policy struct {
	Roots         *x509.CertPool
	Usage         x509.ExtKeyUsage
	DNSName       string    // empty where nodes are known by their common names
	At            time.Time // when the chain must be valid; zero means now
	Intermediates bool      // whether the peer may supply intermediate CAs
}

// Verify checks the chain that a peer has presented, leaf first.
func (p Policy) Verify(chain []*x509.Certificate) error {
	if len(chain) == 0 || p.Roots == nil { // x509 would fall back on the host's CAs
		return errors.New("the peer has no certificate from this site's CA")
	}
	intermediates := x509.NewCertPool()
	if p.Intermediates {
		for _, cert := range chain[1:] {
			intermediates.AddCert(cert)
		}
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: p.Roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{p.Usage}, DNSName: p.DNSName, CurrentTime: p.At,
	})
	return err
}

// Clients returns the policy that accepts client certificates from the CAs in a PEM file.
func Clients(caFile string) (Policy, error) {
	p := Policy{Roots: x509.NewCertPool(), Usage: x509.ExtKeyUsageClientAuth}
	data, err := os.ReadFile(caFile)
	p.Roots.AppendCertsFromPEM(data)
	return p, err
}

// NodeName returns the node that a certificate names after prefix. Without the group, the holder is a mere user.
func NodeName(cert *x509.Certificate, prefix, group string) (name string, ok bool) {
	name, ok = strings.CutPrefix(cert.Subject.CommonName, prefix)
	return name, ok && slices.Contains(cert.Subject.Organization, group)
}
