package sites

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// A release changes every site twice, once to assign it and once for its report. These changes are edits: functions that
// work on a site in memory. A transaction reads the versions of all its sites with one query, runs the edits, and writes
// the rows that differ. On Postgres the number of round trips therefore does not grow with the number of sites, which
// matters because one lock orders the transactions of all replicas.

// draft is a site that is being edited. It shares maps and slices with its record: replace them, never write into them.
type draft struct {
	id   int64
	site api.Site
	details
	edited  bool // the metadata or the spec may have changed
	touched bool // the site gets a new version even if nothing has changed
	extra   []statement
}

// statement is a write whose result nobody needs.
type statement struct {
	query string
	args  []any
}

// edit is a job that changes sites through drafts.
type edit struct {
	names       []string
	withDetails bool // without, apply must leave the draft's details alone
	// apply is called with the index of each named site that exists. An error discards the changes to all of them.
	apply func(ctx context.Context, t *tx, i int, d *draft) error
}

func (s *Store) edit(ctx context.Context, e edit) error {
	return s.submit(ctx, &job{edit: &e})
}

// editOne edits a single site. Errors: ErrNotFound, apply's.
func (s *Store) editOne(ctx context.Context, name string, withDetails bool, apply func(context.Context, *tx, *draft) error) error {
	found := false
	err := s.edit(ctx, edit{[]string{name}, withDetails, func(ctx context.Context, t *tx, _ int, d *draft) error {
		found = true
		return apply(ctx, t, d)
	}})
	if err == nil && !found {
		return ErrNotFound
	}
	return err
}

// runEdits runs a batch's edits in order, writes the outcome, and returns the records to cache after the commit.
func (t *tx) runEdits(ctx context.Context, batch []*job, results []error) ([]*record, error) {
	withDetails := map[string]bool{}
	for i, j := range batch {
		if j.edit != nil && results[i] == nil {
			for _, name := range j.edit.names {
				withDetails[name] = withDetails[name] || j.edit.withDetails
			}
		}
	}
	if len(withDetails) == 0 {
		return nil, nil
	}
	records, err := t.read(ctx, withDetails)
	if err != nil {
		return nil, err
	}
	drafts := make(map[string]*draft, len(records))
	for _, r := range records {
		d := &draft{id: r.id, site: *r.site}
		if r.details != nil {
			d.details = *r.details
		}
		drafts[r.site.Name] = d
	}
	for i, j := range batch {
		if j.edit != nil && results[i] == nil {
			results[i] = j.edit.run(ctx, t, drafts)
		}
	}
	for i, r := range records {
		if records[i], err = t.save(r, drafts[r.site.Name]); err != nil {
			return nil, fmt.Errorf("site %s: %w", r.site.Name, err)
		}
	}
	return records, nil
}

func (t *tx) read(ctx context.Context, withDetails map[string]bool) ([]*record, error) {
	names := slices.Collect(maps.Keys(withDetails))
	records, ok := t.feed.recordsAt(t.lastVersion, names)
	if !ok {
		var err error
		if records, err = t.db.current(ctx, t, names); err != nil {
			return nil, err
		}
	}
	var plain, detailed []*record
	for _, r := range records {
		if withDetails[r.site.Name] {
			detailed = append(detailed, r)
		} else {
			plain = append(plain, r)
		}
	}
	err := t.db.addDetails(ctx, t, detailed)
	return append(detailed, plain...), err
}

func (e *edit) run(ctx context.Context, t *tx, drafts map[string]*draft) error {
	changed := make(map[string]*draft, len(e.names))
	for i, name := range e.names {
		if changed[name] == nil {
			if drafts[name] == nil {
				continue
			}
			changed[name] = new(*drafts[name])
		}
		if err := e.apply(ctx, t, i, changed[name]); err != nil {
			return err
		}
	}
	maps.Copy(drafts, changed)
	return nil
}

// save queues the writes that turn a record into a draft, and returns the new record.
func (t *tx) save(old *record, d *draft) (*record, error) {
	d.record(provisional, timeline.Seen(&old.site.Status, &d.site.Status, t.exact)...)
	d.record(provisional, timeline.WhileOffline(&old.site.Status, &d.site.Status, t.stopping, t.exact)...)
	t.queued = append(t.queued, d.extra...)
	var before details
	if old.details != nil {
		before = *old.details
	}
	if !d.touched && !d.edited && d.desired == before.desired && reflect.DeepEqual(&d.site.Status, &old.site.Status) {
		return old, nil
	}
	version := t.version()
	r := &record{id: old.id, version: version}
	if old.details != nil {
		r.details = new(d.details)
		if d.desired != before.desired {
			t.saveDesired(d.id, d.desired)
		}
		t.saveApps(d.id, before.apps, d.apps)
	}
	if d.edited {
		var err error
		r.site, err = t.saveSite(old.site, &d.site, version)
		return r, err
	}
	r.site = new(d.site)
	r.site.ResourceVersion = strconv.FormatInt(version, 10)
	return r, t.saveStatus(old, r)
}

// saveStatus queues the write of a site whose metadata and spec stay.
func (t *tx) saveStatus(old, r *record) error {
	status, err := json.Marshal(&r.site.Status)
	if err != nil {
		return err
	}
	if t.db.postgres == "" {
		t.queue(updateStatus, r.version, string(status), r.id)
		return nil
	}
	change, err := describeChange(old, r)
	t.queue(updateStatus, r.version, string(status), r.id, change)
	return err
}

// saveSite queues the writes of a whole site, and returns the site as a later read would decode it.
func (t *tx) saveSite(old, site *api.Site, version int64) (*api.Site, error) {
	meta, spec, status, err := parts(site)
	if err != nil {
		return nil, err
	}
	t.queue(`UPDATE sites SET version = ?, meta = ?, spec = ?, status = ? WHERE name = ?`, version, meta, spec, status, old.Name)
	if !maps.Equal(old.Labels, site.Labels) {
		t.queue(`DELETE FROM site_labels WHERE name = ?`, old.Name)
		for k, v := range site.Labels {
			t.queue(`INSERT INTO site_labels (k, v, name) VALUES (?, ?, ?)`, k, v, old.Name)
		}
	}
	return decodeSite(old.Name, version, meta, spec, status)
}

func (t *tx) queue(query string, args ...any) { t.queued = append(t.queued, statement{query, args}) }

// flush runs the queued statements, on Postgres in one round trip.
func (t *tx) flush(ctx context.Context) error {
	if t.db.postgres == "" || len(t.queued) == 0 {
		for _, s := range t.queued {
			if _, err := t.exec(ctx, s.query, s.args...); err != nil {
				return err
			}
		}
		return nil
	}
	return t.conn.Raw(func(driver any) error {
		conn, ok := driver.(*stdlib.Conn)
		if !ok {
			return errors.New("the Postgres driver is not pgx")
		}
		return conn.Conn().SendBatch(ctx, t.db.batchOf(t.queued)).Close()
	})
}
