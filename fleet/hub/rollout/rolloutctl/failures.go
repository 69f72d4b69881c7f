package rolloutctl

import (
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/images/siteimages"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// maxFailures keeps the row, which is written whole, near a megabyte.
const maxFailures = 2000

// failureRecord is the stored failures of an active rollout.
type failureRecord struct {
	rolloutstore.Failures
	// explained holds the observation of each site that was explained last. A site is read again only when it changes.
	explained map[string]*assignment.Site
	dirty     bool
}

// recordFailures stores why the sites of a step have failed. After an error, the next reconcile tries again.
func (c *Controller) recordFailures(ctx context.Context, i int, failed []string) error {
	r := c.ledger.Active[i]
	record := c.failures[r.Name]
	if record == nil {
		stored, err := c.cfg.Store.Failures(ctx, r.Name)
		if err != nil {
			return err
		}
		record = &failureRecord{Failures: stored, explained: map[string]*assignment.Site{}}
		c.failures[r.Name] = record
	}
	failing, changed := make(map[string]bool, len(failed)), map[string]bool{}
	for _, site := range failed {
		if failing[site] = true; record.explained[site] != c.sites[site] {
			changed[site] = true
		}
	}
	if len(changed) > 0 {
		found, err := c.explain(ctx, r, changed)
		if err != nil {
			return err
		}
		record.add(found)
		for site := range changed {
			record.explained[site] = c.sites[site]
		}
	}
	for n := range record.Items {
		// After an undo a site is healthy with another release, which says nothing about this one.
		f := &record.Items[n]
		if f.Outcome != hubapi.OutcomeRecovered && f.Undo == r.Policy.Undo && !failing[f.Site] && c.sites[f.Site].Healthy(i) && r.Replaced[f.App] == "" {
			f.Outcome, record.dirty = hubapi.OutcomeRecovered, true
		}
	}
	if !record.dirty {
		return nil
	}
	err := c.cfg.Store.WriteFailures(ctx, r.Name, record.Failures)
	record.dirty = err != nil
	return err
}

// add records a failure. The text of a crash loop can change with every report, so only the first message of each
// outcome is kept.
func (record *failureRecord) add(found []assignment.Failure) {
	for _, f := range found {
		n := slices.IndexFunc(record.Items, func(old assignment.Failure) bool { return old.Site == f.Site && old.App == f.App && old.Undo == f.Undo })
		switch {
		case n >= 0 && record.Items[n].Outcome != f.Outcome:
			record.Items[n], record.dirty = f, true
		case n >= 0:
		case len(record.Items) < maxFailures:
			record.Items, record.dirty = append(record.Items, f), true
		case !record.Full:
			record.Full, record.dirty = true, true
		}
	}
}

func (c *Controller) explain(ctx context.Context, r *assignment.Rollout, names map[string]bool) (found []assignment.Failure, err error) {
	var seats []*sites.Seat
	if err := c.cfg.Sites.EachSeat(ctx, names, func(s *sites.Seat) { seats = append(seats, s) }); err != nil {
		return nil, err
	}
	previous, err := c.cfg.Catalog.BundlesReader(ctx)(r.Previous)
	if err != nil {
		return nil, err
	}
	images := c.cfg.SiteImages.Reader()
	for _, s := range seats {
		reported, err := c.cfg.Sites.Apps(ctx, s.Site)
		if err != nil {
			return nil, err
		}
		for _, f := range r.FailuresAt(s, reported, time.Now()) {
			f.After = images.Assigned(s, f.App, f.Bundle)
			// Without a bundle that can be read, the failure is recorded without the images before.
			n := slices.IndexFunc(s.States, func(st sites.AppState) bool { return st.App == f.App })
			if n >= 0 && (s.States[n].Bundle != f.Bundle || f.Outcome == hubapi.OutcomeRolledBack) {
				running, _ := images.Running(s, s.States[n])
				f.Before = siteimages.References(running)
			} else if _, member := r.Wave[s.Site]; member && !f.Undo {
				f.Before = commonImages(images, previous[f.App])
			}
			found = append(found, f)
		}
	}
	return found, nil
}

// commonImages returns the images of an app in a release. The hub does not know which variant a site had, so there are
// none unless all variants have the same.
func commonImages(images *siteimages.Reader, variants []string) (common []string) {
	for i, digest := range variants {
		written, err := images.Written(digest)
		if err != nil || (i > 0 && !slices.Equal(written, common)) {
			return nil
		}
		common = written
	}
	return common
}
