package release

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/source"
)

// minFetchedIdle spares what a branch under review or a push in progress has fetched.
const minFetchedIdle = 7 * 24 * time.Hour

// CollectFetched deletes the charts, bases and archives that neither the newest releases nor a release in use names,
// and returns their number. The origin may be gone, so nothing is deleted if one of these releases cannot be read.
func (p *Publisher) CollectFetched(ctx context.Context, now time.Time, newest int) (removed int, err error) {
	since := now.Add(-minFetchedIdle)
	unused, err := p.cfg.Fetched.Idle(ctx, since)
	if err != nil || len(unused) == 0 {
		return 0, err
	}
	inUse, err := p.releasesInUse(ctx)
	if err != nil {
		return 0, err
	}
	for i, entry := range p.cfg.Catalog.Recent(math.MaxInt) {
		delete(unused, entry.Commit) // if the source is an archive, this is the only copy of the commit
		if len(unused) == 0 || (i >= newest && !inUse[entry.Name]) {
			continue
		}
		fleet, err := p.cfg.Catalog.Fleet(ctx, entry.Name)
		if errors.Is(err, sites.ErrNotFound) { // a user has deleted the release
			continue
		}
		if err != nil {
			return 0, err
		}
		names, err := source.FetchedBy(fleet)
		if err != nil {
			return 0, fmt.Errorf("read the lock of %s: %w", entry.Name, err)
		}
		for _, name := range names {
			delete(unused, name)
		}
	}
	for name := range unused {
		gone, err := p.cfg.Fetched.Remove(ctx, name, since)
		if err != nil {
			return removed, fmt.Errorf("remove %s: %w", name, err)
		}
		if gone {
			removed++
		}
	}
	return removed, nil
}

// releasesInUse returns the releases that a site has, or would get by enrolling or by an undo.
func (p *Publisher) releasesInUse(ctx context.Context) (map[string]bool, error) {
	ledger := p.cfg.Controller.Ledger()
	if !p.loaded.Load() || ledger.Loading {
		return nil, errors.New("this replica has not loaded the releases")
	}
	inUse := ledger.Needed()
	for _, r := range ledger.Active {
		inUse[r.Previous], inUse[r.UndoTarget] = true, true
	}
	err := p.cfg.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		for _, name := range append(assignment.AssignmentOf(s).Releases(), s.Pin, s.Current) {
			inUse[name] = true
		}
	})
	return inUse, err
}
