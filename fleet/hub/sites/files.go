package sites

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// Files are what several hubs on one Postgres have in common beyond rows: repositories, bundles, keys. They are kept as they are, by name. On SQLite
// there is one hub, and its data folder has them.

// Shared tells whether other processes may use the same database.
func (s *Store) Shared() bool { return s.db.postgres != "" }

// prepareFiles makes their table. It is no part of the numbered schema, because only Postgres has it.
func (s *Store) prepareFiles(ctx context.Context) error {
	err := s.db.ensureTable(ctx, `CREATE TABLE IF NOT EXISTS shared_files (name TEXT COLLATE "C" PRIMARY KEY, data BYTEA NOT NULL, changed TIMESTAMPTZ NOT NULL DEFAULT now())`)
	if err == nil {
		_, err = s.db.write.ExecContext(ctx, `INSERT INTO counters (name, value) VALUES ('term', 0) ON CONFLICT DO NOTHING`)
	}
	if err != nil {
		return fmt.Errorf("prepare the files that hubs share: %w", err)
	}
	return nil
}

// NewTerm begins a time of leading, and ends the one before: whoever led then may not know it yet, and writes no file with SwapFile any more.
func (s *Store) NewTerm(ctx context.Context) (term int64, err error) {
	err = s.db.write.QueryRowContext(ctx, `UPDATE counters SET value = value + 1 WHERE name = 'term' RETURNING value`).Scan(&term)
	if err != nil {
		return 0, fmt.Errorf("begin to lead: %w", err)
	}
	return term, nil
}

// SwapFile replaces a file that is as old says, or is not there, while a term lasts, and removes others with it. It survives what the database
// survives. After any other error than these it may have happened or not: ErrLost when another term has begun, ErrConflict when the file is not as old
// says.
func (s *Store) SwapFile(ctx context.Context, term int64, name string, old, data []byte, gone ...string) error {
	raw, err := s.db.write.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("share %s with other hubs: %w", name, err)
	}
	defer raw.Rollback() //nolint:errcheck // after a commit it does nothing
	var now int64
	// The lock keeps the next term from beginning before this is written: who leads then reads it.
	if err := raw.QueryRowContext(ctx, `SELECT value FROM counters WHERE name = 'term' FOR SHARE`).Scan(&now); err != nil {
		return fmt.Errorf("share %s with other hubs: %w", name, err)
	}
	if now != term {
		return ErrLost
	}
	var there []byte
	err = raw.QueryRowContext(ctx, `SELECT data FROM shared_files WHERE name = $1 FOR UPDATE`, name).Scan(&there)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		_, err = raw.ExecContext(ctx, `INSERT INTO shared_files (name, data) VALUES ($1, $2)`, name, data)
	case err == nil && !bytes.Equal(there, old):
		return ErrConflict
	case err == nil:
		_, err = raw.ExecContext(ctx, `UPDATE shared_files SET data = $2, changed = now() WHERE name = $1`, name, data)
	}
	if err == nil && len(gone) > 0 {
		_, err = raw.ExecContext(ctx, `DELETE FROM shared_files WHERE name = ANY($1)`, gone)
	}
	if err == nil {
		err = raw.Commit()
	}
	if err != nil {
		return fmt.Errorf("share %s with other hubs: %w", name, err)
	}
	return nil
}

// PutFile keeps a file; one of the same name is replaced. It survives what the database survives.
func (s *Store) PutFile(ctx context.Context, name string, data []byte) error {
	if data == nil {
		data = []byte{}
	}
	_, err := s.db.write.ExecContext(ctx, `INSERT INTO shared_files (name, data) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET data = excluded.data, changed = now()`, name, data)
	if err != nil {
		return fmt.Errorf("share %s with other hubs: %w", name, err)
	}
	return nil
}

// File returns a file. Errors: ErrNotFound.
func (s *Store) File(ctx context.Context, name string) (data []byte, err error) {
	err = s.db.read.QueryRowContext(ctx, `SELECT data FROM shared_files WHERE name = $1`, name).Scan(&data)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read %s that hubs share: %w", name, err)
	}
	return data, nil
}

// FileNames lists the files whose names begin so, in order.
func (s *Store) FileNames(ctx context.Context, prefix string) ([]string, error) {
	rows, err := s.db.read.QueryContext(ctx, `SELECT name FROM shared_files WHERE starts_with(name, $1) ORDER BY name`, prefix)
	if err != nil {
		return nil, fmt.Errorf("list what hubs share: %w", err)
	}
	defer rows.Close()
	var names []string
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, rows.Err()
}

// DeleteFile removes a file; one that is not there is no error.
func (s *Store) DeleteFile(ctx context.Context, name string) error {
	if _, err := s.db.write.ExecContext(ctx, `DELETE FROM shared_files WHERE name = $1`, name); err != nil {
		return fmt.Errorf("remove %s that hubs share: %w", name, err)
	}
	return nil
}

// Numbers of the locks that hubs take in Postgres, one below the other so that nobody else's are hit by chance.
const (
	LockStart int64 = 0x61746f6c6c687562 + iota // one hub at a time makes what all have in common
	LockLead                                    // one hub at a time makes releases
)

const (
	lockEvery  = time.Second
	lockCheck  = 2 * time.Second
	lockAnswer = 5 * time.Second
)

// ErrLost is returned when the database has let go of a lock, or cannot be reached.
var ErrLost = errors.New("the lock in the database is lost")

// WithLock waits for a lock that one session of the database has at a time, and runs do. Its ctx ends when the lock is lost: with the session, whose
// end the database notices by itself when this process dies.
func (s *Store) WithLock(ctx context.Context, lock int64, do func(ctx context.Context) error) error {
	conn, err := pgx.Connect(ctx, s.db.postgres)
	if err != nil {
		return fmt.Errorf("reach the database for a lock: %w", err)
	}
	defer conn.Close(context.WithoutCancel(ctx)) // takes the lock away too
	for {
		var got bool
		if err := conn.QueryRow(ctx, `SELECT pg_try_advisory_lock($1)`, lock).Scan(&got); err != nil {
			return fmt.Errorf("ask for a lock: %w", err)
		}
		if got {
			break
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(lockEvery):
		}
	}
	inner, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan error, 1)
	go func() { done <- do(inner) }()
	check := time.NewTicker(lockCheck)
	defer check.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-check.C:
			asking, stop := context.WithTimeout(ctx, lockAnswer)
			err := conn.Ping(asking)
			stop()
			if err != nil && ctx.Err() == nil {
				cancel(ErrLost)
				return errors.Join(ErrLost, <-done)
			}
		}
	}
}
