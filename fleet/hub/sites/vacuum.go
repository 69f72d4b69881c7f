package sites

import (
	"context"
	"errors"
	"fmt"
)

// Vacuum rewrites an SQLite database, so that replaced rows remain neither in free pages nor in the WAL. Writes wait
// meanwhile. With PostgreSQL, Vacuum does nothing: its files and archives are its administrator's.
func (s *Store) Vacuum(ctx context.Context) error {
	if s.Shared() {
		return nil
	}
	// The writer's only connection belongs to its goroutine.
	if _, err := s.db.read.ExecContext(ctx, `VACUUM`); err != nil {
		return fmt.Errorf("vacuum the database of sites: %w", err)
	}
	var busy, frames, moved int
	if err := s.db.read.QueryRowContext(ctx, `PRAGMA wal_checkpoint(TRUNCATE)`).Scan(&busy, &frames, &moved); err != nil {
		return fmt.Errorf("empty the WAL of the database of sites: %w", err)
	}
	if busy != 0 {
		return errors.New("empty the WAL of the database of sites: a reader still uses it")
	}
	return nil
}
