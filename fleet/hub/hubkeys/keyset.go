package hubkeys

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// keySet is one generation of the hub's keys, each as the text of its file.
type keySet struct {
	ServerCA        ca       `json:"serverCA"`
	ClientCA        ca       `json:"clientCA"`
	RequestHeaderCA ca       `json:"requestHeaderCA"`
	KubeletCA       ca       `json:"kubeletCA"`
	ServiceAccount  string   `json:"serviceAccount"`
	SiteCA          string   `json:"siteCA"`
	Signing         string   `json:"signing"`
	NextSigning     string   `json:"nextSigning"`
	AgeKeys         []string `json:"ageKeys"`
}

type ca struct {
	Cert string `json:"cert"`
	Key  string `json:"key"`
}

// apiCA is a CA of the API server.
type apiCA struct {
	*ca
	name  string
	files pki.KeyPair // relative to the data directory
}

func (k *keySet) apiCAs() []apiCA {
	p := pki.PathsIn("")
	return []apiCA{
		{&k.ServerCA, "server-ca", p.ServerCA}, {&k.ClientCA, "client-ca", p.ClientCA},
		{&k.RequestHeaderCA, "request-header-ca", p.RequestHeaderCA}, {&k.KubeletCA, "kubelet-ca", p.KubeletCA},
	}
}

// newKeySet puts id into the names of the CAs, because some clients choose a CA by its name.
func newKeySet(id string, now time.Time) (k keySet, err error) {
	for _, one := range k.apiCAs() {
		if *one.ca, err = newCA("atoll-"+one.name+"@"+id, now); err != nil {
			return k, err
		}
	}
	if _, k.ServiceAccount, err = newECKey(); err != nil {
		return k, err
	}
	for _, text := range []*string{&k.Signing, &k.NextSigning} {
		if *text, err = newSigningKey(); err != nil {
			return k, err
		}
	}
	_, siteCA, siteErr := enrol.NewAuthority()
	ageKey, ageErr := secrets.NewKey()
	k.SiteCA, k.AgeKeys = string(siteCA), ageKeysIn(string(ageKey))
	return k, errors.Join(siteErr, ageErr)
}

func (k *keySet) check() error {
	var errs []error
	note := func(_ any, err error) { errs = append(errs, err) }
	for _, one := range k.apiCAs() {
		note(one.parse())
	}
	note(x509.ParseECPrivateKey(firstBlock(k.ServiceAccount)))
	note(enrol.ParseAuthority([]byte(k.SiteCA)))
	note(parseSigningKey(k.Signing))
	note(parseSigningKey(k.NextSigning))
	note(k.keyring())
	return errors.Join(errs...)
}

func (k *keySet) keyring() (*secrets.Keyring, error) {
	return secrets.ParseKeyring([]byte(lines(k.AgeKeys)))
}

func lines(list []string) string { return strings.Join(list, "\n") + "\n" }

// ageKeysIn returns the keys in a file of age-keygen, without its comments.
func ageKeysIn(text string) (keys []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			keys = append(keys, line)
		}
	}
	return keys
}

func newCA(name string, now time.Time) (ca, error) {
	key, text, err := newECKey()
	if err != nil {
		return ca{}, err
	}
	template := &x509.Certificate{
		// Valid from 1970 like the CAs of package pki, for nodes that have lost their clock.
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Unix(0, 0), NotAfter: now.Add(pki.AuthorityLifetime),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return ca{Cert: encodePEM("CERTIFICATE", der), Key: text}, err
}

func (c ca) parse() (tls.Certificate, error) { return tls.X509KeyPair([]byte(c.Cert), []byte(c.Key)) }

// crossSign returns a certificate with the name and key of other, by which clients that trust only c accept other.
func (c ca) crossSign(other ca) (string, error) {
	signer, err := c.parse()
	if err != nil {
		return "", err
	}
	template, err := parseCertificate(other.Cert)
	if err != nil {
		return "", err
	}
	der, err := x509.CreateCertificate(rand.Reader, template, signer.Leaf, template.PublicKey, signer.PrivateKey)
	return encodePEM("CERTIFICATE", der), err
}

func newECKey() (*ecdsa.PrivateKey, string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, "", err
	}
	der, err := x509.MarshalECPrivateKey(key)
	return key, encodePEM("EC PRIVATE KEY", der), err
}

func newSigningKey() (string, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return "", err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return encodePEM("PRIVATE KEY", der), err
}

func parseSigningKey(text string) (ed25519.PrivateKey, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(firstBlock(text))
	key, ok := parsed.(ed25519.PrivateKey)
	if err == nil && !ok {
		err = errors.New("a signing key is not an Ed25519 key")
	}
	return key, err
}

func parseCertificate(text string) (*x509.Certificate, error) {
	return x509.ParseCertificate(firstBlock(text))
}

func parseCertificates(text string) ([]*x509.Certificate, error) {
	var der []byte
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		der = append(der, block.Bytes...)
	}
	return x509.ParseCertificates(der)
}

func firstBlock(text string) []byte {
	if block, _ := pem.Decode([]byte(text)); block != nil {
		return block.Bytes
	}
	return nil
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}
