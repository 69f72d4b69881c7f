package content

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Names of the two key files: the one that signs, and the one that will.
const (
	currentKeyFile = "signing.key"
	nextKeyFile    = "signing-next.key"
)

// Keys are the hub's ed25519 keys that sign what sites obey. There are always two: sites pin both at enrolment, so that Rotate can move to
// the next one at any time without a site being told first. The next key may be kept away from the hub: only its public half is then lost to
// new sites.
type Keys struct {
	dir string

	mu            sync.Mutex
	current, next ed25519.PrivateKey
}

// LoadKeys reads the keys in dir, and makes those that are absent.
func LoadKeys(dir string) (*Keys, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("load signing keys: %w", err)
	}
	k := &Keys{dir: dir}
	var err error
	if k.current, err = loadKey(filepath.Join(dir, currentKeyFile)); err != nil {
		return nil, err
	}
	if k.next, err = loadKey(filepath.Join(dir, nextKeyFile)); err != nil {
		return nil, err
	}
	if k.current.Equal(k.next) { // a power cut in the middle of Rotate
		if k.next, err = makeKey(filepath.Join(dir, nextKeyFile)); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// Current is the key that signs now.
func (k *Keys) Current() ed25519.PrivateKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current
}

// Public returns what sites pin: the key in use and the next.
func (k *Keys) Public() []wire.PublicKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	return []wire.PublicKey{
		wire.NamePublicKey(k.current.Public().(ed25519.PublicKey)),
		wire.NamePublicKey(k.next.Public().(ed25519.PublicKey)),
	}
}

// Rotate signs with the next key from now on and makes another next one.
func (k *Keys) Rotate() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := writeKey(filepath.Join(k.dir, currentKeyFile), k.next); err != nil {
		return err
	}
	k.current = k.next
	next, err := makeKey(filepath.Join(k.dir, nextKeyFile))
	if err != nil {
		return err
	}
	k.next = next
	return nil
}

func loadKey(path string) (ed25519.PrivateKey, error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return makeKey(path)
	}
	if err != nil {
		return nil, fmt.Errorf("load signing key: %w", err)
	}
	block, _ := pem.Decode(raw)
	if block == nil {
		return nil, damagedKey(path, errors.New("no PEM block"))
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, damagedKey(path, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, damagedKey(path, fmt.Errorf("a %T is no ed25519 key", parsed))
	}
	return key, nil
}

func damagedKey(path string, err error) error {
	return remedy.Wrap(fmt.Errorf("load signing key %s: %w", path, err), "put the file back from a backup of the hub: sites trust no other key")
}

func makeKey(path string) (ed25519.PrivateKey, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, fmt.Errorf("make signing key: %w", err)
	}
	return key, writeKey(path, key)
}

func writeKey(path string, key ed25519.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("write signing key: %w", err)
	}
	if err := atomicfile.Write(path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		return fmt.Errorf("write signing key: %w", err)
	}
	return nil
}
