package certtest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

// TLS returns the pair for a tls.Config, with Leaf set.
func (p *Pair) TLS() tls.Certificate { return checktest.Must(tls.X509KeyPair(p.CertPEM, p.KeyPEM)) }

// CRL returns a CA's revocation list in PEM, issued an hour ago.
func (p *Pair) CRL(nextUpdate time.Time, revoked ...*Pair) []byte {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: nextUpdate}
	for _, r := range revoked {
		entry := x509.RevocationListEntry{SerialNumber: r.TLS().Leaf.SerialNumber, RevocationTime: list.ThisUpdate}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}
	ca := p.TLS().Leaf
	ca.KeyUsage |= x509.KeyUsageCRLSign // signing demands the bit, whereas verifiers accept a CA without key usages
	der := checktest.Must(x509.CreateRevocationList(rand.Reader, list, ca, p.key))
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
}
