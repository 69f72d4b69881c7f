package secrets

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// A site's secret variable is text like any other variable, so rollouts, pins and undos need not know of it:
//
//	ENC[atoll,1,BASE32]    header, nonce, AES-256-GCM of the value
//	header                 a count, and for each hub: key ID, ephemeral share, wrapped file key (age's X25519 stanza)
//
// Values that are encrypted together share the header, and so one public-key operation opens them all. The header,
// the site and the variable's name are authenticated, so a value cannot move.

const (
	// MaxVariableBytes bounds the clear value of a secret variable.
	MaxVariableBytes = 16 << 10

	variablePrefix  = "ENC[atoll,1,"
	variablePurpose = "atoll site variable 1"

	keyIDBytes    = 4
	shareBytes    = 32
	fileKeyBytes  = 16
	stanzaBytes   = keyIDBytes + shareBytes + fileKeyBytes + 16
	maxRecipients = 16
	maxCachedKeys = 1 << 16

	// variableObject is the Value.Object of a variable, whose name is the path. A field of its own would be lost at a site of
	// 0.6, which seals its secrets again.
	variableObject = -2
)

// variableEncoding spells no prefix of a well-known token, which base64 would now and then, to the alarm of secret scanners.
var variableEncoding = base32.NewEncoding("0123456789abcdefghijklmnopqrstuv").WithPadding(base32.NoPadding)

var (
	errDamagedVariable = errors.New("it is damaged")
	errMovedVariable   = errors.New("it was encrypted for another site or variable, or has been changed")
)

// IsEncryptedVariable reports whether a variable's value is encrypted.
func IsEncryptedVariable(value any) bool {
	text, _ := value.(string)
	return strings.HasPrefix(text, variablePrefix)
}

// VariableEncrypter encrypts values to some hubs, all with one new key.
type VariableEncrypter struct {
	header []byte
	aead   cipher.AEAD
}

// NewVariableEncrypter takes public age keys.
func NewVariableEncrypter(recipients []string) (*VariableEncrypter, error) {
	if len(recipients) == 0 || len(recipients) > maxRecipients {
		return nil, fmt.Errorf("a variable is encrypted to at least 1 key, and at most %d", maxRecipients)
	}
	fileKey := make([]byte, fileKeyBytes)
	_, _ = rand.Read(fileKey) // never fails
	e := &VariableEncrypter{header: []byte{byte(len(recipients))}}
	for _, text := range recipients {
		to, err := age.ParseX25519Recipient(text)
		if err != nil {
			return nil, errors.New("a recipient is not a public age key") // the error would quote what may be a private one
		}
		stanzas, err := to.Wrap(fileKey)
		if err != nil {
			return nil, err
		}
		share, err := base64.RawStdEncoding.DecodeString(stanzas[0].Args[0])
		if err != nil {
			return nil, err
		}
		e.header = slices.Concat(e.header, keyID(to), share, stanzas[0].Body)
	}
	key, err := variableKey(fileKey)
	if err != nil {
		return nil, err
	}
	e.aead, err = variableCipher(key)
	return e, err
}

// Encrypt returns the text that stands for a value. name is NAME or APP.NAME.
func (e *VariableEncrypter) Encrypt(site, name, value string) string {
	data := e.aead.Seal(slices.Clone(e.header), nil, []byte(value), variablePlace(e.header, site, name))
	return variablePrefix + variableEncoding.EncodeToString(data) + "]"
}

// Covers reports whether a value is encrypted to all of the encrypter's recipients.
func (e *VariableEncrypter) Covers(encrypted string) bool {
	header, _, err := parseVariable(encrypted)
	if err != nil {
		return false
	}
	for wanted := range slices.Chunk(e.header[1:], stanzaBytes) {
		if stanzaFor(header, wanted[:keyIDBytes]) == nil {
			return false
		}
	}
	return true
}

// VariableOpener decrypts secret variables, and remembers their keys. It is safe for concurrent use.
type VariableOpener struct {
	ring *Keyring

	mu   sync.Mutex
	keys map[string][]byte // by header
}

