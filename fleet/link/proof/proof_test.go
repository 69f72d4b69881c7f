package proof_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/link/proof"
)

func TestNonceIsTakenOnceAndWhileFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := proof.NewNonces(nil)
		first, late := n.New(), n.New()
		if !n.Take(first) {
			t.Error("a fresh nonce is refused")
		}
		if n.Take(first) {
			t.Error("a nonce is taken twice")
		}
		time.Sleep(2 * time.Minute)
		if n.Take(late) {
			t.Error("an old nonce is taken")
		}
		for _, bad := range []string{"", "AAAA", proof.NewNonces(nil).New()} {
			if n.Take(bad) {
				t.Errorf("%q is taken", bad)
			}
		}
		shared := make([]byte, 32)
		if !proof.NewNonces(shared).Take(proof.NewNonces(shared).New()) {
			t.Error("hubs that share a key do not share nonces")
		}
	})
}

func TestSignature(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	cert := &x509.Certificate{PublicKey: &key.PublicKey}
	signature, err := proof.Sign(key, []byte("text"))
	if err != nil {
		t.Fatal(err)
	}
	if err := proof.Verify(cert, []byte("text"), signature); err != nil {
		t.Error(err)
	}
	if proof.Verify(cert, []byte("other"), signature) == nil || proof.Verify(cert, []byte("text"), nil) == nil {
		t.Error("a wrong signature is taken")
	}
}

func FuzzTake(f *testing.F) {
	n := proof.NewNonces(make([]byte, 32))
	f.Add(n.New())
	f.Fuzz(func(t *testing.T, nonce string) {
		first := n.Take(nonce)
		if n.Take(nonce) && first {
			t.Fatal("taken twice")
		}
	})
}
