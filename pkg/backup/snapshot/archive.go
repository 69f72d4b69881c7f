package snapshot

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	manifestName  = "manifest.json"
	datastoreName = "datastore.snapshot"

	mostFiles     = 1000
	mostFile      = 1 << 20  // bytes of each but the datastore's
	mostDatastore = 16 << 30 // bytes
	mostManifest  = 1 << 20
	zstdMemory    = 64 << 20
)

// File is a small file that belongs to a site, with its path below the data folder.
type File struct {
	Path string
	Mode fs.FileMode
	Data []byte
}

type manifest struct {
	Header Header  `json:"header"`
	Files  []entry `json:"files"`
}

type entry struct {
	Path   string      `json:"path"`
	Mode   fs.FileMode `json:"mode"`
	Size   int64       `json:"size"`
	SHA256 string      `json:"sha256"`
}

// sealWith is what a snapshot is encrypted for and signed with.
type sealWith struct {
	recipients []age.Recipient
	signer     ed25519.PrivateKey
}

// write makes a snapshot of the files and of what saved holds. It fills in what the header says about sizes.
func write(ctx context.Context, w io.Writer, h Header, files []File, saved *os.File, with sealWith) error {
	m := manifest{}
	sum := sha256.New()
	size, err := io.Copy(sum, &interruptible{ctx, saved})
	if err == nil {
		_, err = saved.Seek(0, io.SeekStart)
	}
	if err != nil {
		return fmt.Errorf("read what was saved: %w", err)
	}
	for _, f := range files {
		s := sha256.Sum256(f.Data)
		m.Files = append(m.Files, entry{f.Path, f.Mode.Perm(), int64(len(f.Data)), hex.EncodeToString(s[:])})
		h.Bytes += int64(len(f.Data))
	}
	m.Files = append(m.Files, entry{datastoreName, 0o600, size, hex.EncodeToString(sum.Sum(nil))})
	h.Bytes, h.Files = h.Bytes+size, len(m.Files)
	m.Header = h
	if err := m.check(); err != nil {
		return err
	}
	out, err := newSealer(w, h)
	if err != nil {
		return err
	}
	encrypted, err := age.Encrypt(out, with.recipients...)
	if err != nil {
		return fmt.Errorf("encrypt: %w", err)
	}
	// Two cores at most, and little memory: shop boxes are small and have other things to do.
	packed, err := zstd.NewWriter(encrypted, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return err
	}
	if err := m.writeTo(ctx, packed, files, saved); err != nil {
		_ = packed.Close()
		return err
	}
	if err := errors.Join(packed.Close(), encrypted.Close()); err != nil {
		return err
	}
	return out.seal(with.signer)
}

func (m manifest) writeTo(ctx context.Context, w io.Writer, files []File, saved io.Reader) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	t := tar.NewWriter(w)
	add := func(name string, size int64, r io.Reader) error {
		if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size, Format: tar.FormatPAX}); err != nil {
			return err
		}
		_, err := io.Copy(t, &interruptible{ctx, r})
		return err
	}
	if err := add(manifestName, int64(len(text)), bytes.NewReader(text)); err != nil {
		return err
	}
	for _, f := range files {
		if err := add(f.Path, int64(len(f.Data)), bytes.NewReader(f.Data)); err != nil {
			return err
		}
	}
	if err := add(datastoreName, m.Files[len(m.Files)-1].Size, saved); err != nil {
		return err
	}
	return t.Close()
}

