package sites

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// In a release the leader assigns a site and another replica stores the site's report, so each would read a row for
// every app after the other's write. On PostgreSQL an edit therefore describes itself in the column last_change, and a
// replica that has cached the version before derives the new record from that. The column is only a shortcut: if it
// does not lead from the cached version to the row's, as after any write of an older replica, the rows are read.

// lastChange is the column last_change. It also says that the metadata and the spec are unchanged.
type lastChange struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Details is a detailsChange, or absent if that was too long. Replicas that do not serve the site never decode it.
	Details json.RawMessage `json:"details,omitempty"`
}

// maxChangeBytes suffices for a few apps. A longer text would be in every later read of the row.
const maxChangeBytes = 1 << 10

// detailsChange has the new content of the rows that changed.
type detailsChange struct {
	Desired *desiredChange   `json:"desired,omitempty"`
	Apps    []wire.AppStatus `json:"apps,omitempty"`
	Gone    []string         `json:"gone,omitempty"`
}

type desiredChange struct {
	Generation int64   `json:"generation"`
	Issued     int64   `json:"issued"`
	Release    string  `json:"release"`
	Commit     string  `json:"commit"`
	Vector     []byte  `json:"vector"`
	Own        *string `json:"own,omitempty"` // nil if unchanged: the variables are most of the row
	Apart      string  `json:"apart,omitempty"`
	Given      string  `json:"given,omitempty"`
	Terms      string  `json:"terms,omitempty"`
}

// addChangeColumn is no part of the numbered schema: only PostgreSQL has the column, and older hubs work beside it.
func (d *database) addChangeColumn(ctx context.Context) error {
	var exists bool
	err := d.row(ctx, `SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'sites'::regclass AND attname = 'last_change')`).Scan(&exists)
	if err != nil || exists { // ALTER TABLE would wait for a running dump, and all replicas behind it
		return err
	}
	return d.ensureTable(ctx, `ALTER TABLE sites ADD COLUMN IF NOT EXISTS last_change TEXT NOT NULL DEFAULT ''`)
}

// describeChange returns the column last_change for two records of a site that differ only in status and details.
func describeChange(before, after *record) (string, error) {
	var c detailsChange
	if before.details != nil {
		c = diffDetails(before.details, after.details)
	}
	text, err := json.Marshal(c)
	if err != nil || len(text) > maxChangeBytes { // a site may report a time that JSON cannot hold
		text = nil
	}
	text, err = json.Marshal(lastChange{From: before.version, To: after.version, Details: text})
	return string(text), err
}

func diffDetails(before, after *details) (c detailsChange) {
	if r := after.desired; r != before.desired {
		c.Desired = &desiredChange{r.generation, r.issued, r.release, r.commit, []byte(r.vector), nil, r.apart, r.given, r.terms}
		if r.own != before.desired.own {
			c.Desired.Own = &r.own
		}
	}
	c.Apps, c.Gone = after.apps.since(before.apps)
	return c
}

func (c *detailsChange) applyTo(before *details) *details {
	after := new(*before)
	if r := c.Desired; r != nil {
		after.desired = desiredRow{r.Generation, r.Issued, r.Release, r.Commit, string(r.Vector), before.desired.own, r.Apart, r.Given, r.Terms}
		if r.Own != nil {
			after.desired.own = *r.Own
		}
	}
	if len(c.Apps)+len(c.Gone) > 0 {
		after.apps = slices.Clone(before.apps)
	}
	for _, a := range c.Apps {
		after.apps = after.apps.set(a)
	}
	for _, name := range c.Gone {
		after.apps = after.apps.remove(name)
	}
	return after
}

// siteRow is a row of sites, valid until the next is scanned.
type siteRow struct {
	id, version                int64
	name                       string
	meta, spec, status, change sql.RawBytes
}

// rowColumns selects a siteRow.
func (d *database) rowColumns() string {
	if d.postgres == "" {
		return `id, ` + siteColumns + `, ''`
	}
	return `id, ` + siteColumns + `, last_change`
}

func (r *siteRow) columns() []any {
	return []any{&r.id, &r.name, &r.version, &r.meta, &r.spec, &r.status, &r.change}
}

// recordOf returns a row's record, and decodes as little as the cache allows. The caller caches it if it is committed.
func (d *database) recordOf(row *siteRow) (r *record, err error) {
	cached := d.records.newest(row.name)
	if cached != nil && cached.version == row.version {
		return cached, nil
	}
	r = &record{id: row.id, version: row.version}
	var change lastChange
	if cached == nil || json.Unmarshal(row.change, &change) != nil || change.From != cached.version || change.To != row.version {
		r.site, err = decodeSite(row.name, row.version, string(row.meta), string(row.spec), string(row.status))
		return r, err
	}
	r.site = &api.Site{ObjectMeta: cached.site.ObjectMeta, Spec: cached.site.Spec}
	r.site.ResourceVersion = strconv.FormatInt(row.version, 10)
	if err := json.Unmarshal(row.status, &r.site.Status); err != nil {
		return nil, fmt.Errorf("site %s: its row is damaged: %w", row.name, err)
	}
	var c detailsChange
	if cached.details != nil && json.Unmarshal(change.Details, &c) == nil {
		r.details = c.applyTo(cached.details)
	}
	return r, nil
}
