package siteca

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestRenewal(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	ca, other := checktest.Must(Parse(checktest.Must(NewRoot(now)), now)), checktest.Must(Parse(checktest.Must(NewRoot(now)), now))
	one := Subject{Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	cert := checktest.Must(ca.Issue(one, now))["tls.crt"]
	for name, row := range map[string]struct {
		ca      *Authority
		subject Subject
		after   time.Duration
		current bool
	}{
		"after 90 days":                     {ca, one, 90 * day, true},
		"after 100 days":                    {ca, one, 100 * day, false},
		"issued by a clock that ran ahead":  {ca, one, -100 * day, false},
		"the CA was replaced":               {other, one, 0, false},
		"a node has a new address":          {ca, Subject{Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.2")}}, 0, false},
		"an older release gave it no name":  {ca, Subject{Name: pkix.Name{CommonName: "atoll ingress"}}, 0, false},
		"an address is unknown for a while": {ca, Subject{}, 0, true},
	} {
		if got := row.ca.Current(cert, row.subject, now.Add(row.after)); got != row.current {
			t.Errorf("%s: current is %v", name, got)
		}
	}
}

func TestOwnersCA(t *testing.T) {
	now := time.Now()
	template := func(name string) *x509.Certificate {
		c := &x509.Certificate{NotAfter: now.Add(day), IsCA: true, BasicConstraintsValid: true}
		c.Subject.CommonName = name
		return c
	}
	root := checktest.Must(Parse(checktest.Must(sign(template("root"), nil)), now))
	data := checktest.Must(sign(template("shop"), root))
	ca := checktest.Must(Parse(data, now))
	leaf := checktest.Must(ca.Issue(Subject{Host: "*.shop.test"}, now))
	pair := checktest.Must(tls.X509KeyPair(leaf["tls.crt"], leaf["tls.key"]))

	options := x509.VerifyOptions{DNSName: "till.shop.test", Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AddCert(root.cert)
	options.Intermediates.AppendCertsFromPEM(leaf["tls.crt"])
	if _, err := pair.Leaf.Verify(options); err != nil || !ca.Current(leaf["tls.crt"], Subject{}, now) {
		t.Errorf("a certificate from an intermediate CA does not verify with the root alone, or is due at once: %v", err)
	}
	if _, err := Parse(leaf, now); err == nil || !strings.Contains(err.Error(), "not a CA") {
		t.Errorf("a server's certificate as the CA: %v", err)
	}
	if _, err := Parse(data, now.Add(2*day)); err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("an expired CA: %v", err)
	}
}

func TestByteOrderMarksAreIgnored(t *testing.T) {
	now := time.Now()
	data := checktest.Must(NewRoot(now))
	for name, value := range data {
		data[name] = append([]byte("\uFEFF"), value...)
	}
	if _, err := Parse(data, now); err != nil {
		t.Error(err)
	}
}
