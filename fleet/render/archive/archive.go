// Package archive fetches archives that a fleet repository names by address and checksum.
//
// Only HTTPS, only with a checksum, and only so much: downloads and unpacked sizes are bounded, links are refused, and none of the other ways of
// go-getter (git, files of the machine, headers that lead elsewhere) are there. An archive is unpacked once into a folder that is named after its
// checksum; a fetch that is cut leaves nothing under that name. This package removes nothing: the address may be dead when another hub needs it.
package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	getter "github.com/hashicorp/go-getter/v2"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Limits bound an archive. Zero means the default.
type Limits struct {
	Download int64         // bytes; default 64 MiB
	Unpacked int64         // bytes; default 256 MiB
	Files    int           // default 20,000
	Time     time.Duration // default 2 minutes
}

func (l Limits) withDefaults() Limits {
	if l.Download == 0 {
		l.Download = 64 << 20
	}
	if l.Unpacked == 0 {
		l.Unpacked = 256 << 20
	}
	if l.Files == 0 {
		l.Files = 20_000
	}
	if l.Time == 0 {
		l.Time = 2 * time.Minute
	}
	return l
}

// Fetcher fetches archives into a folder. Its method may be called at the same time.
type Fetcher struct {
	dir    string
	client *http.Client
	limits Limits
	behind Behind
	runner unpack.Runner
	mu     sync.Mutex // one fetch after the other: they are rare, and the line is shared

	failedMu sync.Mutex
	failed   map[string]failure // by address and checksum
}

// Behind keeps archives, as they were fetched, where other hubs find them. Names are checksums in hex.
type Behind interface {
	// Get returns nothing for one that is not there.
	Get(ctx context.Context, name string) ([]byte, error)
	Put(ctx context.Context, name string, data []byte) error
}

// SetBehind sets what is asked before the address is. It is called before anything else.
func (f *Fetcher) SetBehind(b Behind) { f.behind = b }

// failure is an archive that could not be fetched.
type failure struct {
	err   error
	count int // consecutive failures
	until time.Time
}

const (
	firstPause = 15 * time.Second
	mostPause  = 10 * time.Minute
)

// New returns a fetcher that keeps archives in dir. client may be nil; its redirects are followed only to other HTTPS addresses.
func New(dir string, client *http.Client, limits Limits) *Fetcher {
	c := http.Client{}
	if client != nil {
		c = *client
	}
	c.CheckRedirect = func(r *http.Request, via []*http.Request) error {
		if r.URL.Scheme != "https" || len(via) > 5 {
			return fmt.Errorf("redirected to %s", r.URL.Redacted())
		}
		return nil
	}
	return &Fetcher{dir: dir, client: &c, limits: limits.withDefaults(), failed: map[string]failure{}}
}

// kinds are the endings of archives that are unpacked.
func kinds() []string {
	return []string{"tar.gz", "tgz", "tar.zst", "tzst", "tar.xz", "txz", "zip"}
}

var checksumForm = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// Fetch returns the files of the archive at an address, whose bytes have that checksum (sha256:HEX).
func (f *Fetcher) Fetch(ctx context.Context, address, checksum string) (fs.FS, error) {
	return f.fetchOnce(ctx, address, checksum, f.limits.Download)
}

