package secrets

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Keyring are the hub's keys for secrets in Git: the first one is what people encrypt to, all open what was encrypted to them before.
type Keyring struct {
	identities []*age.X25519Identity
	team       string // set by ForTeam
}

// NewKey makes the text of a key file.
func NewKey() ([]byte, error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, fmt.Errorf("make the key for secrets: %w", err)
	}
	return []byte(id.String() + "\n"), nil
}

// ParseKeyring reads keys, one a line, as age-keygen writes them.
func ParseKeyring(text []byte) (*Keyring, error) {
	list, err := age.ParseIdentities(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("read the keys for secrets: %w", err)
	}
	k := &Keyring{}
	for _, id := range list {
		if x, ok := id.(*age.X25519Identity); ok {
			k.identities = append(k.identities, x)
		}
	}
	if len(k.identities) == 0 {
		return nil, errors.New("read the keys for secrets: there is none")
	}
	return k, nil
}

// LoadKeyring reads the keys in a file, and makes one when there is none.
func LoadKeyring(path string) (*Keyring, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if text, err = NewKey(); err != nil {
			return nil, err
		}
		err = atomicfile.Write(path, text, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("load the keys for secrets: %w", err)
	}
	k, err := ParseKeyring(text)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("%s: %w", path, err), "put the file back from a backup of the hub: nobody else can read the secrets in its repository")
	}
	return k, nil
}

// With returns a ring that also opens what older does.
func (k *Keyring) With(older *Keyring) *Keyring {
	return &Keyring{slices.Concat(k.identities, older.identities), k.team}
}

// Recipient is what people encrypt to: age1...
func (k *Keyring) Recipient() string { return k.identities[0].Recipient().String() }

// ErrNotForHub is returned for what was encrypted to others alone.
var ErrNotForHub = errors.New("it is not encrypted to this hub")

// Open decrypts the values of an object. Errors: ErrNotForHub, *ValueError.
func (k *Keyring) Open(object map[string]any) ([]Value, error) {
	wrapped, err := readWrappedKey(object[Field])
	if err != nil {
		return nil, err
	}
	all, files := leaves(object), newAttachedFiles(k, object)
	var key []byte
	if files.encoded == nil || slices.ContainsFunc(all, func(l leaf) bool { return !strings.HasPrefix(l.text, referencePrefix) }) {
		if key, err = k.unwrap(wrapped); err != nil {
			return nil, err
		}
	}
	var values []Value
	for _, l := range all {
		v := Value{Path: l.path}
		if id, part, ok := parseReference(l.text); !ok {
			v.Value, err = decrypt(key, l)
		} else if v.Value, err = files.open(id, part); err != nil {
			err = fmt.Errorf("comes from a file that cannot be decrypted: %w", err)
		}
		if err != nil {
			return nil, valueError(l.path, err)
		}
		values = append(values, v)
	}
	return values, nil
}

// valueError keeps the remedy of err.
func valueError(path []string, err error) error {
	if try := remedy.Of(err); try != "" {
		return remedy.Wrap(&ValueError{path, err.Error()}, "%s", try)
	}
	return &ValueError{path, err.Error()}
}
