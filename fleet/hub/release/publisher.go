// Package release turns commits into releases and their rollouts.
//
// The source's branch is the truth: if its head has no release, it gets one, at once after a push or at the next start
// after a crash. The package also renders again for sites that are new or were edited. When a site gets a new release
// is decided by the rollouts.
package release

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/release/desired"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// settleFor is how long site changes are collected before they are acted on.
const settleFor = 300 * time.Millisecond

// Repositories reads the commits of sources.
type Repositories interface {
	// Head returns the commit to release, or "" if there is none.
	Head(src *api.Source) (string, error)
	Tree(ctx context.Context, src *api.Source, commit string) (fs.FS, error)
	Describe(src *api.Source, commit string) (source.Commit, error)
	Ancestors(src *api.Source, released, commit string) ([]string, error)
	// Signer fails if the source requires a signature that the commit lacks.
	Signer(ctx context.Context, src *api.Source, commit string) (string, error)
	// The remaining methods serve teams.
	Compose(ctx context.Context, base string, parts source.Parts, changed string) (string, error)
	EnsureRepository(name string) error
	MarkNotReleased(name string)
}

// Controller carries out the rollouts.
type Controller interface {
	// Reload is called when a release has new rollouts.
	Reload()
	// Ledger returns a snapshot.
	Ledger() *assignment.Ledger
}

// Config is what a Publisher needs.
type Config struct {
	Objects      *objects.Client
	Sites        *sites.Store
	Blobs        *content.Store
	Repositories Repositories
	Catalog      *catalog.Catalog
	Desired      *desired.Writer
	Rollouts     *rolloutstore.Store
	Controller   Controller
	Pins         *pins.Service
	Fetched      source.Fetched
	Regions      Regions
	// Strict renders commits that are being pushed, and Accepted those that have passed that check.
	Strict, Accepted render.Renderer
	// Keys are those with which Strict opens secrets. The teams' keys derive from them.
	Keys *secrets.Keyring
	// CheckBinaries is download.Binaries.Check.
	CheckBinaries func(rendered *render.Result, assigned map[string]map[string]wire.Digest) error
	// Room returns an error if the disk is too full for a release.
	Room  func() error
	Leads func() bool
	Audit auth.Recorder
	Log   *slog.Logger
}

// Publisher makes releases. It implements source.Releaser.
type Publisher struct {
	cfg        Config
	variables  *secrets.VariableOpener // of cfg.Keys
	wakes      chan struct{}
	recounts   chan struct{} // of cohorts
	retention  int           // how many of the newest releases stay in any case; 0 means all
	published  atomic.Int64
	unreleased sync.Map    // by source, see Unreleased
	loaded     atomic.Bool // the catalog's index is current

	changedMu  sync.Mutex
	changed    map[string]bool // sites to render again
	allChanged bool

	checkedMu sync.Mutex
	checked   checkedCommit

	// The lock of cfg.Desired guards these.
	newest       string
	commits      []api.SourceCommit    // of newest, if it is composed
	annotations  map[string]string     // of newest
	byTeam       string                // the team whose push made newest
	rolloutNames string                // of newest, as its pusher is shown them
	appsShown    string                // the release that the App objects describe
	noTeams      bool                  // the API is known to have no Team objects
	failed       map[string]failedHead // by team
}

// NewPublisher returns a publisher.
func NewPublisher(cfg Config) *Publisher {
	return &Publisher{
		cfg: cfg, variables: cfg.Keys.Variables(), wakes: make(chan struct{}, 1), recounts: make(chan struct{}, 1),
		changed: map[string]bool{}, failed: map[string]failedHead{},
	}
}

// SitesChanged asks for sites to be rendered again; no name means all.
func (p *Publisher) SitesChanged(names ...string) {
	p.changedMu.Lock()
	for _, name := range names {
		p.changed[name] = true
	}
	p.allChanged = p.allChanged || len(names) == 0
	p.changedMu.Unlock()
	p.Wake()
	p.RecountCohorts()
}

// Wake asks for the source's head and the changed sites to be reconciled.
func (p *Publisher) Wake() {
	loop.Wake(p.wakes)
}

