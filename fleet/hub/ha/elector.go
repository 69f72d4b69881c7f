// Package ha runs several hub replicas on one PostgreSQL database.
//
// Every replica serves the API and sites; each site is connected to one of them. The replica that holds a database
// lock is the leader. Only the leader accepts pushes, makes releases and counts, and the others forward such requests
// to it. When a replica dies, its sites reconnect to another. Everything that a new leader needs (repositories,
// bundles, keys) is in the database; each replica's data directory is a cache.
//
// A replica may not notice for seconds that it has lost the lock, even in the middle of a push. The database then
// refuses its writes (package lease). Replicas of the first release have no lease, so each leadership also has a term
// number, and a push is accepted by swapping the repository's refs in the same transaction that checks the term. The
// next leader reads every push that was acknowledged.
package ha

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/hub/ha/lease"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	kindPeer sites.Kind = "peer" // one row per replica
	kindLead sites.Kind = "lead" // one row, "leader"

	campaignAgainAfter = time.Second
)

// Config describes one replica.
type Config struct {
	ID      string
	URL     string // where other replicas reach this one
	Sites   *sites.Store
	Lease   *lease.Lease
	DataDir string
	GitDir  string // the directory "git" in DataDir
	Log     *slog.Logger
	// RekeyStep is the step of the hub's rekey with which this replica has started, or "".
	RekeyStep string
}

// Elector elects one leader among hub replicas that share a database.
type Elector struct {
	cfg Config

	term      atomic.Int64 // in which this replica leads, or last led
	heartbeat atomic.Pointer[heartbeat]

	mu       sync.Mutex
	own      *ownTerm      // nil unless this replica is the leader, and ready
	observed *observedTerm // nil while no other replica is known to lead
}

// NewElector returns the elector of one replica.
func NewElector(cfg Config) *Elector { return &Elector{cfg: cfg} }

// peer is the row in which a replica describes itself.
type peer struct {
	ID        string `json:"id"`
	URL       string `json:"url"`
	Beat      int64  `json:"beat,omitempty"` // increases while the replica is alive
	Term      int64  `json:"term,omitempty"` // in the leader's row
	RekeyStep string `json:"rekeyStep,omitempty"`
	// RolloutOwners is always set. A leader of 0.6 releases nothing while a replica lacks it.
	RolloutOwners bool `json:"rolloutOwners,omitempty"`
}

// ReplicaID identifies a replica among those on one database. It stays the same across restarts.
func ReplicaID(host, dir string) string {
	abs, err := filepath.Abs(dir)
	if err != nil {
		abs = dir
	}
	sum := sha256.Sum256([]byte(abs))
	return host + "-" + hex.EncodeToString(sum[:4])
}

// Leads reports whether this replica is the leader. A nil Elector stands for a single hub, which always is.
func (e *Elector) Leads() bool { return e == nil || e.ownTerm() != nil }

// Task is a component that runs only on the leader.
type Task struct {
	Name string
	Run  func(ctx context.Context, ready func()) error
}

// Lead campaigns until ctx ends, and runs tasks whenever this replica is the leader.
func (e *Elector) Lead(ctx context.Context, tasks []Task) error {
	var observing sync.WaitGroup
	defer observing.Wait()
	observing.Go(func() { e.observeLeader(ctx) })
	for {
		err := e.cfg.Lease.Lead(ctx, func(ctx context.Context) error { return e.runTerm(ctx, tasks) })
		if ctx.Err() != nil {
			return nil
		}
		if !errors.Is(err, lease.ErrLost) { // the lease logs its own loss
			e.cfg.Log.Warn("this hub does not lead", "err", err)
		}
		if !retry.Sleep(ctx, campaignAgainAfter) {
			return nil
		}
	}
}

// runTerm runs the tasks for one term, and announces the leadership once all of them are ready. It returns after the
// tasks and the requests that it served as leader.
func (e *Elector) runTerm(ctx context.Context, tasks []Task) error {
	if err := e.takeOver(ctx); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	term := &ownTerm{ctx: ctx}
	defer term.requests.Wait()
	defer e.setOwnTerm(nil)
	started := make(chan struct{}, len(tasks))
	for _, task := range tasks {
		g.Go(func() error {
			err := task.Run(ctx, sync.OnceFunc(func() { started <- struct{}{} }))
			if err == nil && ctx.Err() == nil {
				err = errors.New("ended by itself")
			}
			if err != nil {
				return fmt.Errorf("%s: %w", task.Name, err)
			}
			return nil
		})
	}
	g.Go(func() error {
		for range tasks {
			if !loop.Wait(ctx, started) {
				return nil
			}
		}
		return e.announce(term)
	})
	g.Go(func() error { return e.reapPeers(ctx) })
	return g.Wait()
}

// takeOver ends the previous leader's term and fetches the pushes that it accepted.
func (e *Elector) takeOver(ctx context.Context) error {
	term, err := e.cfg.Sites.NewTerm(ctx)
	if err != nil {
		return err
	}
	e.term.Store(term)
	if err := e.fetchRepositories(ctx, "git/"); err != nil {
		return err
	}
	return e.shareRepositories(ctx)
}

// announce starts serving the leader's requests, and tells the other replicas to forward them here.
func (e *Elector) announce(term *ownTerm) error {
	body, err := json.Marshal(peer{ID: e.cfg.ID, URL: e.cfg.URL, Term: e.term.Load()})
	if err != nil {
		return err
	}
	e.setOwnTerm(term)
	err = e.cfg.Sites.ChangeObject(term.ctx, kindLead, "leader", func([]byte) ([]byte, error) { return body, nil })
	if err != nil {
		return fmt.Errorf("announce the leader: %w", err)
	}
	e.cfg.Log.Info("this hub leads", "id", e.cfg.ID)
	return nil
}
