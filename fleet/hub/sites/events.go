package sites

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// The sites' timelines are in site_events. The table is no part of the numbered schema, so older hubs work beside it.
// A row's id is a hash of its content, which makes a repeated event harmless. The partial index keeps the cost of
// availability independent of the number of releases.
var eventTables = []string{
	`CREATE TABLE IF NOT EXISTS site_events (site BIGINT NOT NULL, at BIGINT NOT NULL, id BIGINT NOT NULL, origin BIGINT NOT NULL,
		kind TEXT NOT NULL, subject TEXT NOT NULL, state TEXT NOT NULL, note TEXT NOT NULL, actor TEXT NOT NULL,
		PRIMARY KEY (site, at, id)) %ROWS%`,
	`CREATE INDEX IF NOT EXISTS site_events_verdicts ON site_events (site, at, id, origin, state, subject) WHERE origin > 0`,
}

// origin says where a verdict comes from. Other events have 0.
type origin int64

const (
	fromJournal origin = 1 // the site has recorded it
	fromReport  origin = 2 // the hub has derived it from a report
	provisional origin = 3 // the hub's view of an offline site, until the site's own record arrives
)

const (
	intoEvents   = `INSERT INTO site_events (site, at, id, origin, kind, subject, state, note, actor) `
	insertEvent  = intoEvents + `VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING`
	insertEvents = intoEvents + `SELECT * FROM unnest($1::bigint[], $2::bigint[], $3::bigint[], $4::bigint[], $5::text[], $6::text[],
		$7::text[], $8::text[], $9::text[]) ON CONFLICT DO NOTHING`

	// A derived verdict shows that the site kept no record at that time, as during a downgrade.
	dropProvisional = `DELETE FROM site_events WHERE site = ? AND origin > 0 AND origin = 3 AND at >= ?
		AND at >= coalesce((SELECT max(at) FROM site_events WHERE site = ? AND origin > 0 AND origin = 2), 0)`

	// The last verdict before the cut stays, because it says what held afterwards.
	trimEvents = `DELETE FROM site_events WHERE site = ? AND at < ?
		AND (origin = 0 OR at < (SELECT max(at) FROM site_events WHERE site = ? AND origin > 0 AND at < ?))`
	capEvents = `DELETE FROM site_events WHERE site = ?
		AND at < (SELECT at FROM site_events WHERE site = ? ORDER BY at DESC LIMIT 1 OFFSET ?)`
	// capEvery is how many events a site adds, on average, between two checks of their number.
	capEvery = 1000
)

func (d *database) prepareEvents(ctx context.Context) error {
	rows := "WITHOUT ROWID"
	if d.postgres != "" {
		var exists bool
		// CREATE INDEX would wait for all writers even if the index exists.
		if err := d.row(ctx, `SELECT to_regclass('site_events_verdicts') IS NOT NULL`).Scan(&exists); err != nil || exists {
			return err
		}
		rows = ""
	}
	return d.ensureTable(ctx, strings.ReplaceAll(strings.Join(eventTables, "; "), "%ROWS%", rows))
}

// record queues events with the draft's other writes.
func (d *draft) record(from origin, events ...wire.Event) {
	d.extra = slices.Clip(d.extra) // an edit that fails leaves the draft before it as it was
	for _, e := range events {
		of := from
		if e.Kind != timeline.Verdict || e.State == "" {
			of, e.State = 0, ""
		}
		hash := fnv.New32a()
		_, _ = fmt.Fprint(hash, e.Kind, e.Subject, e.Text, e.By)
		d.extra = append(d.extra, statement{insertEvent, []any{
			d.id, e.Time.UnixMilli(), int64(hash.Sum32()), int64(of), e.Kind, e.Subject, string(e.State), e.Text, e.By,
		}})
	}
	if len(events) > 0 && rand.IntN(capEvery) < len(events) {
		d.extra = append(d.extra, statement{capEvents, []any{d.id, d.id, int64(timeline.KeepEvents)}})
	}
}

// recordReport stores the site's own events, or else those that follow from the change of its status.
func (d *draft) recordReport(before *api.SiteStatus, r *wire.Report, now time.Time) {
	if r.History == nil {
		d.record(fromReport, timeline.Reported(before, &d.site.Status, now)...)
		return
	}
	// Whole minutes, so that an event gets the same time when the site repeats it.
	var behind time.Duration
	if !r.Time.IsZero() && now.Sub(r.Time).Abs() >= time.Minute {
		behind = now.Sub(r.Time).Round(time.Minute)
	}
	if since := r.History.CompleteSince; !since.IsZero() && d.site.Status.Phase == api.PhaseConnected {
		d.extra = append(slices.Clip(d.extra), statement{dropProvisional, []any{d.id, since.Add(behind).UnixMilli(), d.id}})
	}
	events := slices.Clone(r.History.Events)
	for i := range events {
		if events[i].Time = events[i].Time.Add(behind); events[i].Time.After(now) {
			events[i].Time = now.Add(time.Duration(i-len(events)) * time.Millisecond) // in order
		}
	}
	d.record(fromJournal, events...)
}

