package sites

import (
	"context"
	"time"
)

// KindMoved names the hub that a site has moved to. It outlives the site, and keeps a declaration from creating it again.
const KindMoved Kind = "moved"

// Supersede makes a site's desired state newer than the one that the site has from another hub, whose clock may be ahead.
// Errors: ErrNotFound.
func (s *Store) Supersede(ctx context.Context, site string, generation int64, issued time.Time) error {
	return s.editOne(ctx, site, true, func(_ context.Context, _ *tx, d *draft) error {
		row := &d.desired
		terms, err := row.storedTerms()
		if err != nil || !row.assigned() {
			return err
		}
		row.issued, row.generation = max(row.issued, issued.Unix()+1), max(row.generation, generation)
		d.nextGeneration(s.now())
		terms.AppsGeneration = 0 // the other hub's generation must not count as the acceptance of these apps
		return row.setTerms(terms)
	})
}