// takeChanged returns and clears the changed sites; nil means all.
func (p *Publisher) takeChanged() map[string]bool {
	p.changedMu.Lock()
	defer p.changedMu.Unlock()
	changed, all := p.changed, p.allChanged
	p.changed, p.allChanged = map[string]bool{}, false
	if all {
		return nil
	}
	return changed
}

// Newest returns the newest release. It waits for one that is being made, so the release has its rollouts.
func (p *Publisher) Newest() string {
	defer p.cfg.Desired.Lock().Unlock()
	return p.newest
}

// Unreleased names the commit of a source that waits for disk space, or returns "".
func (p *Publisher) Unreleased(source string) string {
	why, _ := p.unreleased.Load(source)
	text, _ := why.(string)
	return text
}

// Published returns how many releases this process has made.
func (p *Publisher) Published() int64 { return p.published.Load() }

// Run reconciles at the start and after every change of sites, until ctx ends. Only the leader runs it.
func (p *Publisher) Run(ctx context.Context, ready func()) error {
	if err := p.load(ctx); err != nil {
		return err
	}
	p.loaded.Store(true)
	defer p.loaded.Store(false)
	var retries sync.WaitGroup
	defer retries.Wait()
	retries.Go(func() { p.retryImages(ctx) })
	ready()
	p.SitesChanged() // anything may have changed while this replica did not lead
	backoff := retry.Backoff{First: time.Second, Max: time.Minute}
	for loop.Wait(ctx, p.wakes) {
		if !retry.Sleep(ctx, settleFor) {
			return nil
		}
		err := p.reconcile(ctx)
		if err == nil || ctx.Err() != nil {
			backoff.Reset()
			continue
		}
		p.cfg.Log.Warn("sites are not told the newest release yet", "err", err)
		time.AfterFunc(backoff.Next(), func() { p.SitesChanged() })
	}
	return nil
}

// load reads the releases and forgets what this replica knew when it last led.
func (p *Publisher) load(ctx context.Context) error {
	tx := p.cfg.Desired.Lock()
	defer tx.Unlock()
	if err := p.cfg.Catalog.Load(ctx); err != nil {
		return err
	}
	tx.Reset()
	p.newest, p.appsShown, p.commits, p.noTeams = p.cfg.Catalog.Newest(), "", nil, false
	p.annotations = nil
	clear(p.failed)
	if p.newest == "" {
		return nil
	}
	rel, err := p.cfg.Objects.Release(ctx, p.newest)
	if err != nil {
		return err
	}
	p.setNewest(rel)
	return nil
}

// Resync does once what Run does at its start.
func (p *Publisher) Resync(ctx context.Context) error {
	if err := p.load(ctx); err != nil {
		return err
	}
	p.SitesChanged()
	return p.reconcile(ctx)
}

// reconcile releases the source's head if it has no release, and renders again for the sites that changed.
func (p *Publisher) reconcile(ctx context.Context) error {
	tx := p.cfg.Desired.Lock()
	defer tx.Unlock()
	changed := p.takeChanged() // only now, to include the changes made while waiting for the lock
	src, err := p.cfg.Objects.Source(ctx, objects.DefaultSource)
	if err != nil {
		return err
	}
	head, err := p.cfg.Repositories.Head(src)
	if err != nil || head == "" {
		return err
	}
	var unreleased error
	if !p.isReleased(src, head) {
		if unreleased = p.publish(ctx, tx, src, head); unreleased == nil {
			p.reconcileTeams(ctx, tx)
			return nil
		}
		p.reportFailure(ctx, src, unreleased)
		if p.newest == "" {
			return unreleased
		}
		// New and edited sites do not wait for the commit; they get the releases that exist.
	}
	err = errors.Join(p.ensureRollouts(ctx, tx), tx.Reassign(ctx, changed, p.cfg.Controller.Ledger()))
	if err == nil && unreleased == nil {
		err = p.ensureApps(ctx)
	}
	if tx.RolledOut() == p.newest {
		p.reconcileTeams(ctx, tx)
	}
	return errors.Join(unreleased, err)
}

func (p *Publisher) newestCommit() string { return p.cfg.Catalog.Get(p.newest).Commit }

func (p *Publisher) setNewest(rel *api.Release) {
	p.newest, p.commits, p.byTeam = rel.Name, rel.Spec.Commits, rel.Labels[api.LabelTeam]
	p.annotations, p.rolloutNames = rel.Annotations, ""
}
