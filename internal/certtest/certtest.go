// Package certtest issues certificates for tests.
package certtest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

// Pair is a certificate and its P-256 key.
type Pair struct {
	CertPEM, KeyPEM []byte

	template *x509.Certificate
	key      *ecdsa.PrivateKey
}

// NewCA returns a self-signed CA.
func NewCA() *Pair {
	return Issue(nil, "ca", x509.Certificate{IsCA: true, BasicConstraintsValid: true})
}

// Issue signs a certificate with ca, or with the new key if ca is nil. NotAfter defaults to an hour from now.
func Issue(ca *Pair, commonName string, template x509.Certificate) *Pair {
	template.Subject.CommonName = commonName
	template.NotAfter = cmp.Or(template.NotAfter, time.Now().Add(time.Hour))
	p := &Pair{template: &template, key: checktest.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	ca = cmp.Or(ca, p)
	der := checktest.Must(x509.CreateCertificate(rand.Reader, p.template, ca.template, p.key.Public(), ca.key))
	p.CertPEM = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	p.KeyPEM = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: checktest.Must(x509.MarshalPKCS8PrivateKey(p.key))})
	return p
}

// File writes the certificate and the key into one temporary file, and returns the path.
func (p *Pair) File(t testing.TB) string {
	path := filepath.Join(t.TempDir(), "pair.pem")
	checktest.NoError(t, os.WriteFile(path, slices.Concat(p.CertPEM, p.KeyPEM), 0o600))
	return path
}
