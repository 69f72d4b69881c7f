package snapshot

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// NextKeyFile returns the content of KeyFile after a rekey: a new key, followed by the old file. The first key signs and
// encrypts, and the others open what was saved before.
func NextKeyFile(dataDir string) ([]byte, error) {
	old, err := os.ReadFile(filepath.Join(dataDir, KeyFile))
	if err != nil {
		return nil, fmt.Errorf("read the key for snapshots: %w", err)
	}
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, fmt.Errorf("make the key for snapshots: %w", err)
	}
	const layout = "# The site's current key.\n# public key: %s\n%s\n\n# Replaced by a rekey, and kept for older snapshots and backups:\n%s"
	return fmt.Appendf(nil, layout, id.Recipient(), id, old), nil
}

// succeeds reports whether a key file equals an older one, or was made from it by NextKeyFile.
func succeeds(file, older []byte) bool { return len(older) > 0 && bytes.HasSuffix(file, older) }

// PublishKey is ShareKey, but also stores a key from NextKeyFile in the datastore, for servers that join later.
func PublishKey(ctx context.Context, client *clientv3.Client, dataDir string) error {
	if _, err := ShareKey(ctx, client, dataDir); err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(dataDir, KeyFile))
	if err == nil {
		_, err = client.Put(ctx, keyInDatastore, string(text))
	}
	if err != nil {
		return fmt.Errorf("share the key for snapshots: %w", err)
	}
	return nil
}

// LoadKeys reads a site's current key, followed by those that rekeys have replaced, the newest first.
func LoadKeys(path string) (keys []Key, err error) {
	ids, err := LoadIdentities(path)
	for _, id := range ids {
		if id, ok := id.(*age.X25519Identity); ok {
			keys = append(keys, newKey(id))
		}
	}
	return keys, err
}
