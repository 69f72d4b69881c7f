package sites

import (
	"context"
	"database/sql"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/internal/retry"
)

// Event is one change of a site. Site is shared by all who get it: nobody changes it.
type Event struct {
	Version int64
	Site    *api.Site // as it is after the change; for a deletion, as it was last
	Deleted bool
	// Before are the labels before the change; nil with Created.
	Before  map[string]string
	Created bool
	// SpecChanged tells that what people decide about the site is not what it was.
	SpecChanged bool
	// CapabilityChanged reports that the site was upgraded, downgraded or adopted, or first reported its version.
	CapabilityChanged bool
}

const (
	ringSize         = 20_000 // events that a watcher may be behind when it starts
	keepRecent       = 1_000  // events that are never compacted
	lagMost          = 5_000  // events that a watcher may be behind while it watches
	channelOfChanges = "atoll_sites"
	pollEvery        = 2 * time.Second // for others' changes, should a notification get lost
	readAtOnce       = 1000
	// minReadInterval lets one query read several commits. Each commit of any replica wakes the feeds of all.
	minReadInterval = 50 * time.Millisecond
	// keepEventsFor is as in the API server's watch cache. Each event holds a copy of its site.
	keepEventsFor = 75 * time.Second
)

// feed tells watchers about changes, its own process's and others'.
type feed struct {
	db      *database
	log     *slog.Logger
	wakes   chan struct{}
	reading chan struct{} // held by the one who reads changes

	mu        sync.Mutex
	seen      int64 // version of the newest event
	oldest    int64 // changes up to this one are not in ring
	ring      []Event
	compactAt int                  // the length of ring
	marks     []mark               // one for each compaction, oldest first
	known     map[string]*api.Site // the sites that are there; nobody changes them
	watchers  map[*Watcher]struct{}
}

// mark says that the events up to a version had happened by a time.
type mark struct {
	version int64
	at      time.Time
}

func newFeed(db *database, log *slog.Logger) *feed {
	return &feed{db: db, log: log, wakes: make(chan struct{}, 1), reading: make(chan struct{}, 1), known: map[string]*api.Site{}, watchers: map[*Watcher]struct{}{}}
}

// load reads all sites, so that later changes are seen as what they are.
func (f *feed) load(ctx context.Context) error {
	if err := f.db.row(ctx, selectVersion).Scan(&f.seen); err != nil {
		return err
	}
	f.oldest = f.seen
	rows, err := f.db.query(ctx, `SELECT id, `+siteColumns+` FROM sites WHERE version <= ?`, f.seen)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		r, err := scanRecord(rows)
		if err != nil {
			return err
		}
		f.db.records.put(r)
		f.known[r.site.Name] = r.site
	}
	return rows.Err()
}

// records returns the cached records of the known sites that only names (nil: all). The feed caches whatever it reads,
// so they are at least as new as the feed.
func (f *feed) records(only map[string]bool) []*record {
	f.mu.Lock()
	defer f.mu.Unlock()
	names := maps.Keys(only)
	if only == nil {
		names = maps.Keys(f.known)
	}
	var all []*record
	for name := range names {
		if r := f.db.records.newest(name); r != nil && f.known[name] != nil && RegionOf(r.site) == "" {
			all = append(all, r)
		}
	}
	return all
}

func (f *feed) kick() {
	select {
	case f.wakes <- struct{}{}:
	default:
	}
}

func (f *feed) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var tick <-chan time.Time
	if f.db.postgres != "" {
		wg.Go(func() { f.listen(ctx) })
		ticker := time.NewTicker(pollEvery)
		defer ticker.Stop()
		tick = ticker.C
	}
	defer f.closeAll()
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.wakes:
		case <-tick:
		}
		if err := f.catchUp(ctx); err != nil && ctx.Err() == nil {
			f.log.Warn("changes of sites cannot be read", "err", err)
			time.AfterFunc(time.Second, f.kick)
		}
		if f.db.postgres != "" && !retry.Sleep(ctx, minReadInterval) {
			return
		}
	}
}

