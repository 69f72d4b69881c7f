package secrets

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Needed reports whether a site needs secrets for a bundle: some object is encrypted, or some variable is secret.
func Needed(b *wire.Bundle) bool {
	return len(b.SecretVariables()) > 0 || slices.ContainsFunc(Documents(b), IsEncrypted)
}

// InBundle reads a bundle that needs secrets; nil when it needs none, as nearly all.
func InBundle(data []byte) (*wire.Bundle, error) {
	if !bytes.Contains(data, []byte(`"`+Field+`":`)) && !bytes.Contains(data, []byte(`"secret":true`)) {
		return nil, nil
	}
	b, err := wire.DecodeBundle(data)
	if err != nil || !Needed(b) {
		return nil, err
	}
	return b, nil
}

// Document is what is sealed to a site.
type Document struct {
	Site   string      `json:"site"`
	Bundle wire.Digest `json:"bundle"` // whose values these are
	Values []Value     `json:"values"`
}

// Seal encrypts a document to the key of a site.
func Seal(d Document, recipient string) ([]byte, error) { return sealDocument(d.Site, d, recipient) }

func sealDocument(site string, document any, recipient string) ([]byte, error) {
	to, err := age.ParseX25519Recipient(recipient)
	if err != nil {
		return nil, fmt.Errorf("seal secrets for site %s: read its key: %w", site, err)
	}
	plain, err := json.Marshal(document)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w, err := age.Encrypt(&out, to)
	if err != nil {
		return nil, fmt.Errorf("seal secrets for site %s: %w", site, err)
	}
	if _, err := w.Write(plain); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	if out.Len() > wire.MaxSecrets {
		return nil, fmt.Errorf("seal secrets for site %s: %d bytes are more than %d", site, out.Len(), wire.MaxSecrets)
	}
	return out.Bytes(), nil
}

// ErrSealed is returned for what is sealed to another key.
var ErrSealed = errors.New("its secrets are sealed to another key than this site's")

// Unseal opens a document with the identity of the site, and returns the values if they are those of a bundle for it. Errors: ErrSealed.
func Unseal(data []byte, identity, site string, bundle wire.Digest) ([]Value, error) {
	id, err := age.ParseX25519Identity(identity)
	if err != nil {
		return nil, errors.New("open the secrets: the key of this site is damaged")
	}
	var d Document
	if err := unsealDocument(data, id, &d); err != nil {
		return nil, err
	}
	if d.Site != site || d.Bundle != bundle {
		return nil, errors.New("open the secrets: they are those of another site or app")
	}
	return d.Values, nil
}

func unsealDocument(data []byte, id age.Identity, document any) error {
	if len(data) > wire.MaxSecrets {
		return fmt.Errorf("open the secrets: %d bytes are more than %d", len(data), wire.MaxSecrets)
	}
	r, err := age.Decrypt(bytes.NewReader(data), id)
	var other *age.NoIdentityMatchError
	if errors.As(err, &other) {
		return ErrSealed
	}
	if err != nil {
		return fmt.Errorf("open the secrets: %w", err)
	}
	plain, err := io.ReadAll(io.LimitReader(r, wire.MaxSecrets))
	if err != nil {
		return fmt.Errorf("open the secrets: %w", err)
	}
	if err := wire.Unmarshal(plain, document); err != nil {
		return errors.New("open the secrets: the document makes no sense") // the error would quote it
	}
	return nil
}

// OfObject returns the values of one object of the bundle.
func OfObject(all []Value, index int) []Value {
	var out []Value
	for _, v := range all {
		if v.Object == index {
			out = append(out, v)
		}
	}
	return out
}
