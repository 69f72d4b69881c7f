// Package clientca verifies client certificates against the CAs and CRLs of an Ingress's Secret.
//
// The leader turns a Secret into a bundle, which is PEM with certificates and CRLs and nothing else. Every node's proxy
// parses the bundle. The package depends on the standard library alone, because the proxy's binary must stay small.
package clientca

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/plaintext"
)

const (
	maxBytes = 512 << 10 // of ca.crt and ca.crl together; the bundle must fit into a Secret
	maxCAs   = 200       // finding the issuers among the CAs takes quadratic time

	certificateBlock = "CERTIFICATE"
	crlBlock         = "X509 CRL"
)

// Bundle checks the keys ca.crt and ca.crl of a Secret, and joins them. crl may be empty, PEM or DER.
func Bundle(crt, crl []byte) ([]byte, error) {
	if len(crt)+len(crl) > maxBytes {
		return nil, fmt.Errorf("ca.crt and ca.crl exceed %d KiB", maxBytes>>10)
	}
	_, err := x509.ParseRevocationList(crl)
	if err == nil {
		crl = pem.EncodeToMemory(&pem.Block{Type: crlBlock, Bytes: crl})
	}
	certificates, crtErr := onlyBlocks("ca.crt", crt, certificateBlock)
	lists, crlErr := onlyBlocks("ca.crl", crl, crlBlock)
	if crtErr != nil || crlErr != nil {
		return nil, errors.Join(crtErr, crlErr)
	}
	bundle := slices.Concat(certificates, lists)
	_, err = Parse(bundle)
	if err != nil {
		return nil, err
	}
	return bundle, nil
}

// IsCRL reports whether data holds a CRL, in PEM or DER.
func IsCRL(data []byte) bool {
	_, err := x509.ParseRevocationList(data)
	return err == nil || bytes.Contains(data, []byte("-----BEGIN "+crlBlock))
}

// onlyBlocks drops the text between PEM blocks. It counts the blocks, because the decoder skips a damaged one, and a
// skipped CRL would admit revoked certificates.
func onlyBlocks(key string, text []byte, kind string) (clean []byte, err error) {
	text = bytes.TrimSpace(plaintext.Decode(text))
	unread := max(bytes.Count(text, []byte("-----BEGIN")), bytes.Count(text, []byte("-----END")))
	for block, rest := pem.Decode(text); block != nil && block.Type == kind; block, rest = pem.Decode(rest) {
		clean = append(clean, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block.Bytes})...)
		unread--
	}
	if unread != 0 || (len(text) > 0 && clean == nil) {
		return nil, fmt.Errorf("%s holds something other than complete PEM blocks of the type %s", key, kind)
	}
	return clean, nil
}

// Pool is a parsed bundle. It is safe for concurrent use.
type Pool struct {
	CAs []*x509.Certificate

	roots, intermediates *x509.CertPool
	crls                 map[issuer]*revocations
}

// issuer identifies a CA across renewals of its certificate.
type issuer struct{ subject, key string }

func issuerOf(ca *x509.Certificate) issuer {
	return issuer{string(ca.RawSubject), string(ca.RawSubjectPublicKeyInfo)}
}

// revocations are all CRLs of one CA.
type revocations struct {
	serials map[string]bool
	newest  *x509.RevocationList
}

// Parse reads the result of Bundle.
func Parse(bundle []byte) (*Pool, error) {
	p := &Pool{roots: x509.NewCertPool(), intermediates: x509.NewCertPool(), crls: map[issuer]*revocations{}}
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		add, key := p.addCA, "ca.crt"
		if block.Type == crlBlock {
			add, key = p.addCRL, "ca.crl"
		}
		err := add(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	if len(p.CAs) == 0 {
		return nil, errors.New("ca.crt is missing or empty")
	}
	for _, ca := range p.CAs {
		// As a root, a CA would escape the CRL and the name constraints of the CA above.
		if p.hasIssuerOf(ca) {
			p.intermediates.AddCert(ca)
		} else {
			p.roots.AddCert(ca)
		}
	}
	return p, nil
}

func (p *Pool) hasIssuerOf(ca *x509.Certificate) bool {
	return slices.ContainsFunc(p.CAs, func(other *x509.Certificate) bool {
		return bytes.Equal(ca.RawIssuer, other.RawSubject) && issuerOf(ca) != issuerOf(other) &&
			ca.CheckSignatureFrom(other) == nil
	})
}

func (p *Pool) addCA(der []byte) error {
	if len(p.CAs) == maxCAs {
		return fmt.Errorf("more than %d certificates", maxCAs)
	}
	ca, err := x509.ParseCertificate(der)
	if err == nil {
		p.CAs = append(p.CAs, ca)
	}
	return err
}

func (p *Pool) addCRL(der []byte) error {
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(p.CAs, func(ca *x509.Certificate) bool {
		return bytes.Equal(list.RawIssuer, ca.RawSubject) && list.CheckSignatureFrom(ca) == nil
	})
	if i < 0 {
		return fmt.Errorf("no CA in ca.crt has signed the CRL of %q", list.Issuer)
	}
	r := p.crls[issuerOf(p.CAs[i])]
	if r == nil {
		r = &revocations{serials: map[string]bool{}, newest: list}
		p.crls[issuerOf(p.CAs[i])] = r
	}
	if list.ThisUpdate.After(r.newest.ThisUpdate) {
		r.newest = list
	}
	for _, entry := range list.RevokedCertificateEntries {
		r.serials[entry.SerialNumber.String()] = true
	}
	return nil
}

// Verify checks the certificates that a client has sent, the client's own first. depth is the most CAs between that
// one and the root, as in OpenSSL. An unknown issuer gives an x509.UnknownAuthorityError.
func (p *Pool) Verify(sent []*x509.Certificate, depth int, now time.Time) error {
	options := x509.VerifyOptions{
		Roots: p.roots, Intermediates: p.intermediates.Clone(), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, ca := range sent[1:] {
		options.Intermediates.AddCert(ca)
	}
	chains, err := sent[0].Verify(options)
	if err != nil {
		return err
	}
	for _, chain := range chains {
		err = p.checkChain(chain, depth)
		if err == nil {
			break
		}
	}
	return err
}

func (p *Pool) checkChain(chain []*x509.Certificate, depth int) error {
	if between := len(chain) - 2; between > depth {
		return fmt.Errorf("the chain has %d intermediate CAs, and auth-tls-verify-depth allows %d", between, depth)
	}
	for i, ca := range chain[1:] {
		err := checkSubjects(ca, chain[:i+1])
		if err != nil {
			return err
		}
		// An expired CRL still applies and refuses nobody else: a site without its uplink cannot get a newer one.
		if r := p.crls[issuerOf(ca)]; r != nil && r.serials[chain[i].SerialNumber.String()] {
			return fmt.Errorf("the certificate of %q is revoked", chain[i].Subject)
		}
	}
	return nil
}

// DueCRL returns a CRL that has expired or is in the last quarter of its life, or nil.
func (p *Pool) DueCRL(now time.Time) *x509.RevocationList {
	for _, ca := range p.CAs {
		r := p.crls[issuerOf(ca)]
		if r == nil || r.newest.NextUpdate.IsZero() {
			continue
		}
		if end := r.newest.NextUpdate; end.Sub(now) < end.Sub(r.newest.ThisUpdate)/4 {
			return r.newest
		}
	}
	return nil
}
