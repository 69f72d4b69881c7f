package sites

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/atollhq/atoll/fleet/api"
)

const siteColumns = `name, version, meta, spec, status`

const selectVersion = `SELECT value FROM counters WHERE name = 'version'`

type scanner interface{ Scan(into ...any) error }

// scanSite reads a row of siteColumns.
func scanSite(row scanner) (*api.Site, error) {
	var name, meta, spec, status string
	var version int64
	if err := row.Scan(&name, &version, &meta, &spec, &status); err != nil {
		if errors.Is(err, sql.ErrNoRows) {
			return nil, ErrNotFound
		}
		return nil, err
	}
	return decodeSite(name, version, meta, spec, status)
}

func decodeSite(name string, version int64, meta, spec, status string) (*api.Site, error) {
	site := &api.Site{}
	if err := errors.Join(json.Unmarshal([]byte(meta), &site.ObjectMeta), json.Unmarshal([]byte(spec), &site.Spec), json.Unmarshal([]byte(status), &site.Status)); err != nil {
		return nil, fmt.Errorf("site %s: its row is damaged: %w", name, err)
	}
	site.ResourceVersion = strconv.FormatInt(version, 10)
	return site, nil
}

// parts writes a site as columns. The version is a column of its own.
func parts(site *api.Site) (meta, spec, status string, err error) {
	m := site.ObjectMeta
	m.ResourceVersion = ""
	var texts [3]string
	for i, v := range []any{m, site.Spec, site.Status} {
		data, err := json.Marshal(v)
		if err != nil {
			return "", "", "", fmt.Errorf("site %s: %w", site.Name, err)
		}
		texts[i] = string(data)
	}
	return texts[0], texts[1], texts[2], nil
}

// Get returns a site. Errors: ErrNotFound.
func (s *Store) Get(ctx context.Context, name string) (*api.Site, error) {
	return scanSite(s.db.row(ctx, `SELECT `+siteColumns+` FROM sites WHERE name = ?`, name))
}

// Page is part of a list.
type Page struct {
	Sites   []api.Site
	Version int64  // of the newest change that the page may contain
	Next    string // name to go on after; empty at the end
}

// List returns sites in the order of their names: those after a name, at most limit (0: all) that the selector takes.
func (s *Store) List(ctx context.Context, selector labels.Selector, after string, limit int64) (Page, error) {
	var page Page
	var db reader = s.db
	if after == "" { // a watch continues from the version of the first page
		snap, err := s.feed.snapshot(ctx)
		if err != nil {
			return page, err
		}
		defer snap.close()
		db = snap
	}
	// The version first: what is committed later may be in a later page, and comes again with a watch from here.
	if err := db.row(ctx, selectVersion).Scan(&page.Version); err != nil {
		return page, err
	}
	from, where, args := `sites`, []string{`sites.name > ?`}, []any{after}
	if k, v, ok := equality(selector); ok {
		from += ` JOIN site_labels l ON l.name = sites.name`
		where = append(where, `l.k = ?`, `l.v = ?`)
		args = append(args, k, v)
	}
	query := `SELECT sites.name, version, meta, spec, status FROM ` + from + ` WHERE ` + strings.Join(where, ` AND `) + ` ORDER BY sites.name`
	if limit > 0 && answered(selector) { // Postgres would send all that follow
		query += ` LIMIT ?`
		args = append(args, limit+1)
	}
	rows, err := db.query(ctx, query, args...)
	if err != nil {
		return page, err
	}
	defer rows.Close()
	var found []*api.Site
	var row siteRow
	columns := []any{&row.name, &row.version, &row.meta, &row.spec, &row.status}
	for rows.Next() {
		if err := rows.Scan(columns...); err != nil {
			return page, err
		}
		r, err := s.db.recordOf(&row)
		if err != nil {
			return page, err
		}
		if selector != nil && !selector.Matches(labels.Set(r.site.Labels)) {
			continue
		}
		if limit > 0 && int64(len(found)) == limit {
			page.Next = found[limit-1].Name
			break
		}
		found = append(found, r.site)
	}
	page.Sites = slices.Grow(page.Sites, len(found))[:len(found)]
	for i, site := range found { // the cache shares them, and a copy is much cheaper than decoding
		site.DeepCopyInto(&page.Sites[i])
	}
	return page, rows.Err()
}

// answered tells whether the database sees to all of a selector.
func answered(selector labels.Selector) bool {
	if selector == nil || selector.Empty() {
		return true
	}
	requirements, _ := selector.Requirements()
	_, _, ok := equality(selector)
	return ok && len(requirements) == 1
}

// equality finds one requirement of a selector that an index answers.
func equality(selector labels.Selector) (k, v string, ok bool) {
	if selector == nil {
		return "", "", false
	}
	requirements, _ := selector.Requirements()
	for _, r := range requirements {
		switch r.Operator() {
		case selection.Equals, selection.DoubleEquals, selection.In:
			if values := r.ValuesUnsorted(); len(values) == 1 {
				return r.Key(), values[0], true
			}
		}
	}
	return "", "", false
}

// Create stores a new site and gives it its version. Errors: ErrExists.
func (s *Store) Create(ctx context.Context, site *api.Site) (*api.Site, error) {
	out := site.DeepCopy()
	err := s.change(ctx, func(ctx context.Context, t *tx) error { return t.create(ctx, out) })
	if err != nil {
		return nil, err
	}
	return out, nil
}

