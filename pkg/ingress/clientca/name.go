package clientca

import (
	"cmp"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// attributeNames has OpenSSL's spellings.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "serialNumber", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
	"2.5.4.9": "street", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "title", "2.5.4.17": "postalCode",
	"2.5.4.42": "GN", "1.2.840.113549.1.9.1": "emailAddress", "0.9.2342.19200300.100.1.1": "UID",
	"0.9.2342.19200300.100.1.25": "DC",
}

// Name formats a certificate's raw subject or issuer as nginx does, in ASCII by RFC 2253, or returns "". Apps compare
// that text, and pkix.Name.String reorders the attributes, spells some differently and keeps control characters.
func Name(raw []byte) string {
	parts := nameParts(raw)
	slices.Reverse(parts)
	return strings.Join(parts, ",")
}

// nameParts keeps the certificate's order, which begins with the most general part.
func nameParts(raw []byte) []string {
	var sequence pkix.RDNSequence
	_, err := asn1.Unmarshal(raw, &sequence)
	if err != nil {
		return nil
	}
	var parts []string
	for _, set := range sequence {
		var attributes []string
		for _, a := range slices.Backward(set) {
			oid := a.Type.String()
			attributes = append(attributes, cmp.Or(attributeNames[oid], oid)+"="+escape(fmt.Sprint(a.Value)))
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	return parts
}

func escape(value string) string {
	var out []byte
	for i, c := range []byte(value) {
		switch {
		case c < ' ' || c > '~':
			out = fmt.Appendf(out, `\%02X`, c)
		case strings.IndexByte(`,+"\<>;`, c) >= 0, c == '#' && i == 0, c == ' ' && (i == 0 || i == len(value)-1):
			out = append(out, '\\', c)
		default:
			out = append(out, c)
		}
	}
	return string(out)
}
