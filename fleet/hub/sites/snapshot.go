package sites

import (
	"context"
	"database/sql"
	"errors"

	"github.com/atollhq/atoll/fleet/api"
)

// reader runs queries: the database itself, or a snapshot of it.
type reader interface {
	query(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	row(ctx context.Context, query string, args ...any) scanner
}

// snapshot is a read-only transaction in which every query sees the same state.
type snapshot struct {
	db *database
	tx *sql.Tx
}

func (s snapshot) query(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	return s.tx.QueryContext(ctx, s.db.q(query), args...)
}

func (s snapshot) row(ctx context.Context, query string, args ...any) scanner {
	return s.tx.QueryRowContext(ctx, s.db.q(query), args...)
}

func (s snapshot) close() { _ = s.tx.Rollback() } // nothing was written

// snapshot opens a snapshot and advances the feed to exactly that state. The caller closes the snapshot.
//
// The feed merges all changes of a site since its last read into one event, and describes the event relative to the
// state that it read last. Unless that is the state that a client has listed, the client would be sent ADDED for a site
// that it has, and nothing at all for one that was created before the list and deleted after it.
func (f *feed) snapshot(ctx context.Context) (snapshot, error) {
	// Lock before the transaction begins, so that the feed cannot get ahead of the snapshot.
	if err := f.lockReading(ctx); err != nil {
		return snapshot{}, err
	}
	defer f.unlockReading()
	tx, err := f.db.read.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
	if err != nil {
		return snapshot{}, err
	}
	s := snapshot{f.db, tx}
	if err := f.readAll(ctx, s); err != nil {
		s.close()
		return snapshot{}, err
	}
	return s, nil
}

// ListOne is List for one name: the page holds that site or nothing.
func (s *Store) ListOne(ctx context.Context, name string) (Page, error) {
	snap, err := s.feed.snapshot(ctx)
	if err != nil {
		return Page{}, err
	}
	defer snap.close()
	var page Page
	if err := snap.row(ctx, selectVersion).Scan(&page.Version); err != nil {
		return Page{}, err
	}
	site, err := scanSite(snap.row(ctx, `SELECT `+siteColumns+` FROM sites WHERE name = ?`, name))
	switch {
	case err == nil:
		page.Sites = []api.Site{*site}
	case !errors.Is(err, ErrNotFound):
		return Page{}, err
	}
	return page, nil
}
