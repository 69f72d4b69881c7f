// Package sites keeps what the hub knows of its sites in SQL: the sites themselves with their labels, what each is to run, how each app
// of each is doing, who may enrol, and people's tokens.
//
// There are tens of thousands of sites and hundreds of thousands of pairs of site and app; as objects of the API server each would cost
// kilobytes and a write of the datastore. Here a pair is a row of about a hundred bytes, and writes that come at the same time share
// one transaction. Package siteapi shows the sites as a resource like any other.
//
// Everything is in one database: a SQLite file by default, synced with every transaction, or Postgres, which several hub processes share.
// Each change of a site takes the next resource version from a counter in the database, in the order of commits. A process learns
// of its own and of others' changes by reading rows with a higher version than the last it saw (feed.go); between two readings the
// states of a site in the middle may be skipped, never the last one.
//
// Decoded rows are cached by version (record.go), frequent changes are computed in memory (edit.go), and replicas derive
// their records from one another's edits (change.go).
package sites

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Errors on which callers decide.
var (
	ErrNotFound = errors.New("not found")
	ErrExists   = errors.New("exists already")
	ErrConflict = errors.New("changed in the meantime")
	ErrExpired  = errors.New("too old: list again")
)

// Config says where the rows are.
type Config struct {
	// Path of the SQLite file, unless Postgres is set.
	Path string
	// Postgres is a URL; it may hold a password.
	Postgres string
	// Now is the clock; time.Now when nil.
	Now func() time.Time
	Log *slog.Logger
}

// Open opens the database and brings its tables to the form of this version. Close it when nothing uses it any more.
func Open(ctx context.Context, cfg Config) (*Store, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	db, err := openDatabase(ctx, cfg)
	if err != nil {
		return nil, err
	}
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s := &Store{cfg: cfg, db: db, jobs: make(chan *job, 1024), cancel: cancel, feed: newFeed(db, cfg.Log)}
	if err := s.feed.load(ctx); err != nil {
		cancel()
		return nil, errors.Join(fmt.Errorf("read the sites: %w", err), db.close())
	}
	db.written.Store(s.feed.seen)
	if s.Shared() {
		if err := s.prepareFiles(ctx); err != nil {
			cancel()
			return nil, errors.Join(err, db.close())
		}
	}
	s.wg.Go(func() { s.writeLoop(inner) })
	s.wg.Go(func() { s.feed.run(inner) })
	return s, nil
}

// Store is the rows. Its methods may be called at the same time.
type Store struct {
	cfg    Config
	db     *database
	feed   *feed
	jobs   chan *job
	cancel context.CancelFunc
	wg     sync.WaitGroup

	stopping atomic.Bool // see NoteStopping
}

// Close ends what the store does in the background, and the database. Writes under way are finished first.
func (s *Store) Close() error {
	s.cancel()
	s.wg.Wait()
	return s.db.close()
}

// Healthy asks the database whether it answers.
func (s *Store) Healthy(ctx context.Context) error {
	var one int
	return s.db.read.QueryRowContext(ctx, "SELECT 1").Scan(&one)
}

func (s *Store) now() time.Time { return s.cfg.Now().UTC().Truncate(time.Second) }
