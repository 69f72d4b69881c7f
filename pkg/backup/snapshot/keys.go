package snapshot

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// KeyFile is where a site keeps its own key, below the data folder. All servers of a site have the same.
const KeyFile = "server/cred/snapshot.key"

// Key is a site's own: it signs snapshots and, where the owner has named no other, opens them.
type Key struct {
	Identity *age.X25519Identity
	Sign     ed25519.PrivateKey
}

// Signer names the key's signatures.
func (k Key) Signer() Signer { return signerOf(k.Sign.Public().(ed25519.PublicKey)) }

// EnsureKey loads the site's key, or makes it where there is none.
func EnsureKey(dataDir string) (Key, error) {
	path := filepath.Join(dataDir, KeyFile)
	k, err := LoadKey(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return k, err
	}
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return Key{}, fmt.Errorf("make the key for snapshots: %w", err)
	}
	text := fmt.Sprintf("# Opens and signs the snapshots of this site. Keep a copy where fire and thieves do not come.\n# public key: %s\n%s\n", id.Recipient(), id)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return Key{}, fmt.Errorf("make the key for snapshots: %w", err)
	}
	if err := atomicfile.Write(path, []byte(text), 0o600); err != nil {
		return Key{}, err
	}
	return newKey(id), nil
}

// LoadKey reads a site's key.
func LoadKey(path string) (Key, error) {
	ids, err := LoadIdentities(path)
	if err != nil {
		return Key{}, err
	}
	id, ok := ids[0].(*age.X25519Identity)
	if !ok {
		return Key{}, fmt.Errorf("%s is not the key of a site", path)
	}
	return newKey(id), nil
}

// newKey derives the signing key, so that a site has one secret to keep, and not two.
func newKey(id *age.X25519Identity) Key {
	seed := sha256.Sum256([]byte("atoll snapshot signer 1\n" + id.String()))
	return Key{Identity: id, Sign: ed25519.NewKeyFromSeed(seed[:])}
}

// LoadIdentities reads a file with keys that open snapshots, as the program age-keygen makes it.
func LoadIdentities(path string) ([]age.Identity, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the key for snapshots: %w", err)
	}
	defer f.Close()
	ids, err := age.ParseIdentities(io.LimitReader(f, 64<<10))
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the key for snapshots in %s: %w", path, err), "name a file with a line AGE-SECRET-KEY-1..., as age-keygen and `atoll snapshot key` print it")
	}
	return ids, nil
}

// ParseRecipients reads public keys, "age1...".
func ParseRecipients(texts []string) ([]age.Recipient, error) {
	var out []age.Recipient
	for _, text := range texts {
		list, err := age.ParseRecipients(strings.NewReader(text))
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("the key %q: %w", text, err), "give a public key, age1..., as age-keygen prints it; never the secret one")
		}
		out = append(out, list...)
	}
	return out, nil
}

// keyInDatastore is where servers of a site find the key that one of them has made.
const keyInDatastore = "/atoll/snapshot-key"

// restoreKey replaces a damaged key file with the datastore's copy. Without one it returns cause.
func restoreKey(ctx context.Context, client *clientv3.Client, path string, cause error) (Key, error) {
	text, err := os.ReadFile(path)
	if _, damage := age.ParseIdentities(bytes.NewReader(text)); err != nil || damage == nil {
		return Key{}, cause
	}
	shared, err := client.Get(ctx, keyInDatastore)
	if err != nil || len(shared.Kvs) == 0 {
		return Key{}, errors.Join(cause, err)
	}
	if err := atomicfile.Write(path, shared.Kvs[0].Value, 0o600); err != nil {
		return Key{}, err
	}
	return LoadKey(path)
}

// ShareKey makes the site's key the same on all its servers: the first one in the datastore counts.
func ShareKey(ctx context.Context, client *clientv3.Client, dataDir string) (Key, error) {
	path := filepath.Join(dataDir, KeyFile)
	mine, err := EnsureKey(dataDir)
	if err != nil {
		return restoreKey(ctx, client, path, err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return Key{}, fmt.Errorf("share the key for snapshots: %w", err)
	}
	done, err := client.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(keyInDatastore), "=", 0)).
		Then(clientv3.OpPut(keyInDatastore, string(text))).Else(clientv3.OpGet(keyInDatastore)).Commit()
	if err != nil {
		return Key{}, fmt.Errorf("share the key for snapshots: %w", err)
	}
	if done.Succeeded {
		return mine, nil
	}
	kept := done.Responses[0].GetResponseRange().Kvs[0].Value
	if succeeds(text, kept) { // during a rekey, the old key must not encrypt a snapshot of the new CAs
		return mine, nil
	}
	if _, err := age.ParseIdentities(bytes.NewReader(kept)); err != nil {
		return Key{}, remedy.Wrap(fmt.Errorf("the key for snapshots in the datastore: %w", err), "remove it with `etcdctl del %s`; the next server that starts puts its own there", keyInDatastore)
	}
	if err := atomicfile.Write(path, kept, 0o600); err != nil {
		return Key{}, err
	}
	return LoadKey(path)
}
