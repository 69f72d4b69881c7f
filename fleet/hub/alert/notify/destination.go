package notify

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/source/redact"
	"github.com/atollhq/atoll/internal/plaintext"
)

// The keys of a Receiver's Secret.
const (
	KeySigningSecret = "signingSecret"

	keyURL      = "url"
	keyToken    = "token"
	keyUsername = "username"
	keyPassword = "password"
	keyCA       = "ca.crt"
)

// Standard Webhooks writes a key as a prefix and base64, and bounds its length.
const (
	signingPrefix            = "whsec_"
	minKeyBytes, maxKeyBytes = 24, 64
	// maxSigningKeys allows the old and the new key during a rotation, and some to spare.
	maxSigningKeys = 4
)

// Destination is a Receiver with its credentials.
type Destination struct {
	hubURL        string
	url           *url.URL
	alertmanager  bool
	textOnly      bool
	authorization string
	signingKeys   [][]byte
	roots         *x509.CertPool // nil: the system's
	secrets       []string       // longest first
}

// CheckURL says what is wrong with a receiver's URL, without quoting it.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return errors.New("must be a URL that begins with http:// or https://")
	case u.User != nil:
		return errors.New("must not hold a user or password: put them into the Secret, as username and password")
	}
	return nil
}

// NewSigningSecret returns a random key in the form that libraries for Standard Webhooks take.
func NewSigningSecret() string {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return signingPrefix + base64.StdEncoding.EncodeToString(key)
}

// NewDestination joins a Receiver and the data of its Secret. Messages link to the dashboard at hubURL.
func NewDestination(spec *api.ReceiverSpec, secret map[string][]byte, hubURL string) (*Destination, error) {
	known := []string{keyURL, KeySigningSecret, keyToken, keyUsername, keyPassword, keyCA}
	for _, key := range slices.Sorted(maps.Keys(secret)) {
		if !slices.Contains(known, key) {
			return nil, fmt.Errorf("unknown key %q: the keys are %s", key, strings.Join(known, ", "))
		}
	}
	// Values come from files, to which editors add a newline or a byte order mark.
	value := func(key string) string { return strings.TrimSpace(string(plaintext.Decode(secret[key]))) }
	d := &Destination{hubURL: hubURL, textOnly: spec.Webhook != nil && spec.Webhook.Format == api.WebhookFormatText}
	d.alertmanager = spec.Alertmanager != nil
	if err := d.setURL(SpecURL(spec), value(keyURL)); err != nil {
		return nil, err
	}
	if err := d.setAuthorization(value(keyToken), value(keyUsername), value(keyPassword)); err != nil {
		return nil, err
	}
	if spec.Webhook != nil {
		if err := d.setSigningKeys(strings.Fields(value(KeySigningSecret))); err != nil {
			return nil, err
		}
	}
	if ca := value(keyCA); ca != "" {
		if d.roots = x509.NewCertPool(); !d.roots.AppendCertsFromPEM([]byte(ca)) {
			return nil, errors.New(keyCA + " holds no PEM certificate")
		}
	}
	return d, nil
}

// SpecURL returns the URL in a Receiver's spec, which may be empty.
func SpecURL(spec *api.ReceiverSpec) string {
	switch {
	case spec.Webhook != nil:
		return spec.Webhook.URL
	case spec.Alertmanager != nil:
		return spec.Alertmanager.URL
	}
	return ""
}

func (d *Destination) setURL(inSpec, inSecret string) (err error) {
	switch {
	case inSpec == "" && inSecret == "":
		return errors.New("no url is set, neither there nor in the Receiver")
	case inSpec != "" && inSecret != "":
		return errors.New("a url is set both there and in the Receiver: remove one")
	}
	text := cmp.Or(inSpec, inSecret)
	if err := CheckURL(text); err != nil {
		return fmt.Errorf("url %w", err)
	}
	if d.url, err = url.Parse(text); err != nil {
		return errors.New("url cannot be parsed")
	}
	// An error page may quote the request. Parts as short as "api" or "hooks" are no credentials.
	const shortestSecret = 8
	for _, form := range []string{d.url.EscapedPath(), d.url.Path, d.url.RawQuery} {
		for _, part := range strings.FieldsFunc(form, func(r rune) bool { return strings.ContainsRune("/&=", r) }) {
			if len(part) >= shortestSecret {
				d.secrets = append(d.secrets, part)
			}
		}
	}
	return nil
}

func (d *Destination) setAuthorization(token, username, password string) error {
	switch {
	case token != "" && username+password != "":
		return errors.New("set either token, or username and password")
	case (username == "") != (password == ""):
		return errors.New("username and password need each other")
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return errors.New("token must be one word of ASCII, without \"Bearer\"")
	case token != "":
		d.authorization, d.secrets = "Bearer "+token, append(d.secrets, token)
	case username != "":
		encoded := base64.StdEncoding.EncodeToString([]byte(username + ":" + password))
		d.authorization, d.secrets = "Basic "+encoded, append(d.secrets, password)
	}
	return nil
}

func (d *Destination) setSigningKeys(written []string) error {
	invalid := fmt.Errorf("%s must be 1 to %d words, each %s and the base64 of %d to %d bytes; remove the key to have one generated",
		KeySigningSecret, maxSigningKeys, signingPrefix, minKeyBytes, maxKeyBytes)
	if len(written) == 0 || len(written) > maxSigningKeys {
		return invalid
	}
	for _, word := range written {
		encoded, prefixed := strings.CutPrefix(word, signingPrefix)
		key, err := base64.StdEncoding.DecodeString(encoded)
		if !prefixed || err != nil || len(key) < minKeyBytes || len(key) > maxKeyBytes {
			return invalid
		}
		d.signingKeys, d.secrets = append(d.signingKeys, key), append(d.secrets, encoded)
	}
	return nil
}

func (d *Destination) redact(text string) string { return redact.Text(text, d.secrets...) }
