package helmchart

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"
)

// Limits of what one chart generates. A site renders a chart once more for each call, to see which fields it affects.
const (
	maxCalls  = 256
	maxLength = 16 << 10
)

// placeholders answers calls with fixed values of the right form, which cost nothing to make. Each call has two, which
// differ in every part, so that rendering with the other one shows whether and where the call's result is used.
type placeholders struct {
	vary  func(index int) bool // which calls get their other value; nil is none
	names []string             // of the calls so far
}

// certificate has the JSON form of the result of Helm's genCA and its relatives.
type certificate struct{ Cert, Key string }

func (p *placeholders) generate(c call) (json.RawMessage, error) {
	index := len(p.names)
	if index == maxCalls {
		return nil, fmt.Errorf("the chart generates more than %d values", maxCalls)
	}
	p.names = append(p.names, c.name)
	other := 0
	if p.vary != nil && p.vary(index) {
		other = 1
	}
	number := func(i int) int { n, _ := c.args[i].(int); return n }
	if strings.HasPrefix(c.name, "rand") && c.name != "randInt" && (number(0) < 0 || number(0) > maxLength) {
		return nil, fmt.Errorf("%s makes at most %d characters", c.name, maxLength)
	}
	switch c.name {
	case "randAlphaNum", "randAlpha", "randAscii":
		return json.Marshal(filler("xyzabcdefghijklmnopqrstuvw", number(0), index, other))
	case "randNumeric":
		return json.Marshal(filler("123456789", number(0), index, other))
	case "randBytes":
		return json.Marshal(base64.StdEncoding.EncodeToString([]byte(filler("xyzabcdefghijklmnopqrstuvw", number(0), index, other))))
	case "randInt":
		return json.Marshal(number(0) + other*(number(1)-1-number(0)))
	case "uuidv4":
		hex := filler("abcdef0123456789", 30, index, other)
		return json.Marshal(hex[:8] + "-" + hex[8:12] + "-4" + hex[12:15] + "-8" + hex[15:18] + "-" + hex[18:])
	case "now":
		return json.Marshal(time.Date(2001+other, time.Month(1+other), 1+other, other, other, other, other*1111111, time.UTC))
	case "ago":
		return json.Marshal(fmt.Sprintf("%ds", 1+other))
	case "shuffle":
		letters := []rune(fmt.Sprint(c.args[0]))
		return json.Marshal(string(slices.Concat(letters[min(other, len(letters)):], letters[:min(other, len(letters))])))
	case "htpasswd":
		return json.Marshal(fmt.Sprint(c.args[0]) + ":$2a$10$" + digestOf(c, index, other))
	case "bcrypt":
		return json.Marshal("$2a$10$" + digestOf(c, index, other))
	case "encryptAES":
		return json.Marshal(digestOf(c, index, other))
	}
	pair, err := placeholderCertificate(digestOf(c, index, other))
	if err != nil {
		return nil, err
	}
	if c.name == "genPrivateKey" {
		return json.Marshal(pair.Key)
	}
	return json.Marshal(pair)
}

// filler repeats the first letter of an alphabet and ends in the index, so that the values of two calls differ.
func filler(alphabet string, length, index, shift int) string {
	text := make([]byte, length)
	for i := length - 1; i >= 0; i-- {
		text[i] = alphabet[(index+shift)%len(alphabet)]
		index /= len(alphabet)
	}
	return string(text)
}

// digestOf depends on the arguments, as the real result does: a password that only its hash shows is still used.
func digestOf(c call, index, other int) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, c.args, index, other)))
}

// placeholderCertificate is a real certificate, because templates and the API server parse certificates. Ed25519 makes
// the same one each time. The certificate expired in 2001 and never reaches a cluster.
func placeholderCertificate(seed string) (certificate, error) {
	sum := sha256.Sum256([]byte(seed))
	key := ed25519.NewKeyFromSeed(sum[:])
	day := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	shape := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "placeholder"}, NotBefore: day, NotAfter: day,
		IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(bytes.NewReader(nil), shape, shape, key.Public(), key)
	if err != nil {
		return certificate{}, fmt.Errorf("make a placeholder certificate: %w", err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return certificate{}, fmt.Errorf("make a placeholder key: %w", err)
	}
	return certificate{
		Cert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		Key:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})),
	}, nil
}
