// Package fetch fetches the charts, Git commits and files that a fleet repository names by reference.
//
// A Session resolves references against fleet.lock. A Fetcher gets the pinned content from its directory, from the
// store that hub replicas share, or from the origin, in that order, and verifies whatever it did not store itself.
// Content is stored under its digest and not removed here, because the origin may be gone when it is needed. A fetch
// that is interrupted leaves nothing under that name.
//
// Whoever may push chooses the addresses, so every request goes through one policy (see Host): HTTPS with a verified
// certificate to any host, plain HTTP and SSH only to configured hosts, and credentials only to their own host. Errors
// never quote a response or the digest of unexpected content, which would let a push read from internal servers.
package fetch

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Limits of what is fetched.
const (
	maxChartBytes = 20 << 20  // a packaged chart
	maxFileBytes  = 4 << 20   // a single file; repo.MaxFileBytes
	maxIndexBytes = 256 << 20 // an index.yaml
	maxPackBytes  = 256 << 20 // a Git pack as it is sent
	maxTreeBytes  = 512 << 20 // the files of a commit
	maxTreeFiles  = 100_000
	fetchTimeout  = 5 * time.Minute
)

// MountDir is the directory under which fetched content appears to Helm and kustomize, and in findings.
const MountDir = ".atoll-remote"

// Shared is storage that all replicas of a hub see.
type Shared interface {
	// Get returns nil for a name that is not stored.
	Get(ctx context.Context, name string) ([]byte, error)
	Put(ctx context.Context, name string, data []byte) error
}

// Config says where a Fetcher keeps content and how it reaches hosts.
type Config struct {
	// Dir holds fetched content in remote/, and unfinished downloads in .fetch-*.
	Dir string
	// Shared is asked before the origin, and is given what the origin sent. It may be nil.
	Shared Shared
	// Hosts returns the settings of all configured hosts. It is called for each request, so that a changed credential
	// takes effect at once. It may be nil.
	Hosts func(ctx context.Context) ([]Host, error)
	// HostsHint tells people where hosts are configured, as the end of a sentence: "in ~/.config/atoll/hosts.yaml".
	HostsHint string
	// RegistryLogin is asked for a registry that Hosts has no password for. It may be nil.
	RegistryLogin auth.CredentialFunc
	// HubCharts is set in a hub.
	HubCharts HubCharts
	// Unpack runs the jobs that unpack downloads. It is set in a hub.
	Unpack unpack.Runner
	// SSHAgent lets SSH use the user's agent and known_hosts file for a host that has no key in Hosts.
	SSHAgent bool
	// Personal means that Hosts are the user's own, so they serve any team's files.
	Personal bool
	// Offline forbids all requests.
	Offline bool
}

// Fetcher fetches and keeps pinned content. Its methods may be called concurrently.
type Fetcher struct {
	cfg Config
	// turn is held during a download. Downloads are rare and can take much memory, so they run one at a time.
	turn    chan struct{}
	backoff *backoff // nil: every call tries the origin

	downloaded *atomic.Int64 // bytes; nil unless the Fetcher is anonymous

	hubLogin HubLogin // set by WithHubLogin

	proxied func(context.Context, wanted) ([]byte, error) // set by Proxy
}

// New returns a Fetcher. It opens nothing.
func New(cfg Config) *Fetcher { return &Fetcher{cfg: cfg, turn: make(chan struct{}, 1)} }

// WithBackoff returns a view of f for reconcilers, which ask again and again while others wait for them. After a
// failure the view repeats the error, for a pause that grows, instead of trying the origin.
func (f *Fetcher) WithBackoff() *Fetcher {
	return &Fetcher{cfg: f.cfg, turn: f.turn, backoff: &backoff{failed: map[string]failure{}}}
}

// item is one piece of pinned content.
type item struct {
	name     string                 // in the store
	verify   func(data []byte) bool // reports whether data is the pinned content
	intact   func(data []byte) bool // the same for a local copy, which was verified when it was stored
	download func(ctx context.Context) ([]byte, error)
}

