package sites

import (
	"context"
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// State is everything that the hub needs to answer a site, read with at most one query.
type State struct {
	Site   *api.Site // shared: callers must not change it
	db     *database
	record *record
}

// State returns a site's current state. Errors: ErrNotFound.
func (s *Store) State(ctx context.Context, site string) (State, error) {
	found, err := s.current(ctx, site)
	if err != nil {
		return State{}, err
	}
	if len(found) == 0 {
		return State{}, ErrNotFound
	}
	return State{Site: found[0].site, db: s.db, record: found[0]}, nil
}

func (s *Store) current(ctx context.Context, site string) ([]*record, error) {
	if s.Shared() {
		return s.db.lookUp(ctx, site)
	}
	names := []string{site}
	if found, ok := s.feed.recordsAt(s.db.written.Load(), names); ok {
		return found, s.db.loadDetails(ctx, found)
	}
	return s.db.currentWithDetails(ctx, names)
}

// AppendApps is Apps into the caller's slice.
func (st State) AppendApps(out []wire.AppStatus) []wire.AppStatus {
	return st.record.details.apps.appendTo(out)
}

// Apps returns what the site last reported of its apps, by name.
func (st State) Apps() []wire.AppStatus { return st.record.details.apps.appendTo(nil) }

// Desired returns what the site is to run. Apps with equal variables share the map. Errors: ErrNotFound.
func (st State) Desired(ctx context.Context) (*wire.Desired, error) {
	row := &st.record.details.desired
	if !row.assigned() {
		return nil, ErrNotFound
	}
	shared, err := st.db.vector(ctx, st.db, row.vector)
	if err != nil {
		return nil, fmt.Errorf("what site %s is to run: %w", st.Site.Name, err)
	}
	terms, err := row.storedTerms()
	if err != nil {
		return nil, fmt.Errorf("what site %s is to run: its row is damaged: %w", st.Site.Name, err)
	}
	d := &wire.Desired{
		Site: st.Site.Name, Generation: row.generation, Release: row.release, Commit: row.commit,
		IssuedAt: time.Unix(row.issued, 0).UTC(), Apps: make([]wire.App, 0, len(shared)),
	}
	mine := valuesReader{text: row.own}
	reasons := mine.values(unfit)
	for _, a := range shared {
		why, _ := reasons[a.Name].(string)
		d.Apps = append(d.Apps, wire.App{Name: a.Name, Bundle: a.Bundle, Size: a.Size, Variables: mine.values(a.Name), Unfit: why})
	}
	if mine.err != nil {
		return nil, fmt.Errorf("what site %s is to run: its row is damaged: %w", st.Site.Name, mine.err)
	}
	terms.addTo(d)
	return d, nil
}

// OldestRelease returns the oldest of the releases at which the site is assigned some apps, or "" if there is none.
func (st State) OldestRelease(apps []string) (oldest string, err error) {
	row := &st.record.details.desired
	seat := Seat{Release: row.release}
	if err := decodeOptional(row.apart, &seat.Apart); err != nil {
		return "", fmt.Errorf("what site %s is to run: its row is damaged: %w", st.Site.Name, err)
	}
	for _, app := range apps {
		if release := seat.ReleaseOf(app); release != "" && (oldest == "" || release < oldest) {
			oldest = release
		}
	}
	return oldest, nil
}