func (t *tx) create(ctx context.Context, site *api.Site) error {
	meta, spec, status, err := parts(site)
	if err != nil {
		return err
	}
	version := t.version()
	n, err := t.exec(ctx, `INSERT INTO sites (name, version, meta, spec, status) VALUES (?, ?, ?, ?, ?) ON CONFLICT (name) DO NOTHING`,
		site.Name, version, meta, spec, status)
	if err != nil {
		return err
	}
	if n == 0 {
		return fmt.Errorf("site %s %w", site.Name, ErrExists)
	}
	site.ResourceVersion = strconv.FormatInt(version, 10)
	if _, err := t.exec(ctx, `DELETE FROM gone_sites WHERE name = ?`, site.Name); err != nil {
		return err
	}
	return t.setLabels(ctx, site.Name, nil, site.Labels)
}

func (t *tx) setLabels(ctx context.Context, name string, old, now map[string]string) error {
	if maps.Equal(old, now) {
		return nil
	}
	if len(old) > 0 {
		if _, err := t.exec(ctx, `DELETE FROM site_labels WHERE name = ?`, name); err != nil {
			return err
		}
	}
	for k, v := range now {
		if _, err := t.exec(ctx, `INSERT INTO site_labels (k, v, name) VALUES (?, ?, ?)`, k, v, name); err != nil {
			return err
		}
	}
	return nil
}

// Update replaces a site that is still at the version that it names. Errors: ErrNotFound, ErrConflict.
func (s *Store) Update(ctx context.Context, site *api.Site) (*api.Site, error) {
	out := site.DeepCopy()
	err := s.change(ctx, func(ctx context.Context, t *tx) error {
		old, err := t.get(ctx, site.Name)
		if err != nil {
			return err
		}
		if old.ResourceVersion != site.ResourceVersion {
			return fmt.Errorf("site %s %w", site.Name, ErrConflict)
		}
		return t.update(ctx, old, out)
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

func (t *tx) get(ctx context.Context, name string) (*api.Site, error) {
	return scanSite(t.row(ctx, `SELECT `+siteColumns+` FROM sites WHERE name = ?`, name))
}

func (t *tx) update(ctx context.Context, old, site *api.Site) error {
	meta, spec, status, err := parts(site)
	if err != nil {
		return err
	}
	version := t.version()
	if _, err := t.exec(ctx, `UPDATE sites SET version = ?, meta = ?, spec = ?, status = ? WHERE name = ?`, version, meta, spec, status, site.Name); err != nil {
		return err
	}
	site.ResourceVersion = strconv.FormatInt(version, 10)
	return t.setLabels(ctx, site.Name, old.Labels, site.Labels)
}

// Modify changes a site as it is now. fn tells whether it changed anything; with nothing changed, nothing is written. Errors: ErrNotFound, fn's.
func (s *Store) Modify(ctx context.Context, name string, fn func(site *api.Site) (changed bool, err error)) error {
	return s.editOne(ctx, name, false, func(_ context.Context, _ *tx, d *draft) error {
		if err := RefuseMirror(&d.site); err != nil {
			return err
		}
		site := d.site.DeepCopy()
		changed, err := fn(site)
		if changed {
			d.site, d.edited = *site, true
		}
		return err
	})
}

// Delete removes a site and all that is known of it, and returns its last state. version, when set, must be its version.
// Errors: ErrNotFound, ErrConflict.
func (s *Store) Delete(ctx context.Context, name, version string) (last *api.Site, err error) {
	err = s.change(ctx, func(ctx context.Context, t *tx) error {
		var err error
		if last, err = t.get(ctx, name); err != nil {
			return err
		}
		if version != "" && last.ResourceVersion != version {
			return fmt.Errorf("site %s %w", name, ErrConflict)
		}
		return t.delete(ctx, last)
	})
	return last, err
}

// keepGone is how many deleted sites are remembered for watchers that come late.
const keepGone = 2000

func (t *tx) delete(ctx context.Context, last *api.Site) error {
	version := t.version()
	last.ResourceVersion = strconv.FormatInt(version, 10)
	object, err := json.Marshal(last)
	if err != nil {
		return err
	}
	for _, step := range []struct {
		query string
		args  []any
	}{
		{`DELETE FROM site_apps WHERE site = (SELECT id FROM sites WHERE name = ?)`, []any{last.Name}},
		{`DELETE FROM site_desired WHERE site = (SELECT id FROM sites WHERE name = ?)`, []any{last.Name}},
		{`DELETE FROM site_secrets WHERE site = (SELECT id FROM sites WHERE name = ?)`, []any{last.Name}},
		{`DELETE FROM site_events WHERE site = (SELECT id FROM sites WHERE name = ?)`, []any{last.Name}},
		{`DELETE FROM site_labels WHERE name = ?`, []any{last.Name}},
		{`DELETE FROM objects WHERE kind = 'site' AND name = ? AND body NOT LIKE '%"revoked":"%'`, []any{last.Name}},
		{`DELETE FROM objects WHERE kind = ? AND name = ?`, []any{string(KindTelemetryMarks), last.Name}},
		{`DELETE FROM objects WHERE kind = 'disk-petitions' AND name = ?`, []any{last.Name}},
		{`DELETE FROM sites WHERE name = ?`, []any{last.Name}},
		{`DELETE FROM gone_sites WHERE name = ? OR version < ?`, []any{last.Name, version - 10*keepGone}},
		{`INSERT INTO gone_sites (name, version, object) VALUES (?, ?, ?)`, []any{last.Name, version, string(object)}},
	} {
		if _, err := t.exec(ctx, step.query, step.args...); err != nil {
			return err
		}
	}
	return nil
}