// Variables returns a new opener. Sites are the platform's, so their variables have no team's key.
func (k *Keyring) Variables() *VariableOpener {
	return &VariableOpener{ring: k, keys: map[string][]byte{}}
}

// Open decrypts one value. name is as it was encrypted. Errors: ErrNotForHub.
func (o *VariableOpener) Open(site, name, encrypted string) (string, error) {
	header, sealed, err := parseVariable(encrypted)
	if err != nil {
		return "", err
	}
	key, err := o.key(header)
	if err != nil {
		return "", err
	}
	aead, err := variableCipher(key)
	if err != nil {
		return "", err
	}
	value, err := aead.Open(nil, nil, sealed, variablePlace(header, site, name))
	if err != nil {
		return "", errMovedVariable
	}
	return string(value), nil
}

// OpenApp returns a Value for each of names, which are the secret variables of the app's bundle. One that the site does
// not set is empty, so that the bundle alone says whether an app has secrets.
func (o *VariableOpener) OpenApp(site string, a wire.App, names []string) ([]Value, error) {
	var values []Value
	for _, name := range names {
		var text string
		if encrypted, given := a.Variables[name].(string); given {
			var err error
			if text, err = o.Open(site, name, encrypted); errors.Is(err, errMovedVariable) {
				text, err = o.Open(site, a.Name+"."+name, encrypted)
			}
			if err != nil {
				return nil, fmt.Errorf("variable %s: %w", name, err)
			}
		}
		values = append(values, Value{Object: variableObject, Path: []string{name}, Value: text})
	}
	return values, nil
}

// Variable returns the name of the secret variable that the value is of, or "".
func (v Value) Variable() string {
	if v.Object != variableObject || len(v.Path) != 1 {
		return ""
	}
	return v.Path[0]
}

func (o *VariableOpener) key(header []byte) ([]byte, error) {
	o.mu.Lock()
	key, known := o.keys[string(header)]
	o.mu.Unlock()
	if known {
		return key, nil
	}
	key, err := o.ring.unwrapVariableKey(header)
	if err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.keys) >= maxCachedKeys {
		clear(o.keys)
	}
	o.keys[string(header)] = key
	return key, nil
}

func (k *Keyring) unwrapVariableKey(header []byte) ([]byte, error) {
	problem := ErrNotForHub
	for _, id := range k.identities {
		own := stanzaFor(header, keyID(id.Recipient()))
		if own == nil {
			continue
		}
		share := base64.RawStdEncoding.EncodeToString(own[:shareBytes])
		fileKey, err := id.Unwrap([]*age.Stanza{{Type: "X25519", Args: []string{share}, Body: own[shareBytes:]}})
		if err == nil {
			return variableKey(fileKey)
		}
		problem = errDamagedVariable
	}
	return nil, problem
}

func parseVariable(text string) (header, sealed []byte, err error) {
	text, begins := strings.CutPrefix(text, variablePrefix)
	text, ends := strings.CutSuffix(text, "]")
	data, err := variableEncoding.DecodeString(text)
	if !begins || !ends || err != nil || len(data) == 0 {
		return nil, nil, errDamagedVariable
	}
	size := 1 + int(data[0])*stanzaBytes
	if len(data) < size {
		return nil, nil, errDamagedVariable
	}
	return data[:size], data[size:], nil
}

// stanzaFor returns the share and the wrapped file key for a key ID, or nil.
func stanzaFor(header, id []byte) []byte {
	for one := range slices.Chunk(header[1:], stanzaBytes) {
		if slices.Equal(one[:keyIDBytes], id) {
			return one[keyIDBytes:]
		}
	}
	return nil
}

func keyID(r *age.X25519Recipient) []byte {
	sum := sha256.Sum256([]byte(r.String()))
	return sum[:keyIDBytes]
}

func variableKey(fileKey []byte) ([]byte, error) {
	return hkdf.Key(sha256.New, fileKey, nil, variablePurpose, keyBytes)
}

func variableCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func variablePlace(header []byte, site, name string) []byte {
	return fmt.Appendf(slices.Clip(header), "%s\n%s", site, name)
}
