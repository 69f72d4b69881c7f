package regionlink

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	tokenPrefix   = "atollregion1"
	maxTokenBytes = 1 << 20
)

// Token is all that a region needs to connect: its name, its private key and the parent's CAs. The region therefore
// stores nothing about its parent, and its replicas and restored copies connect with the same file.
type Token struct {
	Region string
	key    ed25519.PrivateKey
	roots  []byte // PEM
}

// CheckName returns an error unless name can name a region, and so be the value of a label.
func CheckName(name string) error {
	if len(validation.IsDNS1123Label(name)) > 0 {
		return remedy.Wrap(fmt.Errorf("%.80q cannot name a region", name), "use up to 63 lower-case letters, digits and dashes")
	}
	return nil
}

// NewToken returns the text of a new token, and the public key by which the parent recognises its holder. roots are the
// parent's CAs in PEM.
func NewToken(region string, roots []byte) (text string, public ed25519.PublicKey, err error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return "", nil, fmt.Errorf("make the key of region %s: %w", region, err)
	}
	var der []byte
	for block, rest := pem.Decode(roots); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			der = append(der, block.Bytes...)
		}
	}
	encode := base64.RawURLEncoding.EncodeToString
	return strings.Join([]string{tokenPrefix, region, encode(private.Seed()), encode(der)}, "."), public, nil
}

// ParseToken reads the text of a token. Its error does not quote the text.
func ParseToken(text string) (Token, error) {
	bad := remedy.Wrap(errors.New("this is not a whole token of a region"),
		"save all that `atoll fleet hub add NAME` prints; `atoll fleet hub set NAME --new-token` makes another")
	parts := strings.Split(strings.TrimSpace(text), ".")
	if len(text) > maxTokenBytes || len(parts) != 4 || parts[0] != tokenPrefix || CheckName(parts[1]) != nil {
		return Token{}, bad
	}
	seed, seedErr := base64.RawURLEncoding.DecodeString(parts[2])
	der, derErr := base64.RawURLEncoding.DecodeString(parts[3])
	certificates, err := x509.ParseCertificates(der)
	if errors.Join(seedErr, derErr, err) != nil || len(seed) != ed25519.SeedSize || len(certificates) == 0 {
		return Token{}, bad
	}
	t := Token{Region: parts[1], key: ed25519.NewKeyFromSeed(seed)}
	for _, c := range certificates {
		t.roots = append(t.roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return t, nil
}

// certificate only carries the name and the key, as the channel requires. The parent compares the key and no dates.
func (t Token) certificate() (tls.Certificate, error) {
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: t.Region},
		NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(100, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, t.key.Public(), t.key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: t.key}, err
}
