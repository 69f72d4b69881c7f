package clientca_test

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/ingress/clientca"
)

func TestVerify(t *testing.T) {
	type chain = []*certtest.Pair
	now, isCA := time.Now(), x509.Certificate{IsCA: true, BasicConstraintsValid: true}
	later := now.Add(time.Hour)
	leaf := func(ca *certtest.Pair) *certtest.Pair { return certtest.Issue(ca, "till", x509.Certificate{}) }
	root := certtest.NewCA()
	shop, otherShop := certtest.Issue(root, "shop", isCA), certtest.Issue(root, "other", isCA)
	lane, till := certtest.Issue(shop, "lane", isCA), leaf(shop)
	expired := certtest.Issue(root, "till", x509.Certificate{NotAfter: now.Add(-time.Second)})
	server := certtest.Issue(root, "web", x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	both := slices.Concat(shop.CertPEM, root.CertPEM)
	der, _ := pem.Decode(root.CRL(later, shop))
	for name, row := range map[string]struct {
		crt, crl []byte
		sent     chain
		want     string
	}{
		"issued by the root":        {root.CertPEM, nil, chain{leaf(root)}, "<nil>"},
		"a byte order mark":         {append([]byte("\uFEFF"), root.CertPEM...), nil, chain{leaf(root)}, "<nil>"},
		"a CA of the same name":     {root.CertPEM, nil, chain{leaf(certtest.NewCA())}, "unknown authority"},
		"expired":                   {root.CertPEM, nil, chain{expired}, "expired"},
		"for servers only":          {root.CertPEM, nil, chain{server}, "key usage"},
		"issued by a client":        {shop.CertPEM, nil, chain{leaf(till), till}, "unknown authority"},
		"intermediate sent":         {root.CertPEM, root.CRL(later, otherShop), chain{till, shop}, "<nil>"},
		"intermediate in ca.crt":    {both, nil, chain{till}, "<nil>"},
		"intermediate alone":        {shop.CertPEM, nil, chain{till}, "<nil>"},
		"another intermediate":      {shop.CertPEM, nil, chain{leaf(otherShop), otherShop, root}, "unknown authority"},
		"too deep":                  {root.CertPEM, nil, chain{leaf(lane), lane, shop}, "verify-depth allows 1"},
		"revoked by the second CRL": {both, slices.Concat(root.CRL(later), shop.CRL(later, till)), chain{till}, "revoked"},
		"revoked CA in ca.crt":      {both, root.CRL(later, shop), chain{till}, "revoked"},
		"revoked CA, CRL in DER":    {root.CertPEM, der.Bytes, chain{till, shop}, "revoked"},
		"serial of another CA":      {both, root.CRL(later, till), chain{till}, "<nil>"},
		"expired CRL":               {both, root.CRL(now.Add(-time.Minute)), chain{till}, "<nil>"},
		"expired CRL, revoked":      {both, root.CRL(now.Add(-time.Minute), shop), chain{till}, "revoked"},
	} {
		pool := checktest.Must(clientca.Parse(checktest.Must(clientca.Bundle(row.crt, row.crl))))
		var sent []*x509.Certificate
		for _, pair := range row.sent {
			sent = append(sent, pair.TLS().Leaf)
		}
		if got := fmt.Sprint(pool.Verify(sent, 1, now)); !strings.Contains(got, row.want) {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
		if due := pool.DueCRL(now) != nil; due != strings.HasPrefix(name, "expired CRL") {
			t.Errorf("%s: a CRL is due: %v", name, due)
		}
	}
}

func TestUnusableSecrets(t *testing.T) {
	ca, later := certtest.NewCA(), time.Now().Add(time.Hour)
	crl := ca.CRL(later)
	for name, row := range map[string]struct {
		crt, crl []byte
		want     string
	}{
		"empty":            {nil, nil, "ca.crt is missing"},
		"with the key":     {slices.Concat(ca.CertPEM, ca.KeyPEM), nil, "ca.crt holds something other"},
		"an error page":    {ca.CertPEM, []byte("404 Not Found"), "ca.crl holds something other"},
		"a CRL is cut off": {ca.CertPEM, slices.Concat(crl, crl[:100]), "ca.crl holds something other"},
		"another CA's CRL": {ca.CertPEM, certtest.NewCA().CRL(later), "no CA in ca.crt has signed"},
		"too many":         {bytes.Repeat(ca.CertPEM, 201), nil, "more than 200"},
		"too large":        {ca.CertPEM, make([]byte, 1<<20), "exceed 512 KiB"},
	} {
		bundle, err := clientca.Bundle(row.crt, row.crl)
		if bundle != nil || !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("%s: got %v, want %s", name, err, row.want)
		}
	}
}

func TestNameIsThatOfOpenSSL(t *testing.T) {
	needtest.Tools(t, "openssl")
	pair := certtest.Issue(nil, "#till\r\n1 ", x509.Certificate{Subject: pkix.Name{
		Organization: []string{`Café "A", <B>+C;\`}, OrganizationalUnit: []string{"a", "b"}, SerialNumber: "7",
		ExtraNames: []pkix.AttributeTypeAndValue{{Type: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}, Value: "a@shop.test"}},
	}})
	want, err := exec.CommandContext(t.Context(), "openssl", "x509", "-in", pair.File(t), "-noout", "-subject", "-nameopt", "RFC2253").Output()
	if got := "subject=" + clientca.Name(pair.TLS().Leaf.RawSubject) + "\n"; got != string(want) {
		t.Errorf("got %q, want %q (%v)", got, want, err)
	}
}

func TestSubjectConstraintsAgreeWithOpenSSL(t *testing.T) {
	needtest.Tools(t, "openssl")
	for kind, admitted := range map[string]string{"permitted": "oslo", "excluded": "bergen"} {
		dir := t.TempDir()
		openssl := func(args string) error {
			command := exec.CommandContext(t.Context(), "openssl", strings.Fields(args)...)
			command.Dir = dir
			return command.Run()
		}
		read := func(name string) []byte { return checktest.Must(os.ReadFile(filepath.Join(dir, name))) }
		config := "[ca]\nbasicConstraints=CA:true\nnameConstraints=permitted;DNS:a.test," + kind + ";dirName:site\n[site]\nO=oslo\n"
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600))
		const issue = "req -x509 -config config -nodes -newkey ed25519 "
		checktest.NoError(t, openssl(issue+"-extensions ca -subj /CN=ca -keyout ca.key -out ca.crt"))
		pool := checktest.Must(clientca.Parse(read("ca.crt")))
		for _, site := range []string{"oslo", "bergen"} {
			checktest.NoError(t, openssl(issue+"-CA ca.crt -CAkey ca.key -keyout till.key -out till.crt -subj /O="+site+"/CN=till"))
			block, _ := pem.Decode(read("till.crt"))
			ours := pool.Verify(checktest.Must(x509.ParseCertificates(block.Bytes)), 1, time.Now())
			theirs := openssl("verify -CAfile ca.crt till.crt")
			if want := site == admitted; (ours == nil) != want || (theirs == nil) != want {
				t.Errorf("oslo is %s: %s gets %v, and from OpenSSL %v", kind, site, ours, theirs)
			}
		}
	}
}

func FuzzBundle(f *testing.F) {
	ca := certtest.NewCA()
	f.Add(append([]byte("a comment\n"), ca.CertPEM...), ca.CRL(time.Now()))
	f.Fuzz(func(t *testing.T, crt, crl []byte) {
		bundle, err := clientca.Bundle(crt, crl)
		if err == nil && !bytes.HasPrefix(bundle, []byte("-----BEGIN CERTIFICATE-----\n")) {
			t.Errorf("the bundle is %q", bundle)
		}
	})
}
