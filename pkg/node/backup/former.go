package backup

import (
	"errors"
	"io/fs"
	"path/filepath"

	"filippo.io/age"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

// FormerKeys returns the site keys that rekeys have replaced, the newest first.
func FormerKeys(dataDir string) (former []*age.X25519Identity, err error) {
	keys, err := snapshot.LoadKeys(filepath.Join(dataDir, snapshot.KeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, key := range keys[min(1, len(keys)):] {
		former = append(former, key.Identity)
	}
	return former, err
}