func digestOf(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

func blobName(digest string) string { return "blob-" + strings.TrimPrefix(digest, "sha256:") }

// StoredNames returns the names under which a Fetcher keeps what a lock pins.
func StoredNames(lock lockfile.Lock) (names []string) {
	for _, pin := range lock.Charts {
		names = append(names, blobName(pin.Digest))
		if strings.HasPrefix(pin.URL, ociScheme) {
			names = append(names, hubChartName(pin))
		}
	}
	for _, pin := range lock.Files {
		names = append(names, blobName(pin.Digest))
	}
	for _, pin := range lock.Git {
		names = append(names, snapshotName(pin))
	}
	return names
}

// blob returns the bytes that have a digest.
func (f *Fetcher) blob(ctx context.Context, digest string, download func(context.Context) ([]byte, error)) ([]byte, error) {
	matches := func(data []byte) bool { return digestOf(data) == digest }
	return f.get(ctx, item{blobName(digest), matches, matches, download})
}

func (f *Fetcher) get(ctx context.Context, it item) ([]byte, error) {
	if data, ok := f.local(it); ok {
		return data, nil
	}
	attempt := f.teamOf(ctx) + "/" + it.name // one team's wrong address or missing login says nothing about another's
	if err := f.backoff.pending(attempt); err != nil {
		return nil, err
	}
	data, err := f.fetch(ctx, it)
	if ctx.Err() == nil { // a caller that gave up says nothing about the origin
		f.backoff.record(attempt, err)
	}
	return data, err
}

func (f *Fetcher) local(it item) ([]byte, bool) {
	if f.cfg.Dir == "" {
		return nil, false
	}
	path := filepath.Join(f.cfg.Dir, "remote", it.name)
	_ = os.Chtimes(path, time.Time{}, time.Now()) // the hub collects by last use; a read-only cache works without
	data, err := os.ReadFile(path)
	return data, err == nil && it.intact(data)
}

func (f *Fetcher) fetch(ctx context.Context, it item) ([]byte, error) {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if data, ok := f.local(it); ok {
		return data, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if f.cfg.Shared != nil {
		data, err := f.cfg.Shared.Get(ctx, it.name)
		if err != nil {
			return nil, fmt.Errorf("read the hubs' shared copy: %w", err)
		}
		if data != nil && it.verify(data) {
			return data, f.write(it.name, data)
		}
	}
	data, err := it.download(ctx)
	if err != nil {
		return nil, f.withTeamHint(ctx, err)
	}
	if !it.verify(data) {
		return nil, remedy.Wrap(errors.New("the content does not match the digest in fleet.lock"),
			"find out why the publisher changed it; to accept the change, run `atoll fleet lock --update` and commit fleet.lock")
	}
	return data, f.keep(ctx, it.name, data)
}

// keep stores verified content. The shared copy comes first: once the local one exists, nothing would retry it.
func (f *Fetcher) keep(ctx context.Context, name string, data []byte) error {
	if err := f.count(data); err != nil {
		return err
	}
	if f.cfg.Shared != nil {
		if err := f.cfg.Shared.Put(ctx, name, data); err != nil {
			return fmt.Errorf("store a copy for the other hubs: %w", err)
		}
	}
	return f.write(name, data)
}

// write stores a file through a scratch directory, which a hub backup skips.
func (f *Fetcher) write(name string, data []byte) error {
	return f.withScratch(func(scratch string) error {
		file, err := os.OpenFile(filepath.Join(scratch, name), os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		_, err = file.Write(data)
		if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
			return err
		}
		return os.Rename(file.Name(), filepath.Join(f.cfg.Dir, "remote", name))
	})
}

// NoCache returns the error for an empty Config.Dir.
func NoCache() error {
	return remedy.Wrap(errors.New("there is no cache directory"), "set %s", envCacheDir)
}

func (f *Fetcher) withScratch(use func(dir string) error) error {
	if f.cfg.Dir == "" {
		return NoCache()
	}
	if err := os.MkdirAll(filepath.Join(f.cfg.Dir, "remote"), 0o700); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp(f.cfg.Dir, ".fetch-")
	if err != nil {
		return err
	}
	err = use(scratch)
	if removeErr := os.RemoveAll(scratch); err == nil && !errors.Is(removeErr, fs.ErrNotExist) {
		return removeErr
	}
	return err
}

const (
	firstPause = 15 * time.Second
	maxPause   = 10 * time.Minute
)

type failure struct {
	err   error
	count int
	until time.Time
}

// backoff remembers failed fetches. A nil backoff remembers nothing.
type backoff struct {
	mu     sync.Mutex
	failed map[string]failure
}

func (b *backoff) pending(name string) error {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if last := b.failed[name]; time.Now().Before(last.until) {
		return last.err
	}
	return nil
}

func (b *backoff) record(name string, err error) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		delete(b.failed, name)
		return
	}
	count := b.failed[name].count
	b.failed[name] = failure{err, count + 1, time.Now().Add(retry.Delay(firstPause, maxPause, count))}
}