var pathForm = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*){0,7}$`)

// check holds a manifest to what atoll writes: no path leads out of the folder, nothing is larger than it can be.
func (m manifest) check() error {
	if len(m.Files) == 0 || len(m.Files) > mostFiles || m.Files[len(m.Files)-1].Path != datastoreName {
		return fmt.Errorf("%w: its list of %d files", ErrDamaged, len(m.Files))
	}
	seen := map[string]bool{manifestName: true}
	var total int64
	for i, f := range m.Files {
		most := int64(mostFile)
		if i == len(m.Files)-1 {
			most = mostDatastore
		}
		if len(f.Path) > 200 || !pathForm.MatchString(f.Path) || seen[f.Path] || f.Size < 0 || f.Size > most || f.Mode&^0o777 != 0 || len(f.SHA256) != 2*sha256.Size {
			return fmt.Errorf("%w: file %q of %d bytes", ErrDamaged, f.Path, f.Size)
		}
		for dir := path.Dir(f.Path); dir != "."; dir = path.Dir(dir) {
			if seen[dir] {
				return fmt.Errorf("%w: %q is a file and a directory", ErrDamaged, dir)
			}
		}
		seen[f.Path] = true
		total += f.Size
	}
	if m.Header.Bytes != total || m.Header.Files != len(m.Files) {
		return fmt.Errorf("%w: the sizes in its header", ErrDamaged)
	}
	return nil
}

// Open decrypts a snapshot, checks all of it, and lays its files down in dir, a folder that does not exist yet. The datastore's
// content is in the file that it returns. On any error dir is gone again. Errors: ErrDamaged, ErrNewer, ErrKey, ErrSigner.
func Open(ctx context.Context, from io.ReadSeeker, ids []age.Identity, signers []Signer, dir string) (h Header, signer Signer, datastore string, err error) {
	// First all of it without a key: nothing of a snapshot that was tampered with is decrypted, decompressed or parsed.
	h, signer, err = Check(&interruptible{ctx, from})
	if err != nil {
		return h, "", "", damagedRemedy(err)
	}
	if err := signer.among(signers); err != nil {
		return h, signer, "", err
	}
	if _, err := from.Seek(0, io.SeekStart); err != nil {
		return h, signer, "", err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return h, signer, "", fmt.Errorf("open snapshot %s: %w", h.Name, err)
	}
	defer func() {
		if err != nil {
			_ = os.RemoveAll(dir)
		}
	}()
	o, err := newOpener(&interruptible{ctx, from})
	if err != nil {
		return h, signer, "", damagedRemedy(err)
	}
	if err := unpack(o, ids, dir); err != nil {
		return h, signer, "", damagedRemedy(err)
	}
	if signerOf(o.Signer) != signer {
		return h, signer, "", fmt.Errorf("%w: it changed while it was read", ErrDamaged)
	}
	return o.Header, signer, filepath.Join(dir, datastoreName), nil
}

func damagedRemedy(err error) error {
	if errors.Is(err, ErrDamaged) && remedy.Of(err) == "" {
		return remedy.Wrap(err, "use another copy: every server of the site has its own, `atoll snapshot list` shows them")
	}
	return err
}

func unpack(o *opener, ids []age.Identity, dir string) error {
	decrypted, err := age.Decrypt(o, ids...)
	var none *age.NoIdentityMatchError
	if errors.As(err, &none) {
		return remedy.Wrap(ErrKey, "give the file with the owner's secret key: --key FILE")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	unpacked, err := zstd.NewReader(decrypted, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(zstdMemory), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		return err
	}
	defer unpacked.Close()
	if err := readArchive(unpacked, o.Header, dir); err != nil {
		return err
	}
	// Everything behind the archive is read too, so that age and the outer file see their ends.
	if n, err := io.Copy(io.Discard, io.LimitReader(unpacked, 1<<20)); err != nil || n == 1<<20 {
		return fmt.Errorf("%w: after the archive: %w", ErrDamaged, err)
	}
	for _, r := range []io.Reader{decrypted, o} {
		if n, err := io.Copy(io.Discard, r); err != nil || n > 0 {
			return fmt.Errorf("%w: something follows the archive: %w", ErrDamaged, err)
		}
	}
	return nil
}

func readArchive(r io.Reader, h Header, dir string) error {
	t := tar.NewReader(r)
	text, err := nextFile(t, manifestName, -1, mostManifest)
	if err != nil {
		return err
	}
	var m manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return fmt.Errorf("%w: manifest: %w", ErrDamaged, err)
	}
	if m.Header != h {
		return fmt.Errorf("%w: the header is that of another", ErrDamaged)
	}
	if err := m.check(); err != nil {
		return err
	}
	folders := map[string]bool{dir: true}
	for _, f := range m.Files {
		target := filepath.Join(dir, filepath.FromSlash(f.Path))
		for parent := filepath.Dir(target); !folders[parent]; parent = filepath.Dir(parent) {
			if err := os.MkdirAll(parent, 0o700); err != nil {
				return err
			}
			folders[parent] = true
		}
		if err := extract(t, f, target); err != nil {
			return err
		}
	}
	if _, err := t.Next(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: more files than it lists", ErrDamaged)
	}
	for folder := range folders {
		if err := atomicfile.SyncDir(folder); err != nil {
			return err
		}
	}
	return nil
}

func nextHeader(t *tar.Reader, name string, size int64) (*tar.Header, error) {
	h, err := t.Next()
	if err != nil {
		return nil, fmt.Errorf("%w: archive: %w", ErrDamaged, err)
	}
	if h.Name != name || h.Typeflag != tar.TypeReg || (size >= 0 && h.Size != size) {
		return nil, fmt.Errorf("%w: %q where %q should be", ErrDamaged, clip(h.Name), name)
	}
	return h, nil
}

func nextFile(t *tar.Reader, name string, size, most int64) ([]byte, error) {
	h, err := nextHeader(t, name, size)
	if err != nil {
		return nil, err
	}
	if h.Size > most {
		return nil, fmt.Errorf("%w: %s of %d bytes", ErrDamaged, name, h.Size)
	}
	data, err := io.ReadAll(io.LimitReader(t, h.Size))
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, name, err)
	}
	return data, nil
}

func extract(t *tar.Reader, f entry, target string) (err error) {
	if _, err := nextHeader(t, f.Path, f.Size); err != nil {
		return err
	}
	out, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, f.Mode&0o700|0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(out, sum), t)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, f.Path, err)
	}
	if n != f.Size || hex.EncodeToString(sum.Sum(nil)) != f.SHA256 {
		return fmt.Errorf("%w: %s is not what the manifest says", ErrDamaged, f.Path)
	}
	return errors.Join(out.Chmod(f.Mode), out.Sync())
}

func clip(s string) string {
	if len(s) > 100 {
		s = s[:100] + "..."
	}
	return strings.ToValidUTF8(s, "?")
}

// interruptible ends reading when ctx ends.
type interruptible struct {
	ctx context.Context
	r   io.Reader
}

func (i *interruptible) Read(b []byte) (int, error) {
	if err := i.ctx.Err(); err != nil {
		return 0, err
	}
	return i.r.Read(b)
}
