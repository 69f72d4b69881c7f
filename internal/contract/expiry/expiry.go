// Package expiry decides which of the owner's certificates are about to expire. Sites and the hub use the same rules.
package expiry

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/plaintext"
)

const (
	day = 24 * time.Hour
	// Margin is how long before its expiry a certificate is announced.
	Margin = 30 * day
	// RenewedAnnotation, with the value "true" on a TLS Secret, says that a tool renews the certificate.
	RenewedAnnotation = "atoll.dev/auto-renewed"

	certManagerAnnotation = "cert-manager.io/certificate-name"
	maxNameRunes          = 64
)

// Certificate is one that expires soon, or has expired.
type Certificate struct {
	// Source says where the certificate is kept, such as "Secret shop/till".
	Source   string    `json:"source"`
	Name     string    `json:"name,omitempty"`
	NotAfter time.Time `json:"notAfter"`
	Remedy   string    `json:"remedy,omitempty"`
}

// Text gives a date and not an age, so that the text changes only once.
func (c Certificate) Text(now time.Time) string {
	verb := "expires"
	if now.After(c.NotAfter) {
		verb = "expired"
	}
	return fmt.Sprintf("the certificate %q of %s %s on %s", c.Name, c.Source, verb, c.NotAfter.UTC().Format(time.DateOnly))
}

// Parse returns the certificates of a PEM text. It skips keys and damaged blocks, which the text's users report.
func Parse(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(plaintext.Decode(text)); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		}
	}
	return all
}

// Renewed reports whether a Secret's annotations show that a tool renews its certificate.
func Renewed(annotations map[string]string) bool {
	return annotations[RenewedAnnotation] == "true" || annotations[certManagerAnnotation] != ""
}

// Source is a place that holds certificates, and what to do when one of them expires.
type Source struct{ Name, Remedy string }

// Chain returns the certificate of a chain that expires first, if that is soon. renewed means that a tool is known to
// renew the chain.
func (s Source) Chain(chain []*x509.Certificate, renewed bool, now time.Time) []Certificate {
	due := slices.DeleteFunc(slices.Clone(chain), func(c *x509.Certificate) bool { return c.NotAfter.Sub(now) >= margin(c, renewed) })
	if len(due) == 0 {
		return nil
	}
	first := slices.MinFunc(due, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	return []Certificate{{Source: s.Name, Name: nameOf(first), NotAfter: first.NotAfter.UTC(), Remedy: s.Remedy}}
}

// Bundle is Chain for trusted CAs. Bundles collect old CAs, so a CA does not count if the bundle has its successor, or
// if the CA expired so long ago that nothing can still depend on it.
func (s Source) Bundle(cas []*x509.Certificate, now time.Time) []Certificate {
	return s.Chain(slices.DeleteFunc(slices.Clone(cas), func(ca *x509.Certificate) bool {
		return now.Sub(ca.NotAfter) > Margin || (ca.NotAfter.Sub(now) < Margin && slices.ContainsFunc(cas, func(next *x509.Certificate) bool {
			return bytes.Equal(next.RawSubject, ca.RawSubject) && next.NotAfter.After(ca.NotAfter)
		}))
	}), false, now)
}

// margin leaves a tool time to renew. Most tools do so with a third of the lifetime left, and atoll's charts with a
// fifth. Nobody replaces a certificate by hand every week, and public CAs issue for 90 days or less through ACME.
func margin(c *x509.Certificate, renewed bool) time.Duration {
	life := c.NotAfter.Sub(c.NotBefore)
	if renewed || life <= 7*day || (life <= 91*day && public(c)) {
		return min(Margin, life/6)
	}
	return Margin
}

// public reports whether a certificate has timestamps of Certificate Transparency (RFC 6962, section 3.3).
func public(c *x509.Certificate) bool {
	for _, e := range c.Extensions {
		if e.Id.Equal(asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 11129, 2, 4, 2}) {
			return true
		}
	}
	return false
}

func nameOf(c *x509.Certificate) string {
	name := c.Subject.CommonName
	if name == "" && len(c.DNSNames) > 0 {
		name = c.DNSNames[0]
	} else if name == "" {
		name = c.Subject.String()
	}
	return fmt.Sprintf("%.*s", maxNameRunes, name)
}
