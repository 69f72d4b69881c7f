package sites

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"
)

// storedTerms is the column terms of site_desired. The zero value is stored as the empty text.
type storedTerms struct {
	Terms
	AppsGeneration int64    `json:"appsGeneration,omitempty"` // see Seat
	Edited         bool     `json:"edited,omitempty"`
	ChangedApps    []string `json:"changedApps,omitempty"`
}

func (r *desiredRow) storedTerms() (t storedTerms, err error) {
	if r.terms != "" {
		var decoded storedTerms
		err = json.Unmarshal([]byte(r.terms), &decoded)
		t = decoded
	}
	return t, err
}

func (r *desiredRow) setTerms(t storedTerms) error {
	if r.terms = ""; t.IsZero() && t.AppsGeneration == 0 && !t.Edited && t.ChangedApps == nil {
		return nil
	}
	text, err := json.Marshal(t)
	r.terms = string(text)
	return err
}

// noteChanges adds the apps of a new assignment to those that the site has yet to accept.
func (t *storedTerms) noteChanges(apps []string, accepted bool) {
	switch {
	case accepted || apps == nil:
		t.ChangedApps = apps
	case t.ChangedApps != nil:
		t.ChangedApps = slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.ChangedApps, apps))))
	}
}

// SetTerms replaces the terms of sites' assignments, and gives those whose terms differ a new generation. Sites without an
// assignment are skipped.
func (s *Store) SetTerms(ctx context.Context, bySite map[string]Terms) error {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(bySite)), assignAtOnce) {
		err := s.edit(ctx, edit{names, true, func(_ context.Context, _ *tx, i int, d *draft) error {
			terms, err := d.desired.storedTerms()
			if err != nil || !d.desired.assigned() || terms.Equal(bySite[names[i]]) {
				return err
			}
			terms.Terms = bySite[names[i]]
			if terms.AppsGeneration == 0 {
				terms.AppsGeneration = d.desired.generation
			}
			d.nextGeneration(s.now())
			return d.desired.setTerms(terms)
		}})
		if err != nil {
			return fmt.Errorf("store when sites may activate: %w", err)
		}
	}
	return nil
}

// nextGeneration makes the site fetch its desired state again.
func (d *draft) nextGeneration(now time.Time) {
	row := &d.desired
	// Sites take nothing that was issued before what they have; of the same time, the higher generation counts. So a clock
	// that was set back, or that of another hub, must not show here.
	row.issued = max(row.issued, now.Unix())
	// Generations follow the time, so that a hub restored from a backup repeats none: a site that holds the repeated one
	// would take the new desired state for the one that it has.
	row.generation = max(row.generation+1, row.issued)
	d.site.Status.Desired, d.site.Status.DesiredGeneration = row.release, row.generation
}
