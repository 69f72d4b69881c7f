// Package loginkey packs all that a login needs into one word, which every shell passes on without quotes:
//
//	atolluser1.<hub's URL in base64url>.<user token>.<pin of the hub's CAs>.<checksum>
package loginkey

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// Prefix begins every key.
const Prefix = "atolluser1."

// ErrMissing means that a text has no key at all.
var ErrMissing = errors.New("no login key is given")

// Key is a user token with the hub that it is for. Pin is an enrol.Pin.
type Key struct{ Hub, Token, Pin string }

// Text returns the key, which is as secret as its token.
func (k Key) Text() string {
	body := Prefix + base64.RawURLEncoding.EncodeToString([]byte(k.Hub)) + "." + k.Token + "." + k.Pin
	return body + "." + checksum(body)
}

func checksum(body string) string {
	sum := sha256.Sum256([]byte(body))
	return fmt.Sprintf("%x", sum[:4])
}

// Parse reads the key in a text, which may be the whole line that was meant for a shell. No error quotes the text.
func Parse(text string) (Key, error) {
	start := strings.Index(text, Prefix)
	if start < 0 {
		return Key{}, ErrMissing
	}
	word := strings.TrimRight(strings.Fields(text[start:])[0], `'"`)
	parts := strings.Split(word, ".")
	if len(parts) != 5 || parts[4] != checksum(strings.Join(parts[:4], ".")) {
		return Key{}, remedy.Wrap(errors.New("the login key is cut off or mistyped"), "copy the whole line again, without a line break")
	}
	hub, decodeErr := base64.RawURLEncoding.DecodeString(parts[1])
	u, err := url.Parse(string(hub))
	if decodeErr != nil || err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || parts[2] == "" || parts[3] == "" {
		return Key{}, remedy.Wrap(errors.New("the login key lacks an HTTPS URL, a token or a pin"), "ask an administrator for a new key")
	}
	return Key{Hub: string(hub), Token: parts[2], Pin: parts[3]}, nil
}
