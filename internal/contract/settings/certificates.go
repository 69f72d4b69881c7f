package settings

import (
	"fmt"

	"github.com/atollhq/atoll/internal/contract/expiry"
)

// The values of AppCertificates.Issuer. An empty value, as from a site variable, means IssuerNone.
const (
	IssuerHub  = "hub"
	IssuerNone = "none"
)

// OptInToCertificates is the remedy wherever a Service asks for a certificate at a site that issues none.
const OptInToCertificates = "set spec.certificates.issuer to hub in the SiteSettings"

// AppCertificates says whether the site issues certificates to its apps.
type AppCertificates struct {
	Issuer string `json:"issuer,omitempty"`
	// Roots are further roots in PEM. Apps trust them, and the site may change over to one of them.
	Roots []string `json:"roots,omitempty"`
}

// FromHub reports whether the owner has opted in.
func (c AppCertificates) FromHub() bool { return c.Issuer == IssuerHub }

func (c AppCertificates) validate(ps *problems) {
	if c.Issuer != "" && c.Issuer != IssuerHub && c.Issuer != IssuerNone {
		ps.add(fmt.Sprintf("%q is not an issuer", c.Issuer), "write hub or none", "certificates", "issuer")
	}
	const try = "paste what a hub serves at /v1/app-ca/ca.crt"
	for i, text := range c.Roots {
		if err := checkCertificates(text); err != nil {
			ps.add(err.Error(), try, "certificates", "roots", i)
		}
		for _, cert := range expiry.Parse([]byte(text)) {
			if !cert.IsCA {
				ps.add("holds a certificate that is not a CA's", try, "certificates", "roots", i)
			}
		}
	}
}
