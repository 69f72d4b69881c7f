package backup

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
)

const (
	ageBegins = "age-encryption.org/"
	// mostBytes and mostFiles bound what a damaged or malicious file can make us write.
	mostBytes    = 1 << 40
	mostFiles    = 20_000_000
	mostManifest = 256 << 20
)

// ErrDamaged is returned for a backup that is not whole.
var ErrDamaged = errors.New("the backup is damaged")

// Restore lays a backup down as the data folder dir, which must not exist or be empty, and returns what the backup says about itself.
func Restore(ctx context.Context, r io.Reader, dir string, ids []age.Identity) (Manifest, error) {
	return RestoreWith(ctx, r, dir, ids, func(Manifest, string) error { return nil })
}

// RestoreWith is Restore, and lets add put more into the checked directory before that is moved into place.
func RestoreWith(ctx context.Context, r io.Reader, dir string, ids []age.Identity, add func(m Manifest, work string) error) (Manifest, error) {
	if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
		return Manifest{}, remedy.Wrap(fmt.Errorf("%s is not empty", dir), "move it away or choose another folder with --data-dir; nothing was changed")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return Manifest{}, err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return Manifest{}, fmt.Errorf("make the folder for the hub: %w", err)
	}
	work, err := os.MkdirTemp(filepath.Dir(dir), ".restore-")
	if err != nil {
		return Manifest{}, fmt.Errorf("make a folder to restore to: %w", err)
	}
	defer os.RemoveAll(work)
	m, err := restore(ctx, r, work, ids)
	if err == nil {
		err = add(m, work)
	}
	if err != nil {
		return m, err
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return m, err
	}
	if err := os.Rename(work, dir); err != nil {
		return m, fmt.Errorf("move the restored hub into place: %w", err)
	}
	return m, atomicfile.SyncDir(filepath.Dir(dir))
}

func restore(ctx context.Context, r io.Reader, work string, ids []age.Identity) (m Manifest, err error) {
	plain, err := opened(r, ids)
	if err != nil {
		return m, err
	}
	z, err := zstd.NewReader(plain, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20))
	if err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	defer z.Close()
	sums, err := unpack(ctx, tar.NewReader(z), work)
	if err != nil {
		return m, err
	}
	// The archive ends before the stream does, which has its checksum last: without it a wrong bit in a file's name, mode or time may pass.
	if _, err := io.Copy(io.Discard, io.LimitReader(z, mostManifest)); err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	data, err := os.ReadFile(filepath.Join(work, manifestName))
	if err != nil {
		return m, fmt.Errorf("%w: it does not say what it is", ErrDamaged)
	}
	if err := json.Unmarshal(data, &m); err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if m.Version != formatVersion {
		return m, remedy.Wrap(fmt.Errorf("the backup has form %d, this atoll knows %d", m.Version, formatVersion), "use the version of atoll that made it, %s, or a newer one", m.Program)
	}
	if err := check(work, sums); err != nil {
		return m, err
	}
	objects := filepath.Join(work, objectsName)
	if _, err := os.Stat(objects); err == nil {
		if _, err := datastore.Restore(ctx, filepath.Join(work, "datastore"), objects, "hub", ""); err != nil {
			return m, fmt.Errorf("restore the objects: %w", err)
		}
	}
	rows := filepath.Join(work, sitesName)
	if _, err := os.Stat(rows); err == nil {
		if err := sites.Restored(ctx, rows); err != nil {
			return m, fmt.Errorf("restore the sites: %w", err)
		}
	}
	for _, name := range []string{manifestName, sumsName, objectsName} {
		if err := os.Remove(filepath.Join(work, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return m, err
		}
	}
	return m, nil
}

// opened decrypts what is encrypted.
func opened(r io.Reader, ids []age.Identity) (io.Reader, error) {
	b := bufio.NewReader(r)
	start, err := b.Peek(len(ageBegins))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if string(start) != ageBegins {
		return b, nil
	}
	if len(ids) == 0 {
		return nil, remedy.Wrap(errors.New("the backup is encrypted"), "name the file with the key: --identity")
	}
	plain, err := age.Decrypt(b, ids...)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("open the backup: %w", err), "name the key for which it was encrypted: --identity")
	}
	return plain, nil
}

// unpack writes all files and returns their sums.
func unpack(ctx context.Context, t *tar.Reader, work string) (map[string]sum, error) {
	sums := map[string]sum{}
	total := int64(0)
	for {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return sums, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if err := cleanName(h.Name); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		total += h.Size
		if _, twice := sums[h.Name]; twice || h.Typeflag != tar.TypeReg || h.Size < 0 || total > mostBytes || len(sums) >= mostFiles {
			return nil, fmt.Errorf("%w: %s does not belong here", ErrDamaged, h.Name)
		}
		one, err := extract(t, h, filepath.Join(work, filepath.FromSlash(h.Name)))
		if err != nil {
			return nil, err
		}
		sums[h.Name] = one
	}
}

func extract(r io.Reader, h *tar.Header, path string) (s sum, err error) {
	err = os.MkdirAll(filepath.Dir(path), 0o700)
	var f *os.File
	if err == nil {
		f, err = os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, h.FileInfo().Mode().Perm()&0o644|0o600)
	}
	// The folder was empty: what cannot be made beside the others has a name that it did not have when it was saved.
	for _, impossible := range []error{syscall.EEXIST, syscall.ENOTDIR, syscall.EISDIR, syscall.ENAMETOOLONG, syscall.EINVAL} {
		if errors.Is(err, impossible) {
			return s, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}
	if err != nil {
		return s, fmt.Errorf("restore %s: %w", h.Name, err)
	}
	hash := sha256.New()
	n, err := io.Copy(io.MultiWriter(f, hash), r)
	if err != nil {
		err = fmt.Errorf("%w: %s: %w", ErrDamaged, h.Name, err)
	}
	// Blobs are many and can be fetched nowhere else: all of it is on the disk before anybody takes it for a hub.
	err = errors.Join(err, f.Sync(), f.Close())
	return sum{n, hex.EncodeToString(hash.Sum(nil))}, err
}

// check compares what was unpacked with the list at the end of the backup.
func check(work string, got map[string]sum) error {
	info, err := os.Stat(filepath.Join(work, sumsName))
	if err != nil || info.Size() > mostManifest {
		return remedy.Wrap(fmt.Errorf("%w: it was cut off", ErrDamaged), "use another copy of it")
	}
	data, err := os.ReadFile(filepath.Join(work, sumsName))
	if err != nil {
		return err
	}
	var want map[string]sum
	if err := json.Unmarshal(data, &want); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	delete(got, sumsName)
	if maps.Equal(want, got) {
		return nil
	}
	var wrong []string
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if got[name] != want[name] {
			wrong = append(wrong, name)
		}
	}
	return remedy.Wrap(fmt.Errorf("%w: %s", ErrDamaged, strings.Join(wrong[:min(3, len(wrong))], ", ")), "use another copy of it")
}