// SiteEvent is an event for the timeline of a named site.
type SiteEvent struct {
	Site string
	wire.Event
}

// AddEvents stores events that the hub has seen. Those of unknown sites and of mirrors are left out.
func (s *Store) AddEvents(ctx context.Context, events []SiteEvent) error {
	for some := range slices.Chunk(events, mostPerTransaction) {
		names := make([]string, len(some))
		for i := range some {
			names[i] = some[i].Site
		}
		err := s.edit(ctx, edit{names: names, apply: func(_ context.Context, _ *tx, i int, d *draft) error {
			if RegionOf(&d.site) == "" {
				d.record(fromReport, some[i].Event)
			}
			return nil
		}})
		if err != nil {
			return fmt.Errorf("store events of sites: %w", err)
		}
	}
	return nil
}

// EventQuery selects a part of a timeline.
type EventQuery struct {
	Since    time.Time
	Kinds    []string // all when empty
	Continue string   // of the previous page
	Limit    int
}

// Events returns a page of a site's timeline, and the position of the next, if any. Errors: ErrNotFound.
func (s *Store) Events(ctx context.Context, site string, q EventQuery) (events []wire.Event, next string, err error) {
	var siteID int64
	if err := s.db.row(ctx, `SELECT id FROM sites WHERE name = ?`, site).Scan(&siteID); errors.Is(err, sql.ErrNoRows) {
		return nil, "", ErrNotFound
	} else if err != nil {
		return nil, "", err
	}
	at, id := int64(math.MaxInt64), int64(0)
	if q.Continue != "" {
		if _, err := fmt.Sscanf(q.Continue, "%d-%d", &at, &id); err != nil {
			return nil, "", fmt.Errorf("the position %.40q is %w", q.Continue, ErrExpired)
		}
	}
	since := max(q.Since.UnixMilli(), s.now().Add(-timeline.KeepFor).UnixMilli())
	// The hub's assumption about an offline site would repeat the event "offline".
	query := `SELECT at, id, kind, subject, state, note, actor FROM site_events
		WHERE site = ? AND at >= ? AND at <= ? AND (at < ? OR id < ?) AND NOT (origin = 3 AND subject = '` + timeline.CauseOffline + `')`
	args := []any{siteID, since, at, at, id}
	if len(q.Kinds) > 0 {
		in, arg := oneOf(s.db, q.Kinds)
		query, args = query+` AND kind`+in, append(args, arg)
	}
	rows, err := s.db.query(ctx, query+` ORDER BY at DESC, id DESC LIMIT ?`, append(args, q.Limit+1)...)
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		if len(events) == q.Limit {
			return events, fmt.Sprintf("%d-%d", at, id), nil
		}
		var e wire.Event
		if err := rows.Scan(&at, &id, &e.Kind, &e.Subject, &e.State, &e.Text, &e.By); err != nil {
			return nil, "", err
		}
		e.Time = time.UnixMilli(at).UTC()
		events = append(events, e)
	}
	return events, "", rows.Err()
}

// Verdicts returns the verdicts of some hundred sites, oldest first and without texts, from the one that held at a time.
func (s *Store) Verdicts(ctx context.Context, names []string, from time.Time) (map[string][]wire.Event, error) {
	in, arg := oneOf(s.db, names)
	rows, err := s.db.query(ctx, `SELECT s.name, e.at, e.state, e.subject FROM sites s CROSS JOIN site_events e
		WHERE s.name`+in+` AND e.site = s.id AND e.origin > 0
		AND e.at >= coalesce((SELECT max(at) FROM site_events WHERE site = s.id AND origin > 0 AND at <= ?), 0)
		ORDER BY s.name, e.at, e.id`, arg, from.UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("read the sites' verdicts: %w", err)
	}
	defer func() { _ = rows.Close() }()
	verdicts := map[string][]wire.Event{}
	for rows.Next() {
		var name string
		var at int64
		var e wire.Event
		if err := rows.Scan(&name, &at, &e.State, &e.Subject); err != nil {
			return nil, err
		}
		e.Time = time.UnixMilli(at).UTC()
		verdicts[name] = append(verdicts[name], e)
	}
	return verdicts, rows.Err()
}

// TrimEvents deletes the events that are older than timeline.KeepFor.
func (s *Store) TrimEvents(ctx context.Context) error {
	all, _ := s.AllRemembered()
	var names []string
	for _, site := range all {
		if RegionOf(site) == "" {
			names = append(names, site.Name)
		}
	}
	cut := s.now().Add(-timeline.KeepFor).UnixMilli()
	for some := range slices.Chunk(names, mostPerTransaction) {
		err := s.edit(ctx, edit{names: some, apply: func(_ context.Context, _ *tx, _ int, d *draft) error {
			d.extra = append(slices.Clip(d.extra), statement{trimEvents, []any{d.id, cut, d.id, cut}})
			return nil
		}})
		if err != nil {
			return fmt.Errorf("delete old events of sites: %w", err)
		}
	}
	return nil
}
