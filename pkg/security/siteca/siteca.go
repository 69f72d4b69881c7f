// Package siteca issues certificates from a CA that a site keeps in a TLS Secret: the ingress's own CA, or the
// intermediate from the hub. The package only computes; its callers read and write the Secrets.
package siteca

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/plaintext"
)

const (
	day = 24 * time.Hour
	// The CA outlives a shop's hardware, because replacing it means touching every till.
	authorityLife = 25 * 365 * day
	// With backdate, leafLife stays below the 398 days that some clients accept at most.
	leafLife = 365 * day
	// renewBefore is also how long a site can be switched off, or without quorum, before a certificate expires.
	renewBefore = 270 * day
	// backdate allows for clients whose clocks are behind.
	backdate = 30 * day
)

// Authority is a CA with its key.
type Authority struct {
	cert  *x509.Certificate
	key   crypto.PrivateKey
	chain []byte // PEM of what servers send after their own certificate: empty, unless the CA is an intermediate

	Root []byte // PEM of what clients trust
	Site string // set only by ParseIntermediate
}

// Subject is what a certificate is for: a host, or else addresses.
type Subject struct {
	Host      string
	Addresses []netip.Addr
	Name      pkix.Name
	Client    bool // the certificate also serves a TLS client
}

// NewRoot returns the data of a TLS Secret with a new CA.
func NewRoot(now time.Time) (map[string][]byte, error) {
	template := &x509.Certificate{
		// A client that trusts several sites tells their CAs apart by name.
		Subject: pkix.Name{CommonName: "atoll ingress CA " + rand.Text()[:8]},
		// A fixed start keeps the CA valid even if this node's clock is ahead.
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: now.Add(authorityLife),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	return sign(template, nil)
}

// Parse reads the data of a TLS Secret whose chain begins with the CA.
func Parse(data map[string][]byte, now time.Time) (*Authority, error) {
	pair, err := tls.X509KeyPair(KeyPair(data))
	switch {
	case err != nil:
		return nil, err
	case !pair.Leaf.IsCA || (pair.Leaf.KeyUsage != 0 && pair.Leaf.KeyUsage&x509.KeyUsageCertSign == 0):
		return nil, errors.New("tls.crt is not a CA certificate")
	case now.After(pair.Leaf.NotAfter):
		return nil, fmt.Errorf("it expired on %s", pair.Leaf.NotAfter.Format(time.DateOnly))
	}
	ca := &Authority{cert: pair.Leaf, key: pair.PrivateKey}
	for _, der := range pair.Certificate {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		if ca.Root = EncodeCertificate(der); !bytes.Equal(cert.RawIssuer, cert.RawSubject) {
			ca.chain = append(ca.chain, ca.Root...)
		}
	}
	return ca, nil
}

// ParseIntermediate is Parse for the Secret appcert.CASecret.
func ParseIntermediate(data map[string][]byte, now time.Time) (*Authority, error) {
	ca, err := Parse(data, now)
	if err != nil {
		return nil, err
	}
	owners := ca.cert.Subject.Organization
	if len(owners) != 1 || !slices.Equal(ca.cert.PermittedDNSDomains, []string{appcert.Zone(owners[0])}) {
		return nil, errors.New("tls.crt is not a site's intermediate from a hub")
	}
	ca.Site = owners[0]
	return ca, nil
}

// KeyPair returns a TLS Secret's certificates and key without byte order marks. Windows tools begin files with one, and
// the PEM decoder then skips the block that follows.
func KeyPair(data map[string][]byte) (certPEM, keyPEM []byte) {
	return plaintext.Decode(data[corev1.TLSCertKey]), plaintext.Decode(data[corev1.TLSPrivateKeyKey])
}

// Issue returns the data of a TLS Secret with a new key and certificate.
func (ca *Authority) Issue(s Subject, now time.Time) (map[string][]byte, error) {
	template := &x509.Certificate{
		Subject: s.Name, NotBefore: now.Add(-backdate), NotAfter: now.Add(leafLife),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, BasicConstraintsValid: true,
	}
	if s.Client {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	if s.Host != "" {
		template.DNSNames = []string{s.Host}
	}
	for _, addr := range s.Addresses {
		template.IPAddresses = append(template.IPAddresses, addr.AsSlice())
	}
	return sign(template, ca)
}

// Current reports whether a certificate is this CA's, covers the subject and is not due for renewal.
func (ca *Authority) Current(certPEM []byte, s Subject, now time.Time) bool {
	block, chain := pem.Decode(certPEM)
	if block == nil || !bytes.Equal(chain, ca.chain) {
		return false
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil || now.Before(cert.NotBefore) || now.Add(renewBefore).After(cert.NotAfter) ||
		(s.Host != "" && !slices.Contains(cert.DNSNames, s.Host)) ||
		(s.Name.CommonName != "" && cert.Subject.CommonName != s.Name.CommonName) ||
		!bytes.Equal(cert.RawIssuer, ca.cert.RawSubject) || cert.CheckSignatureFrom(ca.cert) != nil {
		return false
	}
	return !slices.ContainsFunc(s.Addresses, func(addr netip.Addr) bool { return cert.VerifyHostname(addr.String()) != nil })
}

// sign makes a key and its certificate, which is self-signed if ca is nil.
func sign(template *x509.Certificate, ca *Authority) (map[string][]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	if ca == nil {
		ca = &Authority{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key.Public(), ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate for %v: %w", template.DNSNames, err)
	}
	return Encode(key, append(EncodeCertificate(der), ca.chain...))
}

// Encode returns the data of a TLS Secret.
func Encode(key crypto.PrivateKey, chainPEM []byte) (map[string][]byte, error) {
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a key: %w", err)
	}
	return map[string][]byte{
		corev1.TLSCertKey:       chainPEM,
		corev1.TLSPrivateKeyKey: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}, nil
}

// EncodeCertificate returns a certificate in PEM.
func EncodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}
