package controller

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"time"

	"github.com/atollhq/atoll/pkg/volume/control"
)

// derivation is part of the peer protocol: servers of different releases must derive the same CA.
const derivation = "atoll volume replication 1: "

// deriveCredentials returns a certificate for the node's replicator, from a CA that serves nothing else. No agent and no
// signing request can obtain one. It never expires: a replicator outlives atoll, which renews the other certificates,
// and a wrong clock must not stop a shop's writes. Only current members may connect in any case.
func deriveCredentials(secretFile, node string) (out control.Credentials, err error) {
	text, err := os.ReadFile(secretFile)
	if err != nil {
		return out, err
	}
	secret, _ := pem.Decode(text)
	if secret == nil {
		return out, fmt.Errorf("%s holds no PEM block", secretFile)
	}
	var keys [2]ed25519.PrivateKey
	for i, purpose := range []string{"CA", "node " + node} {
		seed, err := hkdf.Key(sha256.New, secret.Bytes, nil, derivation+purpose, ed25519.SeedSize)
		if err != nil {
			return out, err
		}
		keys[i] = ed25519.NewKeyFromSeed(seed)
	}
	caKey, key := keys[0], keys[1]
	from, until := time.Date(1960, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "atoll-volumes-ca"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(key.Public().(ed25519.PublicKey)[:16]), Subject: pkix.Name{CommonName: node}, NotBefore: from, NotAfter: until,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	// Ed25519 needs no randomness, so a restart hands the replicator the same bytes.
	caDER, err := x509.CreateCertificate(nil, ca, ca, caKey.Public(), caKey)
	if err != nil {
		return out, err
	}
	leafDER, err := x509.CreateCertificate(nil, leaf, ca, key.Public(), caKey)
	if err != nil {
		return out, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	return control.Credentials{CA: encode("CERTIFICATE", caDER), Certificate: encode("CERTIFICATE", leafDER), Key: encode("PRIVATE KEY", keyDER)}, err
}
