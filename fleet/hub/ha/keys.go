package ha

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/hub/hubkeys"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// keysName is the database file with the replicas' keys. It is encrypted, so reading the database reveals no key.
const keysName = "keys"

// Keys are the private keys and CAs that all replicas must share.
type Keys struct {
	Sites   *sites.Store
	Secret  string // encrypts the keys in the database
	DataDir string
	Files   []string // in DataDir
	Dirs    []string // in DataDir; every file below them is shared
}

func (k Keys) paths() ([]string, error) {
	files := slices.Clone(k.Files)
	for _, root := range k.Dirs {
		err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.Type().IsRegular() {
				files = append(files, path)
			}
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return files, nil
}

// Read returns the shared files by their paths in the data directory, or nil before the first replica has shared any.
func (k Keys) Read(ctx context.Context) (map[string][]byte, error) {
	sealed, err := k.Sites.File(ctx, keysName)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	id, err := age.NewScryptIdentity(k.Secret)
	if err != nil {
		return nil, err
	}
	r, err := age.Decrypt(bytes.NewReader(sealed), id)
	if err != nil {
		return nil, remedy.Wrap(errors.New("the keys of the hubs on this database cannot be opened"), "start all of them with the same --secret-file")
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("read the keys of the hubs: %w", err)
	}
	var files map[string][]byte
	if err := json.Unmarshal(plain, &files); err != nil {
		return nil, errors.New("read the keys of the hubs: they are damaged")
	}
	return files, nil
}

// Fetch writes the shared keys into the data directory. The very first replica finds none.
func (k Keys) Fetch(ctx context.Context) error {
	files, err := k.Read(ctx)
	if err != nil || files == nil {
		return err
	}
	changed, err := hubkeys.Reconcile(k.DataDir, files, k.install)
	if err != nil || !changed {
		return err
	}
	return k.put(ctx, files)
}

func (k Keys) install(files map[string][]byte) error {
	for name, data := range files {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("read the keys of the hubs: %q is no name of a file", name)
		}
		path := filepath.Join(k.DataDir, name)
		local, err := os.ReadFile(path)
		if err == nil && bytes.Equal(local, data) {
			continue
		}
		if err == nil {
			return remedy.Wrap(fmt.Errorf("%s is not that of the hubs on this database", path), "start this hub with an empty data folder; what is in this one is of another hub")
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := atomicfile.Write(path, data, 0o600); err != nil {
			return fmt.Errorf("take over the keys of the hubs: %w", err)
		}
	}
	return nil
}

// Share stores this replica's keys unless the database already has some.
func (k Keys) Share(ctx context.Context) error {
	if _, err := k.Sites.File(ctx, keysName); err == nil || !errors.Is(err, sites.ErrNotFound) {
		return err
	}
	paths, err := k.paths()
	if err != nil {
		return err
	}
	files := map[string][]byte{}
	for _, path := range paths {
		name, err := filepath.Rel(k.DataDir, path)
		if err != nil {
			return err
		}
		if files[name], err = os.ReadFile(path); err != nil {
			return fmt.Errorf("share the keys of this hub: %w", err)
		}
	}
	return k.put(ctx, files)
}

// Change edits the shared files. A replica takes them over when it starts.
func (k Keys) Change(ctx context.Context, change func(files map[string][]byte) error) error {
	return k.Sites.WithLock(ctx, sites.LockStart, func(ctx context.Context) error {
		files, err := k.Read(ctx)
		if err == nil && files == nil {
			err = errors.New("the database has no keys of the hubs")
		}
		if err == nil {
			err = change(files)
		}
		if err != nil {
			return err
		}
		return k.put(ctx, files)
	})
}

func (k Keys) put(ctx context.Context, files map[string][]byte) error {
	plain, err := json.Marshal(files)
	if err != nil {
		return err
	}
	to, err := age.NewScryptRecipient(k.Secret)
	if err != nil {
		return err
	}
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, to)
	if err != nil {
		return err
	}
	if _, err := w.Write(plain); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return k.Sites.PutFile(ctx, keysName, sealed.Bytes())
}
