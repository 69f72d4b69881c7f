package sites

import (
	"context"
	"database/sql"
	"errors"
)

// Kind is a kind of small objects that other parts of the hub keep here, as JSON of their own. A site's object of KindSite goes with
// the site, unless it has a field "revoked": whoever was thrown out is not to come back under a name that is free again.
type Kind string

// The kinds of objects.
const (
	KindToken   Kind = "token"   // with which sites enrol
	KindSite    Kind = "site"    // a site's key
	KindWaiting Kind = "waiting" // who waits to be let in
	KindNote    Kind = "note"    // of the hub to itself
	KindWaves   Kind = "waves"   // which sites a rollout is for, by wave

	// KindTelemetryMarks is the last batches of logs that were forwarded for a site. It is deleted with the site.
	KindTelemetryMarks Kind = "telemetry-marks"
)

// Object returns an object. Errors: ErrNotFound.
func (s *Store) Object(ctx context.Context, kind Kind, name string) (body []byte, err error) {
	err = s.db.row(ctx, `SELECT body FROM objects WHERE kind = ? AND name = ?`, string(kind), name).Scan(&body)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, ErrNotFound
	}
	return body, err
}

// Objects returns all objects of a kind, by name.
func (s *Store) Objects(ctx context.Context, kind Kind) (bodies [][]byte, err error) {
	rows, err := s.db.query(ctx, `SELECT body FROM objects WHERE kind = ? ORDER BY name`, string(kind))
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var body []byte
		if err := rows.Scan(&body); err != nil {
			return nil, err
		}
		bodies = append(bodies, body)
	}
	return bodies, rows.Err()
}

// ChangeObject replaces an object by what change makes of it; old is nil when there is none. An error leaves it as it is.
func (s *Store) ChangeObject(ctx context.Context, kind Kind, name string, change func(old []byte) ([]byte, error)) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		query := `SELECT body FROM objects WHERE kind = ? AND name = ?`
		if t.db.postgres != "" {
			query += ` FOR UPDATE`
		}
		var old []byte
		err := t.row(ctx, query, string(kind), name).Scan(&old)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return err
		}
		body, err := change(old)
		if err != nil {
			return err
		}
		if old == nil { // another process that makes it at the same time fails: nobody's change is lost
			_, err = t.exec(ctx, `INSERT INTO objects (kind, name, body) VALUES (?, ?, ?)`, string(kind), name, string(body))
		} else {
			_, err = t.exec(ctx, `UPDATE objects SET body = ? WHERE kind = ? AND name = ?`, string(body), string(kind), name)
		}
		return err
	})
}

// DeleteObject removes an object. Errors: ErrNotFound.
func (s *Store) DeleteObject(ctx context.Context, kind Kind, name string) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		n, err := t.exec(ctx, `DELETE FROM objects WHERE kind = ? AND name = ?`, string(kind), name)
		if err == nil && n == 0 {
			err = ErrNotFound
		}
		return err
	})
}
