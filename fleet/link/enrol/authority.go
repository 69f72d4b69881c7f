package enrol

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Authority certifies keys of sites. It is not the authority of the hub's own certificate.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

const authorityLifetime = 30 * 365 * 24 * time.Hour

// OpenAuthority loads the authority from site-ca.pem in a folder, certificate and key in one file, or makes it.
func OpenAuthority(dir string) (*Authority, error) {
	path := filepath.Join(dir, "site-ca.pem")
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		a, pemBytes, err := newAuthority(time.Now())
		if err != nil {
			return nil, fmt.Errorf("make the authority of the sites: %w", err)
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("make the authority of the sites: %w", err)
		}
		return a, atomicfile.Write(path, pemBytes, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("read the authority of the sites: %w", err)
	}
	a, err := ParseAuthority(data)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the authority of the sites in %s: %w", path, err), "restore the file from a backup of the hub; without it all sites have to enrol again")
	}
	return a, nil
}

// ParseAuthority reads what OpenAuthority keeps; several hubs share it.
func ParseAuthority(data []byte) (*Authority, error) {
	var a Authority
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		var err error
		switch block.Type {
		case "CERTIFICATE":
			a.cert, err = x509.ParseCertificate(block.Bytes)
		case "EC PRIVATE KEY":
			a.key, err = x509.ParseECPrivateKey(block.Bytes)
		}
		if err != nil {
			return nil, err
		}
	}
	if a.cert == nil || a.key == nil || !a.key.PublicKey.Equal(a.cert.PublicKey) {
		return nil, errors.New("certificate and key are missing or do not fit each other")
	}
	return &a, nil
}

// NewAuthority makes an authority and the bytes that ParseAuthority takes.
func NewAuthority() (*Authority, []byte, error) { return newAuthority(time.Now()) }

func newAuthority(now time.Time) (*Authority, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: fmt.Sprintf("atoll-sites@%d", now.Unix())},
		NotBefore: time.Unix(0, 0), NotAfter: now.Add(authorityLifetime), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, err
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	data := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private})...)
	return &Authority{cert: cert, key: key}, data, nil
}

func serial() *big.Int {
	raw := make([]byte, 16)
	_, _ = rand.Read(raw)
	raw[0] &= 0x7f
	return new(big.Int).SetBytes(raw)
}

// Certificate is that of the authority.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// issue certifies a key for a site. mark is KeyChange.Mark if the site stores the hub's CAs and keys with the certificate.
func (a *Authority) issue(site, mark string, public any, now time.Time) (der []byte, notAfter time.Time, err error) {
	notAfter = now.Add(Lifetime)
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: site, Organization: []string{organization}},
		NotBefore: now.Add(-backdated), NotAfter: notAfter, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if mark != "" {
		template.Subject.OrganizationalUnit = []string{mark}
	}
	der, err = x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	return der, notAfter, err
}

// signed checks that a certificate is one of a site and from this authority, expired or not, and returns the site's name.
func (a *Authority) signed(cert *x509.Certificate) (site string, err error) {
	if err := cert.CheckSignatureFrom(a.cert); err != nil || len(cert.Subject.Organization) != 1 || cert.Subject.Organization[0] != organization {
		return "", ErrUnknown
	}
	if !wire.ValidName(cert.Subject.CommonName) {
		return "", ErrUnknown
	}
	return cert.Subject.CommonName, nil
}

// parseRequest reads a request of a site and checks that whoever made it has the key. Its common name is where secrets of the site are sealed to.
func parseRequest(der []byte) (*x509.CertificateRequest, error) {
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, fmt.Errorf("read the certificate request: %w", err)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("check the certificate request: %w", err)
	}
	if _, err := age.ParseX25519Recipient(csr.Subject.CommonName); err != nil {
		return nil, fmt.Errorf("check the certificate request: the key for secrets: %w", err)
	}
	switch key := csr.PublicKey.(type) {
	case *ecdsa.PublicKey:
		if key.Curve == elliptic.P256() {
			return csr, nil
		}
	case ed25519.PublicKey:
		return csr, nil
	}
	return nil, errors.New("check the certificate request: the key is of a kind that is not taken")
}
