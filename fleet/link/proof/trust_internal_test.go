package proof

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

func TestTrustMindsAWrongClock(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now, NotAfter: now.Add(time.Hour), DNSNames: []string{"hub"}, IsCA: true,
		BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	for off, ok := range map[time.Duration]bool{0: true, -24 * time.Hour: true, 24 * time.Hour: true, -72 * time.Hour: false, 72 * time.Hour: false} {
		if err := verify([]*x509.Certificate{cert}, "hub", pool, now.Add(off), clockSlack); (err == nil) != ok {
			t.Errorf("clock wrong by %s: %v", off, err)
		}
	}
	if verify([]*x509.Certificate{cert}, "other", pool, now, clockSlack) == nil || verify([]*x509.Certificate{cert}, "hub", x509.NewCertPool(), now, clockSlack) == nil {
		t.Error("name or authority does not count")
	}
	if err := verifyAny([]*x509.Certificate{cert}, "hub", []*x509.CertPool{x509.NewCertPool(), pool}, clockSlack); err != nil {
		t.Errorf("one of two sets of authorities is enough: %v", err)
	}
	if err := verifyAny([]*x509.Certificate{cert}, "hub", []*x509.CertPool{x509.NewCertPool()}, clockSlack); err == nil || remedy.Of(err) == "" {
		t.Errorf("an authority that nobody knows: %v", err)
	}
}
