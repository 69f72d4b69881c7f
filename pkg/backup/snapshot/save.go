package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/remedy"
)

// Datastore gives its content.
type Datastore interface {
	// Save writes a consistent copy, and returns a revision that the copy has reached.
	Save(ctx context.Context, w io.Writer) (revision int64, err error)
}

// Maker makes the snapshots of one server.
type Maker struct {
	DataDir    string
	Site, Node string
	Program    string                 // version of atoll
	Files      func() ([]File, error) // nil: SiteFiles of DataDir
	Datastore  Datastore              // of this server
	Recipients []age.Recipient        // the owner's; none: the site's own key
	Folder     Folder                 // where they are kept on this server
	Now        func() time.Time       // nil: time.Now
	Progress   func(step string)      // nil: nobody asks
	FailPoint  func(label string)     // nil outside tests
	// Check tells whether a datastore can be restored from what Datastore has saved; it may not change it. What cannot be restored is no snapshot: it
	// would push out those that can.
	Check func(ctx context.Context, saved string) error
}

// mostTries bounds how often the files are read again because they changed while the datastore was saved.
const mostTries = 3

// Save makes a snapshot in the folder and returns what it says about itself.
func (m Maker) Save(ctx context.Context, series string) (Header, error) {
	if err := CheckSeries(series); err != nil {
		return Header{}, err
	}
	h, err := m.save(ctx, series)
	if err != nil {
		return Header{}, fmt.Errorf("save snapshot: %w", err)
	}
	return h, nil
}

func (m Maker) save(ctx context.Context, series string) (Header, error) {
	key, err := EnsureKey(m.DataDir)
	if err != nil {
		return Header{}, err
	}
	with := sealWith{recipients: m.Recipients, signer: key.Sign}
	if len(with.recipients) == 0 {
		with.recipients = []age.Recipient{key.Identity.Recipient()}
	}
	if err := os.MkdirAll(m.Folder.Dir, 0o700); err != nil {
		return Header{}, fmt.Errorf("make the directory for snapshots: %w", err)
	}
	spool, err := os.CreateTemp(m.Folder.Dir, partial+"datastore-*")
	if err != nil {
		return Header{}, err
	}
	defer os.Remove(spool.Name())
	defer spool.Close()
	files, revision, err := m.content(ctx, spool)
	if err != nil {
		return Header{}, err
	}
	m.step("checking the copy")
	if err := m.Check(ctx, spool.Name()); err != nil {
		return Header{}, fmt.Errorf("the datastore could not be restored from its copy: %w", err)
	}
	m.at("save:content")
	now := time.Now
	if m.Now != nil {
		now = m.Now
	}
	at := now().UTC().Truncate(time.Second)
	h := Header{Name: NewName(series, at), Site: m.Site, Node: m.Node, Created: at, Revision: revision, Program: m.Program}
	target, err := m.Folder.path(h.Name)
	if err != nil {
		return Header{}, err
	}
	m.step("compressing and encrypting")
	err = m.Folder.create(target, func(w io.Writer) error {
		defer m.at("save:written")
		return write(ctx, w, h, files, spool, with)
	})
	if err != nil {
		return Header{}, err
	}
	m.at("save:renamed")
	written, err := os.Open(target)
	if err != nil {
		return Header{}, err
	}
	defer written.Close()
	m.step("reading it back")
	h, _, err = Check(&interruptible{ctx, written})
	return h, err
}

func (m Maker) at(label string) {
	if m.FailPoint != nil {
		m.FailPoint(label)
	}
}

func (m Maker) step(text string) {
	if m.Progress != nil {
		m.Progress(text)
	}
}

// content takes the datastore's content with the files of the same moment: files that are the same before and after.
func (m Maker) content(ctx context.Context, spool *os.File) (files []File, revision int64, err error) {
	read := m.Files
	if read == nil {
		read = func() ([]File, error) { return SiteFiles(m.DataDir) }
	}
	for range mostTries {
		if files, err = read(); err != nil {
			return nil, 0, fmt.Errorf("read the site's keys: %w", err)
		}
		m.step("copying the datastore")
		if _, err = spool.Seek(0, io.SeekStart); err == nil {
			err = spool.Truncate(0)
		}
		if err == nil {
			revision, err = m.Datastore.Save(ctx, spool)
		}
		if err == nil {
			_, err = spool.Seek(0, io.SeekStart)
		}
		if err != nil {
			return nil, 0, fmt.Errorf("copy the datastore: %w", err)
		}
		again, err := read()
		if err != nil {
			return nil, 0, fmt.Errorf("read the site's keys: %w", err)
		}
		if slices.EqualFunc(files, again, func(a, b File) bool { return a.Path == b.Path && a.Mode == b.Mode && bytes.Equal(a.Data, b.Data) }) {
			return files, revision, nil
		}
	}
	return nil, 0, errors.New("the site's keys change all the time")
}

