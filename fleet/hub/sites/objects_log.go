package sites

import (
	"context"
	"strings"
)

// These methods treat the objects of a kind as a log, ordered by name.

// LogEntry is one object of such a kind.
type LogEntry struct {
	Name string
	Body []byte
}

// AppendObjects adds objects in one transaction. Names that exist are skipped, so a failed call can be repeated.
func (s *Store) AppendObjects(ctx context.Context, kind Kind, entries []LogEntry) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		for _, e := range entries {
			_, err := t.exec(ctx, `INSERT INTO objects (kind, name, body) VALUES (?, ?, ?) ON CONFLICT DO NOTHING`, string(kind), e.Name, string(e.Body))
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// ObjectsBefore returns up to limit objects whose names sort before a name, last first. Their bodies contain text, in
// which ASCII letters match in either case.
func (s *Store) ObjectsBefore(ctx context.Context, kind Kind, before, text string, limit int) ([]LogEntry, error) {
	pattern := "%" + strings.NewReplacer("!", "!!", "%", "!%", "_", "!_").Replace(text) + "%"
	rows, err := s.db.query(ctx, `SELECT name, body FROM objects WHERE kind = ? AND name < ? AND lower(body) LIKE lower(?) ESCAPE '!'
		ORDER BY name DESC LIMIT ?`, string(kind), before, pattern, limit)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()
	var entries []LogEntry
	for rows.Next() {
		var e LogEntry
		if err := rows.Scan(&e.Name, &e.Body); err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, rows.Err()
}

// TrimObjects deletes the objects whose names sort before a name, and all but the last keep.
func (s *Store) TrimObjects(ctx context.Context, kind Kind, before string, keep int) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		if _, err := t.exec(ctx, `DELETE FROM objects WHERE kind = ? AND name < ?`, string(kind), before); err != nil {
			return err
		}
		_, err := t.exec(ctx, `DELETE FROM objects WHERE kind = ? AND name <= (SELECT name FROM objects WHERE kind = ? ORDER BY name DESC LIMIT 1 OFFSET ?)`,
			string(kind), string(kind), keep)
		return err
	})
}
