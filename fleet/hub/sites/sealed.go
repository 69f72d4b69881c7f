package sites

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
)

// Sealing costs two elliptic-curve multiplications for each app, and its result differs every time. The store keeps the
// sealed secrets, so that a release seals and sends only those of the apps that it changes. Only the site can open them.

// SealedKey names one of the sealed secrets of a site.
type SealedKey [16]byte

// Sealed is what the hub needs to seal a site's secrets. It can be read into again, and then keeps its memory.
type Sealed struct {
	Stored    map[SealedKey][]byte
	Enrolment []byte // the site's object of KindSite, which has the key; empty if there is none

	buffer []byte // behind the values of Stored
}

// Size returns how many bytes s keeps.
func (s *Sealed) Size() int { return cap(s.buffer) }

// ReadSealed overwrites into. It takes one query, because a release calls it for every site.
func (st State) ReadSealed(ctx context.Context, into *Sealed) error {
	if into.Stored == nil {
		into.Stored = map[SealedKey][]byte{}
	}
	clear(into.Stored)
	into.Enrolment, into.buffer = into.Enrolment[:0], into.buffer[:0]
	rows, err := st.db.rows(ctx, `SELECT k, sealed, NULL FROM site_secrets WHERE site = ?
		UNION ALL SELECT NULL, NULL, body FROM objects WHERE kind = ? AND name = ?`,
		st.record.id, string(KindSite), st.Site.Name)
	if err == nil {
		err = errors.Join(into.scan(rows), rows.Close())
	}
	if err != nil {
		return fmt.Errorf("read the sealed secrets of site %s: %w", st.Site.Name, err)
	}
	return nil
}

func (s *Sealed) scan(rows *sql.Rows) error {
	var key, sealed, enrolment sql.RawBytes
	columns := []any{&key, &sealed, &enrolment}
	for rows.Next() {
		if err := rows.Scan(columns...); err != nil {
			return err
		}
		s.Enrolment = append(s.Enrolment, enrolment...)
		if len(key) == len(SealedKey{}) {
			s.buffer = append(s.buffer, sealed...)
			s.Stored[SealedKey(key)] = slices.Clip(s.buffer[len(s.buffer)-len(sealed):])
		}
	}
	return rows.Err()
}

// ChangeSealed stores sealed secrets of a site, and removes those whose value is nil. Errors: ErrNotFound.
func (s *Store) ChangeSealed(ctx context.Context, site string, changes map[SealedKey][]byte) error {
	return s.editOne(ctx, site, false, func(_ context.Context, _ *tx, d *draft) error {
		for key, sealed := range changes {
			write := statement{`DELETE FROM site_secrets WHERE site = ? AND k = ?`, []any{d.id, key[:]}}
			if sealed != nil {
				write = statement{`INSERT INTO site_secrets (site, k, sealed) VALUES (?, ?, ?)
					ON CONFLICT (site, k) DO UPDATE SET sealed = excluded.sealed`, []any{d.id, key[:], sealed}}
			}
			d.extra = append(d.extra, write)
		}
		return nil
	})
}