func (f *Fetcher) fetchOnce(ctx context.Context, address, checksum string, maxBytes int64) (fs.FS, error) {
	source, err := source(address, checksum)
	if err != nil {
		return nil, err
	}
	final := filepath.Join(f.dir, strings.TrimPrefix(checksum, "sha256:"))
	if _, err := os.Stat(final); err == nil { // also while another one is being fetched
		_ = os.Chtimes(final, time.Time{}, time.Now()) // the hub collects by last use; a read-only cache works without
		return os.DirFS(final), nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, err := os.Stat(final); err == nil {
		return os.DirFS(final), nil
	}
	if err := f.fetch(ctx, source, final, maxBytes); err != nil {
		if name := team.From(ctx); name != "" && remedy.Of(err) == "" {
			err = remedy.Wrap(err, "check the address; a private host needs a host Secret at the hub whose key teams names %s", name)
		}
		return nil, fmt.Errorf("fetch %s: %w", address, err)
	}
	return os.DirFS(final), nil
}

// FetchAtTimes is Fetch for those who ask again and again while others wait for them: an archive that could not be fetched is not tried at each
// call, but after pauses that grow. In between the answer is the last error.
func (f *Fetcher) FetchAtTimes(ctx context.Context, address, checksum string) (fs.FS, error) {
	return f.FetchWithin(ctx, address, checksum, 0)
}

// FetchWithin is FetchAtTimes with maxBytes in place of Limits.Download, unless maxBytes is zero.
func (f *Fetcher) FetchWithin(ctx context.Context, address, checksum string, maxBytes int64) (fs.FS, error) {
	key := fmt.Sprintf("%s %s %d %s", address, checksum, maxBytes, team.From(ctx)) // teams have different credentials
	f.failedMu.Lock()
	last := f.failed[key]
	f.failedMu.Unlock()
	if time.Now().Before(last.until) {
		return nil, last.err
	}
	files, err := f.fetchOnce(ctx, address, checksum, cmp.Or(min(maxBytes, f.limits.Unpacked), f.limits.Download))
	f.failedMu.Lock()
	defer f.failedMu.Unlock()
	if err == nil {
		delete(f.failed, key)
		return files, nil
	}
	pause := retry.Delay(firstPause, mostPause, last.count)
	f.failed[key] = failure{err, last.count + 1, time.Now().Add(pause)}
	return nil, err
}

// source is the address as go-getter takes it, with nothing in it that go-getter would read a meaning into.
func source(address, checksum string) (string, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Contains(u.Path, "//") || strings.Contains(address, "::") {
		return "", remedy.Wrap(fmt.Errorf("%q is no address of an archive", address), "use https://host/path/name.tgz, without a login")
	}
	if !checksumForm.MatchString(checksum) {
		return "", remedy.Wrap(fmt.Errorf("%q is no checksum", checksum), "write sha256: and 64 hexadecimal digits, as sha256sum prints them")
	}
	i := slices.IndexFunc(kinds(), func(kind string) bool { return strings.HasSuffix(strings.ToLower(u.Path), "."+kind) })
	if i < 0 {
		return "", remedy.Wrap(fmt.Errorf("%s is no archive that can be unpacked", path.Base(u.Path)), "use one that ends in %s", strings.Join(kinds(), ", "))
	}
	query := u.Query()
	for _, reserved := range []string{"archive", "filename", "checksum"} {
		query.Del(reserved)
	}
	query.Set("archive", kinds()[i])
	query.Set("checksum", checksum)
	u.RawQuery = query.Encode()
	return u.String(), nil
}

func (f *Fetcher) fetch(ctx context.Context, source, final string, maxBytes int64) error {
	ctx, cancel := context.WithTimeout(ctx, f.limits.Time)
	defer cancel()
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	temporary, err := os.MkdirTemp(f.dir, ".fetch-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary)
	all := map[string]getter.Decompressor{}
	var unpackErr error
	allowed := map[string]getter.Decompressor{}
	var fetched []byte
	for _, kind := range kinds() {
		all[kind] = decompressor{ctx, f, kind, &unpackErr}
		allowed[kind] = all[kind]
		if f.behind != nil {
			allowed[kind] = reading{all[kind], &fetched}
		}
	}
	unpacked := filepath.Join(temporary, "files")
	there, err := f.recall(ctx, source, final, filepath.Join(temporary, "packed"), unpacked, all)
	if err != nil {
		return err
	}
	if !there {
		limit, limited := &downloadLimit{next: f.client.Transport, maxBytes: maxBytes}, *f.client
		limited.Transport = limit
		web := &getter.HttpGetter{Client: &limited, DoNotCheckHeadFirst: true, XTerraformGetDisabled: true, ReadTimeout: f.limits.Time}
		client := getter.Client{Getters: []getter.Getter{web}, Decompressors: allowed, DisableSymlinks: true}
		if _, err := client.Get(ctx, &getter.Request{Src: source, Dst: unpacked, GetMode: getter.ModeAny, Umask: 0o077}); err != nil {
			if limit.exceeded {
				return limit.err()
			}
			return cmp.Or(unpackErr, explain(err))
		}
	}
	if err := check(unpacked, f.limits); err != nil {
		return err
	}
	if f.behind != nil && !there {
		if err := f.behind.Put(ctx, filepath.Base(final), fetched); err != nil {
			return err
		}
	}
	return os.Rename(unpacked, final)
}

// recall unpacks an archive that another hub has fetched, if one has.
func (f *Fetcher) recall(ctx context.Context, source, final, packed, unpacked string, how map[string]getter.Decompressor) (there bool, err error) {
	if f.behind == nil {
		return false, nil
	}
	data, err := f.behind.Get(ctx, filepath.Base(final))
	if err != nil || data == nil {
		return false, err
	}
	if sum := sha256.Sum256(data); hex.EncodeToString(sum[:]) != filepath.Base(final) {
		return false, nil // damaged: the address may have it
	}
	if err := os.WriteFile(packed, data, 0o600); err != nil {
		return false, err
	}
	u, err := url.Parse(source)
	if err != nil {
		return false, err
	}
	return true, how[u.Query().Get("archive")].Decompress(unpacked, packed, true, 0o077)
}

// reading is a decompressor that also notes what it unpacks. Its checksum is right by then.
type reading struct {
	getter.Decompressor
	data *[]byte
}

// Decompress implements getter.Decompressor.
func (r reading) Decompress(to, from string, folder bool, umask os.FileMode) (err error) {
	if *r.data, err = os.ReadFile(from); err != nil {
		return err
	}
	return r.Decompressor.Decompress(to, from, folder, umask)
}

// explain adds what to do to the errors that people can cure.
func explain(err error) error {
	var sum *getter.ChecksumError
	if errors.As(err, &sum) {
		return remedy.Wrap(fmt.Errorf("its checksum is sha256:%x", sum.Actual), "if the file was changed with reason, write this checksum; if not, ask who changed it")
	}
	text := strings.ReplaceAll(err.Error(), "\n", " ")
	return errors.New(strings.Join(strings.Fields(text), " ")) // go-getter's lists of tries have lines of their own
}

// check looks at what was unpacked: files and folders, not too much.
func check(dir string, limits Limits) error {
	var total int64
	count := 0
	return filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !e.IsDir() && !e.Type().IsRegular() {
			return fmt.Errorf("%s in it is neither file nor folder", e.Name())
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if !e.IsDir() {
			total += info.Size()
			count++
		}
		if total > limits.Unpacked || count > limits.Files {
			return fmt.Errorf("it holds more than %d files or %d MiB", limits.Files, limits.Unpacked>>20)
		}
		return nil
	})
}