// SiteFiles reads what belongs to a site besides the datastore: authorities, keys, tokens, and manifests that people have put down.
// What belongs to one box (its certificates, its identity) is made anew on the next one. A folder without the keys of a site is refused.
func SiteFiles(dataDir string) ([]File, error) {
	var out []File
	for _, pattern := range []string{
		"server/token", "server/agent-token", "server/former-tokens", "server/site-token",
		"server/tls/*-ca.crt", "server/tls/*-ca.key", "server/tls/service-account.key",
		"server/cred/encryption-config.json", KeyFile,
	} {
		names, err := filepath.Glob(filepath.Join(dataDir, pattern))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if out, err = addFile(out, dataDir, name); err != nil {
				return nil, err
			}
		}
	}
	for _, must := range []string{"server/tls/server-ca.key", "server/cred/encryption-config.json"} {
		if !slices.ContainsFunc(out, func(f File) bool { return f.Path == must }) {
			return nil, remedy.Wrap(fmt.Errorf("%s has no %s, without which a site cannot be restored", dataDir, must), "name the data directory of the server that runs: --data-dir DIR")
		}
	}
	manifests := filepath.Join(dataDir, "server", "manifests")
	err := filepath.WalkDir(manifests, func(name string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || !d.Type().IsRegular() || !slices.Contains([]string{".yaml", ".yml", ".json", ".skip"}, filepath.Ext(name)) {
			return err
		}
		rel, err := filepath.Rel(dataDir, name)
		if err != nil || !pathForm.MatchString(rel) || len(out) >= mostFiles/2 {
			return err // with a name that no snapshot can hold: the objects made from it are in the datastore
		}
		if info, err := d.Info(); err != nil || info.Size() > mostFile {
			return err
		}
		out, err = addFile(out, dataDir, name)
		return err
	})
	return out, err
}

func addFile(files []File, dataDir, name string) ([]File, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if info.Size() > mostFile {
		return nil, fmt.Errorf("%s has %d bytes, which no key has", name, info.Size())
	}
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	rel, err := filepath.Rel(dataDir, name)
	return append(files, File{Path: filepath.ToSlash(rel), Mode: info.Mode().Perm(), Data: data}), err
}

// FromEtcd saves through etcd's API, as `etcdctl snapshot save` does.
func FromEtcd(client *clientv3.Client) Datastore { return etcd{client} }

type etcd struct{ client *clientv3.Client }

func (e etcd) Save(ctx context.Context, w io.Writer) (int64, error) {
	// The copy is made after this read, from what this member has applied. A lone survivor without a majority can be saved, too.
	got, err := e.client.Get(ctx, "/", clientv3.WithSerializable(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	r, err := e.client.Snapshot(ctx)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	t := &tail{w: w, sum: sha256.New()}
	if _, err := io.Copy(t, r); err != nil {
		return 0, err
	}
	return got.Header.Revision, t.check()
}

// tail passes everything on, and compares the SHA-256 that etcd puts at the end of a snapshot: a stream that ends early does not
// always end with an error.
type tail struct {
	w    io.Writer
	sum  hash.Hash
	last []byte // the newest bytes, at most as many as a sum has; they are not summed yet
	n    int64
}

func (t *tail) Write(b []byte) (int, error) {
	t.n += int64(len(b))
	t.last = append(t.last, b...)
	if more := len(t.last) - sha256.Size; more > 0 {
		t.sum.Write(t.last[:more])
		t.last = slices.Delete(t.last, 0, more)
	}
	return t.w.Write(b)
}

func (t *tail) check() error {
	if t.n <= sha256.Size || !bytes.Equal(t.sum.Sum(nil), t.last) {
		return fmt.Errorf("the copy of %d bytes is not whole", t.n)
	}
	return nil
}

// CheckIn reads a snapshot of a store and says whether it is whole.
func CheckIn(ctx context.Context, s Store, name string) (Header, Signer, error) {
	r, err := s.Get(ctx, name)
	if err != nil {
		return Header{}, "", err
	}
	defer r.Close()
	h, signer, err := Check(&interruptible{ctx, r})
	if err == nil && h.Name != name {
		err = fmt.Errorf("%w: it is %q", ErrDamaged, h.Name)
	}
	if err != nil {
		return h, signer, fmt.Errorf("check snapshot %s: %w", strings.TrimSuffix(name, Extension), damagedRemedy(err))
	}
	return h, signer, nil
}
