package appca

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"net"
	"time"

	"github.com/atollhq/atoll/internal/contract/appcert"
)

const (
	day              = 24 * time.Hour
	intermediateLife = 730 * day
	// renewBefore is how long a site can stay offline. It exceeds the year for which the site issues certificates.
	renewBefore = 550 * day
	// backdate allows for clients whose clocks are behind.
	backdate = 30 * day

	// Changing this text changes every hub's root.
	derivation = "atoll app CA 1"
)

type root struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// deriveRoot returns the same key and the same certificate for the same signing key.
func deriveRoot(signing ed25519.PrivateKey) (*root, error) {
	scalar, err := hkdf.Key(sha256.New, signing.Seed(), nil, derivation, 32)
	if err != nil {
		return nil, err
	}
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
	if err != nil {
		return nil, err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	id := appcert.KeyID(public)
	template := &x509.Certificate{
		Subject:      pkix.Name{CommonName: fmt.Sprintf("atoll app CA %x", id[:6])},
		SerialNumber: big.NewInt(1), SubjectKeyId: id,
		IsCA: true, BasicConstraintsValid: true, MaxPathLen: 1, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		ExtraExtensions: []pkix.Extension{nameConstraints(appcert.Domain, nil)},
	}
	template.NotBefore, template.NotAfter = appcert.Validity()
	// Without a random source, ECDSA signs deterministically (RFC 6979).
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return &root{cert, key}, err
}

// certify signs a site's intermediate. Of the request, only the key reaches the certificate.
func (r *root) certify(q *request, now time.Time) (*x509.Certificate, error) {
	prefix := encodeName(pkix.Name{Organization: []string{q.site}})
	template := &x509.Certificate{
		Subject: appcert.CASubject(q.site), SubjectKeyId: q.keyID,
		NotBefore: now.Add(-backdate), NotAfter: now.Add(intermediateLife),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage:        x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		ExtKeyUsage:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		ExtraExtensions: []pkix.Extension{nameConstraints(appcert.Zone(q.site), prefix)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, r.cert, q.key, r.key)
	if err != nil {
		return nil, fmt.Errorf("sign the intermediate of site %s: %w", q.site, err)
	}
	return x509.ParseCertificate(der)
}

func encodeName(name pkix.Name) []byte {
	der, _ := asn1.Marshal(name.ToRDNSequence()) // site names are ASCII, which always encodes
	return der
}

// nameConstraints permits the names in a zone, no IP address and, if given, only subjects with a prefix (RFC 5280,
// section 4.2.1.10). Servers know their clients by subject, and crypto/x509 cannot write that constraint. Go would also
// refuse the whole chain if the extension were critical; Go and OpenSSL enforce what they know of it either way.
func nameConstraints(zone string, subjectPrefix []byte) pkix.Extension {
	const email, dns, directory, uri, address = 1, 2, 4, 6, 7 // the tags of GeneralName
	type subtree struct{ Base asn1.RawValue }
	name := func(tag int, value []byte) subtree {
		return subtree{asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, IsCompound: tag == directory, Bytes: value}}
	}
	constraints := struct {
		Permitted []subtree `asn1:"tag:0"`
		Excluded  []subtree `asn1:"tag:1"`
	}{
		[]subtree{name(dns, []byte(zone)), name(email, []byte("."+zone)), name(uri, []byte("."+zone))},
		[]subtree{name(address, make([]byte, 2*net.IPv4len)), name(address, make([]byte, 2*net.IPv6len))},
	}
	if subjectPrefix != nil {
		constraints.Permitted = append(constraints.Permitted, name(directory, subjectPrefix))
	}
	der, _ := asn1.Marshal(constraints) // raw values always encode
	return pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 30}, Value: der}
}
