package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/versioned"
)

// A site draws its apps from several releases, and each release renders the site as its own commit declares the site.
// That is what lets a change of many site files go in waves. Two cases need a record besides:
//
//   - A release that does not declare the site renders the Site object, which a later commit overwrites at once.
//   - The edit of one site must also reach the apps that the site has from older releases.

const (
	kindSiteInputs   sites.Kind       = "site-inputs" // one row, which maps sites to their inputRecord
	siteInputsRow                     = "all"
	siteInputsFormat versioned.Format = 1
	// maxEdits bounds one site's record. The oldest edit matters only to a release that is older still.
	maxEdits = 50
)

type inputRecord struct {
	UID string `json:"uid"` // a site that is created again under the same name starts afresh
	// Undeclared is the site as it was before commits first changed it, for releases that do not declare the site.
	Undeclared *inputs    `json:"undeclared,omitempty"`
	Edits      []siteEdit `json:"edits,omitempty"` // oldest first
}

type inputRecords struct {
	Sites map[string]inputRecord `json:"sites"`
}

// siteInputs returns the records, which nobody changes.
func (c *Catalog) siteInputs(ctx context.Context) (map[string]inputRecord, error) {
	c.inputsMu.Lock()
	defer c.inputsMu.Unlock()
	if c.inputs != nil {
		return c.inputs, nil
	}
	records, err := c.readSiteInputs(ctx)
	c.inputs = records
	return records, err
}

func (c *Catalog) readSiteInputs(ctx context.Context) (map[string]inputRecord, error) {
	stored := inputRecords{Sites: map[string]inputRecord{}}
	body, err := c.cfg.Sites.Object(ctx, kindSiteInputs, siteInputsRow)
	if err == nil {
		err = siteInputsFormat.Check("the record", body)
	}
	if err == nil {
		err = json.Unmarshal(body, &stored)
	}
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return nil, fmt.Errorf("read the sites' earlier labels and variables: %w", err)
	}
	return stored.Sites, nil
}

func (c *Catalog) setSiteInputs(records map[string]inputRecord) {
	c.inputsMu.Lock()
	defer c.inputsMu.Unlock()
	c.inputs = records
}

// changeInputs needs the lock of package desired.
func (c *Catalog) changeInputs(ctx context.Context, of []*api.Site, change func(*api.Site, *inputRecord)) error {
	records, err := c.siteInputs(ctx)
	if err != nil || len(of) == 0 {
		return err
	}
	records = maps.Clone(records)
	maps.DeleteFunc(records, func(name string, r inputRecord) bool { return !c.isOf(name, r) })
	for _, site := range of {
		record := records[site.Name]
		record.UID = string(site.UID)
		change(site, &record)
		records[site.Name] = record
	}
	err = c.cfg.Sites.ChangeObject(ctx, kindSiteInputs, siteInputsRow, func([]byte) ([]byte, error) {
		return siteInputsFormat.Marshal(inputRecords{records})
	})
	if err != nil {
		c.setSiteInputs(nil) // the write may have succeeded
		return fmt.Errorf("store the sites' earlier labels and variables: %w", err)
	}
	c.setSiteInputs(records)
	return nil
}

func (c *Catalog) isOf(name string, r inputRecord) bool {
	site, exists := c.cfg.Sites.Remembered(name)
	return exists && string(site.UID) == r.UID
}

// FreezeSites keeps the existing releases rendering some sites as they are now, and closes their edits. Call it before
// a commit overwrites their labels, variables or time zones.
func (c *Catalog) FreezeSites(ctx context.Context, before []*api.Site) error {
	newest := c.Get(c.Newest()).Number
	return c.changeInputs(ctx, before, func(site *api.Site, r *inputRecord) {
		r.changeOpenEdit(func(e *siteEdit) { e.Last = newest })
		if r.Undeclared == nil {
			r.Undeclared = new(difference(&repo.Site{}, declarationOf(site), newest))
		}
	})
}

// RecordEdit applies to a release and all older ones what the next commit changes in one site's file.
func (c *Catalog) RecordEdit(ctx context.Context, release string, next *repo.Site) error {
	entry := c.Get(release)
	fleet, err := c.sharedFleetAt(ctx, entry)
	if err != nil {
		return err
	}
	site, err := c.cfg.Sites.Get(ctx, next.Name)
	if err != nil || site.Spec.Pin != "" { // a pin keeps the site's file too
		return err
	}
	return c.changeInputs(ctx, []*api.Site{site}, func(_ *api.Site, r *inputRecord) {
		was := fleet.Site(next.Name)
		if was == nil {
			was = r.Undeclared.applyTo(&repo.Site{})
		}
		r.Edits = slices.Clone(r.Edits[max(0, len(r.Edits)-maxEdits+1):])
		r.Edits = slices.DeleteFunc(r.Edits, func(e siteEdit) bool { return e.UpTo == entry.Number }) // of an earlier try
		was = r.edit(was, entry.Number)
		r.Edits = append(r.Edits, siteEdit{inputs: difference(was, next, entry.Number), Reverse: new(difference(next, was, 0))})
	})
}

// withInputs applies the records to the declared sites and the targets of one release. It changes neither argument.
func (c *Catalog) withInputs(ctx context.Context, e Entry, fleet *repo.Fleet, targets []render.Site) ([]*repo.Site, []render.Site, error) {
	records, err := c.siteInputs(ctx)
	if err != nil || len(records) == 0 {
		return fleet.Sites, targets, err
	}
	declared, targets := slices.Clone(fleet.Sites), slices.Clone(targets)
	for i, site := range declared {
		if r := records[site.Name]; len(r.Edits) > 0 && c.isOf(site.Name, r) {
			declared[i] = r.edit(site, e.Number)
		}
	}
	for i := range targets {
		t := &targets[i]
		r := records[t.Name]
		if r.Undeclared == nil || e.Number > r.Undeclared.UpTo || fleet.Site(t.Name) != nil || !c.isOf(t.Name, r) {
			continue
		}
		site := r.edit(r.Undeclared.applyTo(&repo.Site{}), e.Number)
		t.Labels, t.TimeZone, t.Variables = site.Labels, site.TimeZone, maps.Clone(t.Variables)
		clear(t.Variables)
		for name, v := range site.Variables {
			t.Variables[name] = v.Value
		}
	}
	return declared, targets, nil
}

func (r inputRecord) edit(site *repo.Site, release int64) *repo.Site {
	for _, edit := range r.Edits {
		site = edit.inRelease(site, release)
	}
	return site
}
