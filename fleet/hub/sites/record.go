package sites

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/api"
)

// record is the decoded form of a site's rows at one resource version. It never changes.
//
// Every write to any of a site's rows gives the site a new version. So one cheap query for the version shows whether a
// cached record is current, whichever replica wrote last, and the database remains the only source of truth.
type record struct {
	id, version int64
	site        *api.Site
	details     *details // nil until something needs them
}

// details are a site's rows in site_desired and site_apps.
type details struct {
	desired desiredRow
	apps    reportedApps
}

// recordCache holds the newest known record of each site. It only takes committed state, because a transaction that is
// rolled back leaves its versions to the next one.
type recordCache struct {
	mu     sync.Mutex
	byName map[string]*record
}

func (c *recordCache) get(name string, version int64) *record {
	if r := c.newest(name); r != nil && r.version == version {
		return r
	}
	return nil
}

func (c *recordCache) newest(name string) *record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byName[name]
}

func (c *recordCache) put(r *record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.byName[r.site.Name]
	if old == nil || old.version < r.version || (old.version == r.version && old.details == nil) {
		c.byName[r.site.Name] = r
	}
}

// remove forgets a site that was deleted at a version, unless it has been created again since.
func (c *recordCache) remove(name string, version int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.byName[name]; r != nil && r.version < version {
		delete(c.byName, name)
	}
}

// DropCache makes the store read the sites' assignments and reports again. A replica calls it when it becomes the
// leader: during a rolling upgrade, an older leader may have changed an assignment without giving the site a new version.
func (s *Store) DropCache() {
	c := &s.db.records
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, r := range c.byName {
		c.byName[name] = &record{id: r.id, version: r.version, site: r.site}
	}
}

// source runs constant queries: the database, or a write transaction.
type source interface {
	rows(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// eachRow calls scan for every row of a query.
func eachRow(ctx context.Context, from source, query string, arg any, scan func(*sql.Rows) error) error {
	rows, err := from.rows(ctx, query, arg)
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // Err reports what went wrong
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// oneOf returns a condition on a column, and its argument. The text does not depend on the values, so the statement is
// parsed once.
func oneOf[T string | int64](d *database, values []T) (condition string, arg any) {
	switch {
	case len(values) == 1:
		return ` = ?`, values[0]
	case d.postgres != "":
		return ` = ANY(?)`, values
	}
	text, _ := json.Marshal(values) // strings and numbers always encode
	return ` IN (SELECT value FROM json_each(?))`, string(text)
}

// current returns the records of those of the named sites that exist. It reads only what the cache lacks.
func (d *database) current(ctx context.Context, from source, names []string) ([]*record, error) {
	var found []*record
	var stale []string
	var name string
	var version int64
	in, arg := oneOf(d, names)
	err := eachRow(ctx, from, `SELECT name, version FROM sites WHERE name`+in, arg, func(rows *sql.Rows) error {
		if err := rows.Scan(&name, &version); err != nil {
			return err
		}
		if r := d.records.get(name, version); r != nil {
			found = append(found, r)
		} else {
			stale = append(stale, name)
		}
		return nil
	})
	if err == nil && len(stale) > 0 {
		in, names := oneOf(d, stale)
		var row siteRow
		err = eachRow(ctx, from, `SELECT `+d.rowColumns()+` FROM sites WHERE name`+in, names, func(rows *sql.Rows) error {
			if err := rows.Scan(row.columns()...); err != nil {
				return err
			}
			r, err := d.recordOf(&row)
			found = append(found, r)
			return err
		})
	}
	return found, err
}

// scanRecord reads a row of id and siteColumns.
func scanRecord(row scanner) (r *record, err error) {
	r = &record{}
	var name, meta, spec, status string
	if err := row.Scan(&r.id, &name, &r.version, &meta, &spec, &status); err != nil {
		return nil, err
	}
	r.site, err = decodeSite(name, r.version, meta, spec, status)
	return r, err
}

// addDetails replaces the records that lack details. Outside a transaction the details may be newer than the record's
// version, which is harmless: the feed is about to replace that record.
func (d *database) addDetails(ctx context.Context, from source, records []*record) error {
	byID := map[int64]*details{}
	for i, r := range records {
		if r.details == nil {
			byID[r.id] = &details{}
			records[i] = &record{id: r.id, version: r.version, site: r.site, details: byID[r.id]}
		}
	}
	if len(byID) == 0 {
		return nil
	}
	in, ids := oneOf(d, slices.Sorted(maps.Keys(byID)))
	var id int64
	err := eachRow(ctx, from, `SELECT site, `+desiredColumns+` FROM site_desired WHERE site`+in, ids, func(rows *sql.Rows) error {
		row, err := scanDesired(prefixed{rows, &id})
		if err == nil {
			byID[id].desired = row
		}
		return err
	})
	if err != nil {
		return err
	}
	return eachRow(ctx, from, `SELECT site, `+appColumns+` FROM site_apps WHERE site`+in+` ORDER BY site, app`, ids, func(rows *sql.Rows) error {
		app, err := scanApp(prefixed{rows, &id})
		if err == nil {
			byID[id].apps = append(byID[id].apps, compact(app))
		}
		return err
	})
}

// prefixed scans a column before the others.
type prefixed struct {
	row   scanner
	first any
}

func (p prefixed) Scan(into ...any) error { return p.row.Scan(append([]any{p.first}, into...)...) }

// recordsAtOnce is how many sites one query reads.
const recordsAtOnce = 500

// eachRecord calls do with the current records of the sites that only names (nil: all), in the order of their names.
func (s *Store) eachRecord(ctx context.Context, only map[string]bool, withDetails bool, do func(*record) error) error {
	if err := s.feed.catchUp(ctx); err != nil {
		return err
	}
	all := s.feed.records(only)
	slices.SortFunc(all, func(a, b *record) int { return strings.Compare(a.site.Name, b.site.Name) })
	for records := range slices.Chunk(all, recordsAtOnce) {
		err := ctx.Err()
		if err == nil && withDetails {
			err = s.db.loadDetails(ctx, records)
		}
		for i := 0; i < len(records) && err == nil; i++ {
			err = do(records[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// loadDetails is addDetails outside a transaction, so the outcome can be cached.
func (d *database) loadDetails(ctx context.Context, records []*record) error {
	if !slices.ContainsFunc(records, func(r *record) bool { return r.details == nil }) {
		return nil
	}
	if err := d.addDetails(ctx, d, records); err != nil {
		return err
	}
	for _, r := range records {
		d.records.put(r)
	}
	return nil
}

// Current returns the sites that only names (nil: all) as the database has them now, in the order of their names. It is
// much cheaper than List, because the sites are shared: callers must not change them.
func (s *Store) Current(ctx context.Context, only map[string]bool) (all []*api.Site, err error) {
	err = s.eachRecord(ctx, only, false, func(r *record) error {
		all = append(all, r.site)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the sites: %w", err)
	}
	return all, nil
}