// catchUp returns when what was committed before the call is remembered.
func (f *feed) catchUp(ctx context.Context) error {
	if err := f.lockReading(ctx); err != nil {
		return err
	}
	defer f.unlockReading()
	return f.readAll(ctx, f.db)
}

func (f *feed) lockReading(ctx context.Context) error {
	select {
	case f.reading <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *feed) unlockReading() { <-f.reading }

// readAll reads until no change is left. The caller holds the reading lock.
func (f *feed) readAll(ctx context.Context, from reader) error {
	for {
		if n, err := f.read(ctx, from); err != nil || n < readAtOnce {
			return err
		}
	}
}

// listen waits for other processes' changes.
func (f *feed) listen(ctx context.Context) {
	for ctx.Err() == nil {
		err := f.listenOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		f.log.Warn("not told of other hubs' changes, reading them every few seconds", "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(pollEvery):
		}
	}
}

func (f *feed) listenOnce(ctx context.Context) error {
	conn, err := pgx.Connect(ctx, f.db.postgres)
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	if _, err := conn.Exec(ctx, "LISTEN "+channelOfChanges); err != nil {
		return err
	}
	for {
		if _, err := conn.WaitForNotification(ctx); err != nil {
			return err
		}
		f.kick()
	}
}

// read takes the next changes in the order of their versions and returns how many there were.
func (f *feed) read(ctx context.Context, from reader) (int, error) {
	f.mu.Lock()
	since := f.seen
	f.mu.Unlock()
	events, err := f.changed(ctx, from, since)
	if err != nil {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.apply(events)
	return len(events), nil
}

// apply takes changes in the order of their versions. The caller holds mu and the reading lock.
func (f *feed) apply(events []Event) {
	for _, e := range events {
		before, there := f.known[e.Site.Name]
		e.Created = !there
		if there {
			e.Before, e.SpecChanged = before.Labels, before.Generation != e.Site.Generation
			e.CapabilityChanged = before.Status.AssumedCapability() != e.Site.Status.AssumedCapability() ||
				before.Status.Adopted != e.Site.Status.Adopted || skew.SiteOf(&before.Status) != skew.SiteOf(&e.Site.Status)
		}
		if e.Deleted {
			f.db.records.remove(e.Site.Name, e.Version)
			if !there { // made and deleted since the last reading
				f.seen = e.Version
				continue
			}
			delete(f.known, e.Site.Name)
		} else {
			f.known[e.Site.Name] = e.Site
		}
		f.seen = e.Version
		f.ring = append(f.ring, e)
		for w := range f.watchers {
			w.offer(e)
		}
	}
	if len(f.ring) > f.compactAt {
		f.compact()
	}
	if len(f.ring) > ringSize+ringSize/4 { // cut seldom: cutting moves all
		drop := len(f.ring) - ringSize
		f.oldest = f.ring[drop-1].Version
		f.ring = append([]Event(nil), f.ring[drop:]...)
	}
}

// compact drops the older events that only changed a status which has changed again. Each holds a copy of its site, and a
// watcher may skip states in the middle. The caller holds mu.
func (f *feed) compact() {
	f.expire(time.Now())
	older := max(0, len(f.ring)-keepRecent)
	kept := slices.DeleteFunc(f.ring[:older], func(e Event) bool {
		onlyStatus := !e.Created && !e.Deleted && !e.SpecChanged && !e.CapabilityChanged && maps.Equal(e.Before, e.Site.Labels)
		return onlyStatus && f.known[e.Site.Name] != e.Site
	})
	f.ring = slices.Delete(f.ring, len(kept), older)
	f.compactAt = len(f.ring) + keepRecent
}

// expire drops the events that are older than keepEventsFor, but not the most recent. The caller holds mu.
func (f *feed) expire(now time.Time) {
	expired, drop := int64(0), 0
	for len(f.marks) > 0 && now.Sub(f.marks[0].at) > keepEventsFor {
		expired, f.marks = f.marks[0].version, f.marks[1:]
	}
	f.marks = append(f.marks, mark{f.seen, now})
	for drop < len(f.ring)-keepRecent && f.ring[drop].Version <= expired {
		f.oldest = f.ring[drop].Version
		drop++
	}
	f.ring = slices.Delete(f.ring, 0, drop)
}

// changed reads rows with a higher version. Deleted and living sites come from two tables; both are cut at the same version, so that
// nothing between is skipped when there are more than fit.
func (f *feed) changed(ctx context.Context, from reader, since int64) ([]Event, error) {
	rows, err := from.query(ctx, `SELECT `+f.db.rowColumns()+`, '' FROM sites WHERE version > ?
		UNION ALL SELECT 0, name, version, '', '', '', '', object FROM gone_sites WHERE version > ? ORDER BY 3 LIMIT ?`, since, since, readAtOnce)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var events []Event
	var row siteRow
	var object sql.RawBytes
	columns := append(row.columns(), &object)
	for rows.Next() {
		if err := rows.Scan(columns...); err != nil {
			return nil, err
		}
		e := Event{Version: row.version, Deleted: len(object) > 0}
		if e.Deleted {
			e.Site = &api.Site{}
			if err := json.Unmarshal(object, e.Site); err != nil {
				return nil, err
			}
			e.Site.ResourceVersion = strconv.FormatInt(row.version, 10)
		} else {
			r, err := f.db.recordOf(&row)
			if err != nil {
				return nil, err
			}
			f.db.records.put(r)
			e.Site = r.site
		}
		events = append(events, e)
	}
	return events, rows.Err()
}

func (f *feed) closeAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for w := range f.watchers {
		w.end()
	}
}

// Watcher receives changes in order.
type Watcher struct {
	feed   *feed
	events chan Event
	once   sync.Once
}

// Events is closed when the watcher has fallen behind too far, and when the store closes.
func (w *Watcher) Events() <-chan Event { return w.events }

// Stop ends the watcher.
func (w *Watcher) Stop() {
	w.feed.mu.Lock()
	defer w.feed.mu.Unlock()
	w.end()
}

// end is called with feed.mu held.
func (w *Watcher) end() {
	w.once.Do(func() {
		delete(w.feed.watchers, w)
		close(w.events)
	})
}

func (w *Watcher) offer(e Event) {
	select {
	case w.events <- e:
	default:
		w.end() // it lists again
	}
}

// Watch returns all changes after a version, and the version that they begin to follow. Errors: ErrExpired.
func (s *Store) Watch(after int64) (*Watcher, error) {
	f := s.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	if after < f.oldest {
		return nil, ErrExpired
	}
	return f.watch(after), nil
}

// WatchNow returns the changes after those that Remembered and AllRemembered show.
func (s *Store) WatchNow() *Watcher {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	return s.feed.watch(s.feed.seen)
}

// watch is called with mu held.
func (f *feed) watch(after int64) *Watcher {
	var missed []Event
	for i := len(f.ring); i > 0 && f.ring[i-1].Version > after; i-- {
		missed = f.ring[i-1:]
	}
	w := &Watcher{feed: f, events: make(chan Event, len(missed)+lagMost)}
	for _, e := range missed {
		w.events <- e
	}
	f.watchers[w] = struct{}{}
	return w
}

// Seen is the version of the newest change that watchers were told of.
func (s *Store) Seen() int64 {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	return s.feed.seen
}

// Remembered returns a site as it is in memory: a moment behind the database. Nobody changes it.
func (s *Store) Remembered(name string) (*api.Site, bool) {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	site, ok := s.feed.known[name]
	return site, ok
}

// AllRemembered returns all sites as Remembered does, in no order, and the version that they have reached.
func (s *Store) AllRemembered() (all []*api.Site, version int64) {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	all = make([]*api.Site, 0, len(s.feed.known))
	for _, site := range s.feed.known {
		all = append(all, site)
	}
	return all, s.feed.seen
}

// CountRemembered is how many sites AllRemembered would return.
func (s *Store) CountRemembered() int {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	return len(s.feed.known)
}
