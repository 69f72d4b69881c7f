// Package git serves repositories to stock git over HTTPS, without a git binary, and pulls others.
//
// A push is all or nothing: its pack goes to a quarantine on disk, is bounded and checked object by object, then the hook sees the tree that it
// would bring and decides; only then do the objects enter the repository, and all refs move in one atomic write. Whatever is refused, cut in
// the middle or interrupted by a power cut leaves nothing but a folder in quarantine, which goes at the next start. What the hook writes appears
// in the terminal of whoever pushes, while they wait.
//
// On disk a repository is a bare one that git itself can read: objects/pack, packed-refs, HEAD. Protocol version 0 over smart HTTP, with
// report-status, side-band-64k, push-options, atomic, and for fetches multi_ack_detailed and every kind of shallow fetch.
package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"

	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Errors that callers decide on.
var (
	ErrUnauthenticated = errors.New("who are you?")
	ErrForbidden       = errors.New("not allowed")
	ErrNoRepository    = errors.New("no such repository")
	ErrNoRef           = errors.New("no such ref")
	// Planned is what a hook returns when it was only asked what would happen.
	//lint:ignore ST1012 it is no failure
	Planned = errors.New("planned only, nothing was changed")
)

// Limits bound what a push may cost. Zero means the default.
type Limits struct {
	PackBytes   int64 // of a pack as it is sent; default 128 MiB
	ObjectBytes int64 // of one object; default 8 MiB
	TotalBytes  int64 // of all objects, unpacked; default 1 GiB
	Objects     int   // of a pack; default 200,000
	Depth       int   // folders inside of folders; default 64
	Refs        int   // of a repository; default 100,000. A push changes at most 10,000
	Time        time.Duration
	Handshake   time.Duration // of an SSH connection for a pull; default 30 s
}

func (l Limits) withDefaults() Limits {
	or := func(n *int, value int) {
		if *n == 0 {
			*n = value
		}
	}
	or64 := func(n *int64, value int64) {
		if *n == 0 {
			*n = value
		}
	}
	or64(&l.PackBytes, 128<<20)
	or64(&l.ObjectBytes, 8<<20)
	or64(&l.TotalBytes, 1<<30)
	or(&l.Objects, 200_000)
	or(&l.Depth, 64)
	or(&l.Refs, maxRefs)
	if l.Time == 0 {
		l.Time = 10 * time.Minute
	}
	return l
}

// Update is one ref that a push changes. Hashes are hexadecimal; empty means that the ref is made, or deleted.
type Update struct{ Ref, Old, New string }

// Push is what somebody wants to change.
type Push struct {
	Repo    string
	User    string
	Options []string // from git push -o
	Updates []Update

	pulled  bool          // from a remote, whose history is not ours to judge
	shallow plumbing.Hash // a commit that was pulled without its parents; zero if there is none
	follows bool          // shallow descends from the branch's old commit, by the history that was refused

	objects storer.EncodedObjectStorer // of the repository and the push; set for PreReceive
	stored  storer.EncodedObjectStorer // of the repository alone; set for PreReceive
}

// Has tells whether an option was given.
func (p Push) Has(option string) bool { return slices.Contains(p.Options, option) }

// Option returns the value of an option name=value.
func (p Push) Option(name string) string {
	for _, o := range p.Options {
		if v, ok := strings.CutPrefix(o, name+"="); ok {
			return v
		}
	}
	return ""
}

// Hooks decide about pushes. Either may be nil. Pushes to one repository come one after the other.
type Hooks struct {
	// PreReceive refuses a push by an error, whose first line stands on git's ref line; its remedies and what is written to out are shown as
	// "remote:" lines. tree gives the files of a commit, those of the push included.
	PreReceive func(ctx context.Context, push Push, tree func(hash string) (fs.FS, error), out io.Writer) error
	// PostReceive is called when the refs have moved and will stay. Its error is shown and logged, but nothing is undone.
	PostReceive func(ctx context.Context, push Push, out io.Writer) error
}

// Config is what a server needs.
type Config struct {
	Dir string // holds one folder NAME.git for each repository
	// Authorize names the user behind a request. Errors: ErrUnauthenticated, ErrForbidden.
	Authorize func(r *http.Request, repo string, write bool) (user string, err error)
	Hooks     Hooks
	// Released, when set, names a branch of a repository, such as refs/heads/prod, that cannot be rewritten either.
	// DefaultBranch never can.
	Released func(ctx context.Context, repo string) (ref string, err error)
	// Keep, when set, keeps what a push has brought for other servers, before the refs move: the packs are in folder, old is what
	// its packed-refs were when the push was checked, refs what they will be.
	Keep   func(ctx context.Context, repo, folder string, old, refs []byte) error
	Limits Limits
	Log    *slog.Logger
	// Unpack, when set, checks and indexes the packs of pushes and pulls in a worker process.
	Unpack unpack.Runner
}

