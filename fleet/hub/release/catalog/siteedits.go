package catalog

import (
	"context"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// siteEdit is a commit that changed only one site. Its release is the one after UpTo.
type siteEdit struct {
	inputs
	// Withdrawn means that a user has undone or held the edit. Git still has the edit, so later releases need Reverse.
	Withdrawn bool    `json:"withdrawn,omitempty"`
	Reverse   *inputs `json:"reverse,omitempty"`
	// Last is the last release before the site's file changed again, or 0 while the edit is open.
	Last int64 `json:"last,omitempty"`
}

// inRelease returns a release's declaration of the site with the edit, or without the edit if that is withdrawn.
func (e siteEdit) inRelease(site *repo.Site, release int64) *repo.Site {
	switch {
	case !e.Withdrawn && release <= e.UpTo:
		return e.applyTo(site)
	case e.Withdrawn && release > e.UpTo && (e.Last == 0 || release <= e.Last):
		return e.Reverse.applyTo(site)
	}
	return site
}

// OpenEdit is the edit of a site whose file has not changed since. Only such an edit can be withdrawn or restored.
type OpenEdit struct {
	Follows   int64 // the number of the release before the edit
	Withdrawn bool
}

// OpenEdits returns the open edits by site. It reads the store, because only the leader's cache is current.
func (c *Catalog) OpenEdits(ctx context.Context) (map[string]OpenEdit, error) {
	records, err := c.readSiteInputs(ctx)
	open := map[string]OpenEdit{}
	for site, r := range records {
		if n := len(r.Edits); n > 0 && r.Edits[n-1].Last == 0 && c.isOf(site, r) {
			open[site] = OpenEdit{Follows: r.Edits[n-1].UpTo, Withdrawn: r.Edits[n-1].Withdrawn}
		}
	}
	return open, err
}

// SetWithdrawn withdraws or restores a site's open edit. It needs the lock of package desired.
func (c *Catalog) SetWithdrawn(ctx context.Context, name string, withdrawn bool) error {
	site, err := c.cfg.Sites.Get(ctx, name)
	if err != nil {
		return err
	}
	return c.changeInputs(ctx, []*api.Site{site}, func(_ *api.Site, r *inputRecord) {
		r.changeOpenEdit(func(e *siteEdit) { e.Withdrawn = withdrawn })
	})
}

func (r *inputRecord) changeOpenEdit(change func(*siteEdit)) {
	if n := len(r.Edits); n > 0 && r.Edits[n-1].Last == 0 {
		r.Edits = slices.Clone(r.Edits) // renderings share the slice
		change(&r.Edits[n-1])
	}
}
