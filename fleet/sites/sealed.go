package sites

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
)

// Sealing costs two elliptic-curve multiplications for each app, and its result differs every time. The store keeps the
// sealed secrets, so that a release seals and sends only those of the apps that it changes. Only the site can open them.

// SealedKey identifies what was sealed, and to which key.
type SealedKey [16]byte

// Sealed returns the sealed secrets that are stored for the site. They are valid until the buffer is used again.
func (st State) Sealed(ctx context.Context, buffer *[]byte) (map[SealedKey][]byte, error) {
	all := make(map[SealedKey][]byte, len(st.record.details.apps))
	var key, sealed sql.RawBytes
	*buffer = (*buffer)[:0]
	err := eachRow(ctx, st.db, `SELECT k, sealed FROM site_secrets WHERE site = ?`, st.record.id, func(rows *sql.Rows) error {
		err := rows.Scan(&key, &sealed)
		if err == nil && len(key) == len(SealedKey{}) {
			if len(*buffer) == 0 { // most are about as long as the first
				*buffer = slices.Grow(*buffer, min(len(sealed), 1<<10)*(len(st.record.details.apps)+1))
			}
			*buffer = append(*buffer, sealed...)
			all[SealedKey(key)] = slices.Clip((*buffer)[len(*buffer)-len(sealed):])
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the sealed secrets of site %s: %w", st.Site.Name, err)
	}
	return all, nil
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
