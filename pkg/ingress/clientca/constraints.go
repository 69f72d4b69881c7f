package clientca

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// nameConstraints is the extension of RFC 5280, section 4.2.1.10.
type nameConstraints struct {
	Permitted []subtree `asn1:"optional,tag:0"`
	Excluded  []subtree `asn1:"optional,tag:1"`
}

type subtree struct{ Base asn1.RawValue }

func (s subtree) isDirectoryName() bool {
	return s.Base.Class == asn1.ClassContextSpecific && s.Base.Tag == 4
}

// checkSubjects enforces a CA's limit on the subjects below it, as OpenSSL does. Go enforces only the limits on other
// names, so one shop's CA could otherwise issue a subject that auth-tls-match-cn or an app takes for another shop's.
func checkSubjects(ca *x509.Certificate, below []*x509.Certificate) error {
	i := slices.IndexFunc(ca.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 30}) })
	if i < 0 {
		return nil
	}
	var limits nameConstraints
	_, err := asn1.Unmarshal(ca.Extensions[i].Value, &limits)
	if err != nil {
		return fmt.Errorf("read the name constraints of %q: %w", ca.Subject, err)
	}
	limited := slices.ContainsFunc(limits.Permitted, subtree.isDirectoryName)
	for _, c := range below {
		subject := nameParts(c.RawSubject)
		within := func(s subtree) bool {
			base := nameParts(s.Base.Bytes)
			return s.isDirectoryName() && len(base) <= len(subject) && slices.EqualFunc(base, subject[:len(base)], strings.EqualFold)
		}
		if len(subject) > 0 && ((limited && !slices.ContainsFunc(limits.Permitted, within)) || slices.ContainsFunc(limits.Excluded, within)) {
			return fmt.Errorf("the name constraints of %q forbid the subject %q", ca.Subject, c.Subject)
		}
	}
	return nil
}