// Server serves all repositories of a folder.
type Server struct {
	cfg Config

	mu     sync.Mutex
	locks  map[string]*sync.RWMutex // by repository: pushes and repacking exclude one another, and readers while packs move
	caches map[string]*repoCache

	unpacking sync.Mutex // one pack at a time, so that memory does not grow with the number of people who push
}

// DefaultBranch is where HEAD points, and what becomes releases unless a Source says otherwise.
const DefaultBranch = "refs/heads/main"

var repoName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)

// New returns a server. What interrupted pushes have left behind is removed.
func New(cfg Config) (*Server, error) {
	cfg.Limits = cfg.Limits.withDefaults()
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg, locks: map[string]*sync.RWMutex{}, caches: map[string]*repoCache{}}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open repositories: %w", err)
	}
	names, err := s.Repositories()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := s.clean(name); err != nil {
			return nil, fmt.Errorf("clean repository %s: %w", name, err)
		}
	}
	return s, nil
}

// clean removes what a process that was killed has left behind.
func (s *Server) clean(name string) error {
	if err := os.RemoveAll(filepath.Join(s.dir(name), quarantineFolder)); err != nil {
		return err
	}
	indexes, err := filepath.Glob(filepath.Join(s.dir(name), "objects", "pack", "*.idx"))
	if err != nil {
		return err
	}
	for _, idx := range indexes {
		if _, err := os.Stat(strings.TrimSuffix(idx, ".idx") + ".pack"); errors.Is(err, fs.ErrNotExist) {
			if err := os.Remove(idx); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Server) dir(name string) string { return filepath.Join(s.cfg.Dir, name+".git") }

func (s *Server) lock(name string) *sync.RWMutex {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.locks[name] == nil {
		s.locks[name] = &sync.RWMutex{}
	}
	return s.locks[name]
}

// Repositories lists them by name.
func (s *Server) Repositories() ([]string, error) {
	entries, err := os.ReadDir(s.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("list repositories: %w", err)
	}
	var names []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".git"); ok && e.IsDir() && repoName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// Create makes an empty repository; one that is there stays as it is.
func (s *Server) Create(name string) error {
	if !repoName.MatchString(name) {
		return remedy.Wrap(fmt.Errorf("create repository: %q cannot be a name", name), "use lower case letters, digits and dashes")
	}
	lock := s.lock(name)
	lock.Lock()
	defer lock.Unlock()
	dir := s.dir(name)
	for _, folder := range []string{"objects/pack", "objects/info", "refs/heads", "refs/tags"} {
		if err := os.MkdirAll(filepath.Join(dir, folder), 0o700); err != nil {
			return fmt.Errorf("create repository %s: %w", name, err)
		}
	}
	for file, text := range map[string]string{"config": "[core]\n\trepositoryformatversion = 0\n\tbare = true\n", "HEAD": "ref: " + DefaultBranch + "\n"} {
		if _, err := os.Stat(filepath.Join(dir, file)); err == nil {
			continue // HEAD comes last: a repository without one is not there yet
		}
		if err := atomicfile.Write(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			return fmt.Errorf("create repository %s: %w", name, err)
		}
	}
	return nil
}

// open returns a repository for reading. Errors: ErrNoRepository.
func (s *Server) open(name string) (*repository, error) {
	if !repoName.MatchString(name) {
		return nil, ErrNoRepository
	}
	if _, err := os.Stat(filepath.Join(s.dir(name), "HEAD")); err != nil {
		return nil, fmt.Errorf("%s: %w", name, ErrNoRepository)
	}
	return openRepository(s.cache(name))
}

// Head returns the hash that a ref such as refs/heads/main has. Errors: ErrNoRepository, ErrNoRef.
func (s *Server) Head(name, ref string) (string, error) {
	r, err := s.open(name)
	if err != nil {
		return "", err
	}
	hash, ok := r.refs[ref]
	if !ok {
		return "", fmt.Errorf("%s of %s: %w", ref, name, ErrNoRef)
	}
	return hash.String(), nil
}

// Commit is what a commit says about itself.
type Commit struct {
	Hash, Author, Email, Message string
	When                         time.Time
	Parents                      []string
}

// Log returns a commit.
func (s *Server) Log(name, hash string) (Commit, error) {
	r, err := s.open(name)
	if err != nil {
		return Commit{}, err
	}
	c, err := object.GetCommit(r.objects, plumbing.NewHash(hash))
	if err != nil {
		return Commit{}, fmt.Errorf("read commit %s of %s: %w", hash, name, err)
	}
	out := Commit{Hash: hash, Author: c.Author.Name, Email: c.Author.Email, Message: c.Message, When: c.Author.When}
	for _, p := range c.ParentHashes {
		out.Parents = append(out.Parents, p.String())
	}
	return out, nil
}

// Tree returns the files of a commit.
func (s *Server) Tree(name, hash string) (fs.FS, error) {
	r, err := s.open(name)
	if err != nil {
		return nil, err
	}
	return openTree(r.objects, plumbing.NewHash(hash), s.cfg.Limits)
}
