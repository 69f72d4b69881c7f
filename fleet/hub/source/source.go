// Package source supplies the commits that become releases.
//
// A source is a Git repository that the hub hosts, a remote repository that the hub pulls into a hosted one, or an
// archive whose checksum is its only commit. A pulled commit passes the same checks as a pushed one.
package source

import (
	"context"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/source/pull"
	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/unpack"
)

// The values of a source's spec.type.
const (
	typeHosted  = "Hosted"
	typeGit     = "Git"
	typeArchive = "Archive"
)

// Releaser turns commits of the default source and of the teams' into releases.
type Releaser interface {
	// Check validates a commit and writes its plan to out. With keep, the commit is about to be accepted.
	Check(ctx context.Context, source, commit string, tree fs.FS, keep bool, out io.Writer) error
	// RecordPush stores the user whose push is about to move the branch from head to commit.
	RecordPush(ctx context.Context, source, head, commit, user string) error
	// Publish releases a commit that has been accepted.
	Publish(ctx context.Context, source, commit string, out io.Writer) error
	// Wake asks for the source's head to be compared with the newest release.
	Wake()
}

// Config is what Sources needs.
type Config struct {
	GitDir, ArchiveDir string
	Objects            *objects.Client
	Gate               *auth.Gate
	Audit              auth.Recorder
	// With several replicas, StoreRepository and SharedArchives copy content to the database. Both are nil otherwise.
	StoreRepository func(ctx context.Context, repo, dir string, oldRefs, newRefs []byte) error
	SharedArchives  archive.Behind
	// Charts reads the hub's own registry. It may be nil.
	Charts fetch.HubCharts
	// Unpack runs the jobs that unpack packs, archives and charts.
	Unpack unpack.Runner
	// Parent is the URL of the hub that supplies the default source, if this hub is a region.
	Parent string
	Log    *slog.Logger
}

// Sources holds the repositories and archives of all sources.
type Sources struct {
	cfg      Config
	releaser Releaser
	server   *git.Server
	puller   *pull.Puller
	archives *archive.Fetcher
	remotes  *fetch.Fetcher

	accepted, refused atomic.Int64
}

// Open opens the repositories and creates the default one. Call SetReleaser before anything is pushed or pulled.
func Open(cfg Config) (*Sources, error) {
	s := &Sources{cfg: cfg, remotes: newRemoteFetcher(cfg)}
	server := git.Config{
		Dir: cfg.GitDir, Authorize: s.authorize, Released: s.releasedRef, Unpack: cfg.Unpack, Log: cfg.Log,
		Hooks: git.Hooks{PreReceive: s.preReceive, PostReceive: s.postReceive},
	}
	if cfg.StoreRepository != nil {
		server.Keep = func(ctx context.Context, repo, dir string, oldRefs, newRefs []byte) error {
			err := cfg.StoreRepository(ctx, repo, dir, oldRefs, newRefs)
			if err != nil {
				s.releaser.Wake() // the push may have been stored despite the error, and must then be released
			}
			return err
		}
	}
	var err error
	if s.server, err = git.New(server); err != nil {
		return nil, err
	}
	s.archives = archive.New(cfg.ArchiveDir, s.remotes.Client(), archive.Limits{})
	s.archives.SetRunner(cfg.Unpack)
	if cfg.SharedArchives != nil {
		s.archives.SetBehind(cfg.SharedArchives)
	}
	s.puller = pull.New(pull.Config{Pull: s.pull, Report: s.report, Log: cfg.Log})
	return s, s.EnsureRepository(objects.DefaultSource)
}

// SetReleaser connects the releaser. It is not in Config because the releaser reads its commits from Sources.
func (s *Sources) SetReleaser(r Releaser) { s.releaser = r }

// Archives fetches the archives that apps name.
func (s *Sources) Archives() *archive.Fetcher { return s.archives }

// Remotes fetches the remote charts and bases that apps name.
func (s *Sources) Remotes() *fetch.Fetcher { return s.remotes }

// Pushes counts the pushes to the released branch that this process has accepted and refused.
func (s *Sources) Pushes() (accepted, refused int64) { return s.accepted.Load(), s.refused.Load() }

// EnsureRepository creates an empty repository, unless there is one.
func (s *Sources) EnsureRepository(name string) error {
	existing, err := s.server.Repositories()
	if err != nil || slices.Contains(existing, name) {
		return err
	}
	return s.server.Create(name)
}
