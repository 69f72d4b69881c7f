// Package ha runs several hub replicas on one PostgreSQL database.
//
// Every replica serves the API and sites; each site is connected to one of them. The replica that holds a database
// lock is the leader. Only the leader accepts pushes, makes releases and counts, and the others forward such requests
// to it. When a replica dies, its sites reconnect to another. Everything that a new leader needs (repositories,
// bundles, keys) is in the database; each replica's data directory is a cache.
//
// A replica may not notice for seconds that it has lost the lock, even in the middle of a push. Each leadership
// therefore has a term number, and a push is accepted by swapping the repository's refs in the same transaction that
// checks the term. The next leader reads every push that was acknowledged.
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

	"github.com/atollhq/atoll/fleet/sites"
)

const (
	kindPeer sites.Kind = "peer" // one row per replica
	kindLead sites.Kind = "lead" // one row, "leader"

	leaderCacheFor = time.Second
)

// Config describes one replica.
type Config struct {
	ID      string
	URL     string // where other replicas reach this one
	Sites   *sites.Store
	DataDir string
	GitDir  string // the directory "git" in DataDir
	Log     *slog.Logger
}

// Elector elects one leader among hub replicas that share a database.
type Elector struct {
	cfg Config

	leading atomic.Bool
	term    atomic.Int64 // in which this replica leads, or last led

	mu           sync.Mutex
	leader       peer
	leaderReadAt time.Time
}

// NewElector returns the elector of one replica.
func NewElector(cfg Config) *Elector { return &Elector{cfg: cfg} }

// peer is the row in which a replica describes itself.
type peer struct {
	ID   string `json:"id"`
	URL  string `json:"url"`
	Beat int64  `json:"beat,omitempty"` // increases while the replica is alive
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
func (e *Elector) Leads() bool { return e == nil || e.leading.Load() }

// Task is a component that runs only on the leader.
type Task struct {
	Name string
	Run  func(ctx context.Context, ready func()) error
}

// Lead campaigns until ctx ends, and runs tasks whenever this replica is the leader.
func (e *Elector) Lead(ctx context.Context, tasks []Task) error {
	for ctx.Err() == nil {
		err := e.cfg.Sites.WithLock(ctx, sites.LockLead, func(ctx context.Context) error { return e.runTerm(ctx, tasks) })
		if ctx.Err() != nil {
			return nil
		}
		e.cfg.Log.Warn("this hub does not lead", "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return nil
}

// runTerm runs the tasks for one term, and announces the leadership once all of them are ready.
func (e *Elector) runTerm(ctx context.Context, tasks []Task) error {
	if err := e.takeOver(ctx); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	var starting atomic.Int64
	starting.Store(int64(len(tasks)))
	for _, task := range tasks {
		var once sync.Once
		g.Go(func() error {
			err := task.Run(ctx, func() {
				once.Do(func() {
					if starting.Add(-1) == 0 {
						e.announce(ctx)
					}
				})
			})
			if err == nil && ctx.Err() == nil {
				err = errors.New("ended by itself")
			}
			if err != nil {
				return fmt.Errorf("%s: %w", task.Name, err)
			}
			return nil
		})
	}
	g.Go(func() error { return e.reapPeers(ctx) })
	err := g.Wait()
	e.leading.Store(false)
	return err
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

// announce tells the other replicas that this one leads.
func (e *Elector) announce(ctx context.Context) {
	body, err := json.Marshal(peer{ID: e.cfg.ID, URL: e.cfg.URL})
	if err == nil {
		err = e.cfg.Sites.ChangeObject(ctx, kindLead, "leader", func([]byte) ([]byte, error) { return body, nil })
	}
	if err != nil {
		e.cfg.Log.Warn("the other hubs do not know yet who leads", "err", err)
	}
	e.leading.Store(true)
	e.cfg.Log.Info("this hub leads", "id", e.cfg.ID)
}

// currentLeader returns the replica that last announced itself as leader.
func (e *Elector) currentLeader(ctx context.Context) (peer, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.leaderReadAt) < leaderCacheFor {
		return e.leader, nil
	}
	body, err := e.cfg.Sites.Object(ctx, kindLead, "leader")
	if err != nil {
		return peer{}, err
	}
	var now peer
	if err := json.Unmarshal(body, &now); err != nil {
		return peer{}, err
	}
	e.leader, e.leaderReadAt = now, time.Now()
	return now, nil
}
