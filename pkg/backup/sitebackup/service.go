// Package sitebackup backs up a site's replicated volumes on a schedule, and fills volumes from backups.
//
// The server that leads the datastore does all the work, because it alone is connected to the hub and so that a
// repository has one writer. It reads frozen views from the volumes' owners, and the other servers pass commands to it.
// What the leader has done is recorded in the datastore, so every server can report it and the next leader continues.
// internal/contract/backup/DESIGN.md has the format and the failure analysis.
package sitebackup

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/s3"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// Volumes is the part of api.Site that backups use.
type Volumes interface {
	List(ctx context.Context) ([]api.Volume, error)
	Fill(ctx context.Context, id string, resume api.Resumer, write func(ctx context.Context, to io.WriterAt) error) error
	Reset(ctx context.Context, id string, source *api.Source) error
}

// View is a frozen view of a volume.
type View interface {
	repository.View
	io.Closer
}

// Claims is what backups need of the Kubernetes API.
type Claims interface {
	// Bound lists the claims that have a volume, as NAMESPACE/CLAIM. others leaves out the expendable ones.
	Bound(ctx context.Context) (replicated, others []string, err error)
	// ClassFor checks the StorageClass for a copy of a claim, or chooses one if wanted is empty.
	ClassFor(ctx context.Context, namespace, claim, wanted string) (string, error)
	Create(ctx context.Context, namespace, name, class string, sizeBytes int64, annotations map[string]string) error
}

// Servers reaches the site's other servers.
type Servers interface {
	Client() *http.Client
	// URL returns the base URL of a server by its node name, or of the leader for "".
	URL(ctx context.Context, node string) (string, error)
}

// Config is what a Service needs.
type Config struct {
	Node, Site string
	CacheDir   string
	// RestoredMark is the file that `atoll snapshot restore` leaves on the server that it has restored.
	RestoredMark string
	// RecoveredMark is the file that `atoll member recover` leaves on the survivor.
	RecoveredMark string

	Settings func() *settings.Backups // nil while backups are off
	Leads    func() bool
	SiteKey  func(context.Context) (*age.X25519Identity, error)
	// FormerKeys returns the site keys that rekeys have replaced, the newest first.
	FormerKeys func() ([]*age.X25519Identity, error)
	// Snapshot saves the site for these keys into a file that has no name any more.
	Snapshot func(context.Context, []age.Recipient) (*os.File, error)
	// Freeze works for the volumes that this node owns. The view lives until it is closed or the context ends.
	Freeze func(ctx context.Context, volume string) (View, error)
	// Reopen lets a volume without a current copy go on with the best copy in reach.
	Reopen func(ctx context.Context, volume string) error

	// Closed says why the site cannot trade, or returns nil.
	Closed func(context.Context) error
	// MixedVersions names a server that runs another version, or returns "".
	MixedVersions func() string

	Volumes Volumes
	Swaps   Swaps
	Claims  Claims
	Servers Servers
	KV      KV

	Bucket      *s3.Config // of --snapshot-s3
	Directories []string   // of --snapshot-copy
	// CheckDirectory fails for a share that is not mounted.
	CheckDirectory func(ctx context.Context, dir string) error
	Log            *slog.Logger
}

// Service implements api.Backups.
type Service struct {
	cfg      Config
	budget   backup.Budget
	requests chan chan roundResult // for a backup now
	views    viewServer

	reading    atomic.Pointer[string]   // the backup that is being verified, which must not expire
	extraRound atomic.Bool              // starts a round, after damage was found or a claim was restored
	filling    atomic.Pointer[progress] // of the volume that is being filled

	recovering   sync.Mutex // held while the record of a recovery changes
	replacing    sync.Mutex // held while the record of replacements changes; taken before recovering
	wakeReplacer chan struct{}

	mu     sync.Mutex
	hub    *api.BackupHub
	attach api.Attacher
	own    *openRepository
}

// New starts nothing.
func New(cfg Config) *Service {
	cfg.Log = cfg.Log.With("component", "backups")
	s := &Service{cfg: cfg, requests: make(chan chan roundResult), wakeReplacer: make(chan struct{}, 1), views: viewServer{freeze: cfg.Freeze}}
	s.budget.BytesPerSecond = s.bytesPerSecond
	return s
}

// UseHub makes the hub available as a destination.
func (s *Service) UseHub(hub api.BackupHub) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hub = &hub
}

// UseAttacher adds an attachment to each backup.
func (s *Service) UseAttacher(attach api.Attacher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attach = attach
}

func (s *Service) offers() (*api.BackupHub, api.Attacher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hub, s.attach
}

// bytesPerSecond is the lower of the backups' own limit and the site's uplink budget.
func (s *Service) bytesPerSecond() (limit int64) {
	if spec := s.cfg.Settings(); spec != nil {
		limit = spec.BytesPerSecond
	}
	if hub, _ := s.offers(); hub != nil {
		if budget := hub.BytesPerSecond(); budget > 0 && (limit == 0 || budget < limit) {
			limit = budget
		}
	}
	return limit
}

// Name implements run.Component.
func (*Service) Name() string { return "backups" }

// pollEvery paces checks that read only memory.
const pollEvery = 2 * time.Second

// Run implements run.Component.
func (s *Service) Run(ctx context.Context, ready func()) error {
	ready()
	for s.awaitLead(ctx, true) {
		term, cancel := context.WithCancel(ctx)
		var work sync.WaitGroup
		work.Go(func() { s.runSchedule(term) })
		work.Go(func() { s.runReadBack(term) })
		work.Go(func() { s.runRestores(term) })
		work.Go(func() { s.runReplacements(term) })
		work.Go(func() { s.runRecovery(term) })
		s.awaitLead(ctx, false)
		cancel()
		work.Wait()
	}
	return nil
}

func (s *Service) awaitLead(ctx context.Context, leads bool) bool {
	for s.cfg.Leads() != leads {
		if !retry.Sleep(ctx, pollEvery) {
			return false
		}
	}
	return ctx.Err() == nil
}

// backoff paces the attempts at work that has failed.
type backoff struct {
	pause    time.Duration
	failed   time.Time
	failures int
}

func (b *backoff) due() bool { return b.pause == 0 || time.Since(b.failed) >= b.pause }

func (b *backoff) note(err error) {
	if err == nil {
		*b = backoff{}
		return
	}
	b.pause, b.failed = retry.Delay(10*time.Second, 30*time.Minute, b.failures), time.Now()
	b.failures++
}
