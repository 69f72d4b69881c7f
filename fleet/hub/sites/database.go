package sites

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // driver "pgx"
	"k8s.io/utils/lru"
	_ "modernc.org/sqlite" // driver "sqlite"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// database hides what differs between SQLite and Postgres. Queries are written with ? and are the same for both.
type database struct {
	read     *sql.DB
	write    *sql.DB // one connection when it is SQLite: it has one writer at a time
	postgres string  // its URL, or nothing

	rowStmts sync.Map   // *sql.Stmt on read, by query
	vectors  *lru.Cache // []vectorApp by digest: they never change
	records  recordCache
	lookups  lookups
	// written is the version counter, or higher while a commit is under way or has failed. Only with SQLite, which has no
	// other writer, does it show whether the feed is current.
	written atomic.Int64

	// Of the goroutine that writes, alone:
	conn  *sql.Conn            // to SQLite
	stmts map[string]*sql.Stmt // on conn
}

func openDatabase(ctx context.Context, cfg Config) (*database, error) {
	d := &database{postgres: cfg.Postgres, stmts: map[string]*sql.Stmt{}, vectors: lru.New(mostVectors)}
	d.records.byName = map[string]*record{}
	d.lookups.turn = make(chan struct{}, 1)
	var err error
	if cfg.Postgres != "" {
		if d.read, err = sql.Open("pgx", cfg.Postgres); err != nil {
			return nil, remedy.Wrap(fmt.Errorf("open the database of sites: %w", err), "write it as postgres://user:password@host:5432/database")
		}
		d.read.SetMaxOpenConns(8)
		d.read.SetMaxIdleConns(8) // or every burst of requests would open new connections
		d.write = d.read
	} else {
		// What is sorted and taken back stays in memory: the hub's image has no folder for temporary files. Caches are small: each of five
		// connections has one, which takes twice what it holds, and those of readers are emptied by every commit.
		query := url.Values{"_pragma": {"journal_mode(WAL)", "synchronous(FULL)", "busy_timeout(10000)", "foreign_keys(ON)", "cache_size(-2000)", "temp_store(MEMORY)"}, "_txlock": {"immediate"}}
		dsn := (&url.URL{Scheme: "file", OmitHost: true, Path: cfg.Path, RawQuery: query.Encode()}).String()
		if d.write, err = sql.Open("sqlite", dsn); err != nil {
			return nil, fmt.Errorf("open %s: %w", cfg.Path, err)
		}
		d.write.SetMaxOpenConns(1)
		if d.read, err = sql.Open("sqlite", dsn); err != nil {
			return nil, fmt.Errorf("open %s: %w", cfg.Path, err)
		}
		d.read.SetMaxOpenConns(4)
		d.read.SetMaxIdleConns(4)
	}
	if err = d.migrate(ctx); err == nil && cfg.Postgres != "" {
		err = d.addChangeColumn(ctx)
	}
	if err == nil {
		err = d.prepareEvents(ctx)
	}
	if err != nil {
		_ = d.close()
		what := cfg.Path
		if cfg.Postgres != "" {
			what = "Postgres"
		}
		if err = fmt.Errorf("prepare the database of sites in %s: %w", what, err); remedy.Of(err) == "" {
			err = remedy.Wrap(err, "check that it can be reached and written")
		}
		return nil, err
	}
	return d, nil
}

func (d *database) close() error {
	if d.conn != nil {
		_ = d.conn.Close()
	}
	err := d.read.Close()
	if d.write != d.read {
		err = errors.Join(err, d.write.Close())
	}
	return err
}

// q writes a query in the form of the database.
func (d *database) q(query string) string {
	if d.postgres == "" || !strings.Contains(query, "?") {
		return query
	}
	var b strings.Builder
	n := 0
	for _, r := range query {
		if r == '?' {
			n++
			b.WriteString("$" + strconv.Itoa(n))
			continue
		}
		b.WriteRune(r)
	}
	return b.String()
}

func (d *database) query(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	return d.read.QueryContext(ctx, d.q(query), args...)
}

// row reads a single row. The query is a constant: SQLite keeps it parsed.
func (d *database) row(ctx context.Context, query string, args ...any) scanner {
	if d.postgres != "" {
		return d.read.QueryRowContext(ctx, d.q(query), args...)
	}
	s, err := d.prepared(ctx, query)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return failedRow{err}
	}
	return s.QueryRowContext(brief(ctx), args...)
}

// rows is row for a few hundred rows at most.
func (d *database) rows(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	if d.postgres != "" {
		return d.query(ctx, query, args...)
	}
	s, err := d.prepared(ctx, query)
	if err != nil {
		return nil, err
	}
	return s.QueryContext(brief(ctx), args...)
}

func (d *database) prepared(ctx context.Context, query string) (*sql.Stmt, error) {
	kept, ok := d.rowStmts.Load(query)
	if !ok {
		s, err := d.read.PrepareContext(ctx, query)
		if err != nil {
			return nil, err
		}
		if kept, ok = d.rowStmts.LoadOrStore(query, s); ok {
			_ = s.Close()
		}
	}
	return kept.(*sql.Stmt), nil
}

// brief is the context of a statement that takes SQLite microseconds. To watch for a cancel would take longer, with goroutines of its own.
func brief(ctx context.Context) context.Context { return context.WithoutCancel(ctx) }

// tx is one change among those of a transaction.
type tx struct {
	conn     *sql.Conn
	db       *database
	feed     *feed
	now      time.Time
	exact    time.Time // now, to the millisecond, which orders the events of a timeline
	touched  bool      // sites changed: watchers have something to read
	stopping bool      // see NoteStopping

	lastVersion int64
	queued      []statement            // run before the commit
	vectors     map[string][]vectorApp // that are queued, by digest
	statuses    []wire.AppStatus       // see statusesOf
}

// prepared returns a statement that SQLite has parsed already, which takes longer than to run it. pgx does this by itself.
func (t *tx) prepared(ctx context.Context, query string) (*sql.Stmt, error) {
	if s := t.db.stmts[query]; s != nil {
		return s, nil
	}
	s, err := t.conn.PrepareContext(ctx, query)
	if err == nil {
		t.db.stmts[query] = s
	}
	return s, err
}

func (t *tx) exec(ctx context.Context, query string, args ...any) (rows int64, err error) {
	var result sql.Result
	if t.db.postgres != "" {
		result, err = t.conn.ExecContext(ctx, t.db.q(query), args...)
	} else {
		var s *sql.Stmt
		if s, err = t.prepared(ctx, query); err == nil {
			result, err = s.ExecContext(brief(ctx), args...)
		}
	}
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func (t *tx) rows(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	if t.db.postgres != "" {
		return t.conn.QueryContext(ctx, t.db.q(query), args...)
	}
	s, err := t.prepared(ctx, query)
	if err != nil {
		return nil, err
	}
	return s.QueryContext(brief(ctx), args...)
}

func (t *tx) row(ctx context.Context, query string, args ...any) scanner {
	if t.db.postgres == "" {
		s, err := t.prepared(ctx, query)
		if err != nil {
			return failedRow{err}
		}
		return s.QueryRowContext(brief(ctx), args...)
	}
	return t.conn.QueryRowContext(ctx, t.db.q(query), args...)
}

// failedRow is a row whose query could not be made.
type failedRow struct{ err error }

func (f failedRow) Scan(...any) error { return f.err }

// lock locks the version counter until the commit. Every transaction begins with it, so that versions follow the order of
// commits, and replicas whose batches lock other rows in different orders cannot deadlock.
func (t *tx) lock(ctx context.Context) error {
	query := selectVersion
	if t.db.postgres != "" {
		query += ` FOR UPDATE`
	}
	return t.row(ctx, query).Scan(&t.lastVersion)
}

// version takes the next resource version for a change of a site.
func (t *tx) version() int64 {
	t.touched = true
	t.lastVersion++
	return t.lastVersion
}

// job is a change that waits for its transaction. It has either do or edit.
type job struct {
	ctx  context.Context //nolint:containedctx // of the caller, who waits
	do   func(ctx context.Context, t *tx) error
	edit *edit
	done chan error
}

// errClosed is returned for writes after Close.
var errClosed = errors.New("the database of sites is closed")

// change runs do inside a transaction and returns after the commit. Others' changes may be in the same transaction; an error of do takes
// only its own back.
func (s *Store) change(ctx context.Context, do func(ctx context.Context, t *tx) error) error {
	return s.submit(ctx, &job{do: do})
}

func (s *Store) submit(ctx context.Context, j *job) error {
	j.ctx, j.done = ctx, make(chan error, 1)
	select {
	case s.jobs <- j:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-j.done:
		return err
	case <-ctx.Done(): // it may still happen
		return ctx.Err()
	}
}

const (
	mostPerTransaction = 250
	transactionWithin  = 30 * time.Second
	// gatherFor separates transactions while changes arrive concurrently. A commit costs as much as several changes, and
	// on a busy hub the writer would otherwise wake for every one or two.
	gatherFor = 25 * time.Millisecond
	// gatherReportsFor is gatherFor on PostgreSQL, where a transaction takes five round trips and wakes every replica.
	gatherReportsFor = 100 * time.Millisecond
)

// writeLoop gathers the changes that wait and writes them in one transaction, again and again.
func (s *Store) writeLoop(ctx context.Context) {
	for {
		var batch []*job
		select {
		case j := <-s.jobs:
			batch = append(batch, j)
		case <-ctx.Done():
			s.refuse()
			return
		}
	more:
		for len(batch) < mostPerTransaction {
			select {
			case j := <-s.jobs:
				batch = append(batch, j)
			default:
				break more
			}
		}
		began := time.Now()
		s.write(ctx, batch)
		if pause := s.gatherAfter(batch) - time.Since(began); pause > 0 {
			<-time.After(pause)
		}
	}
}

// gatherAfter returns how long after the start of a batch the next may start.
func (s *Store) gatherAfter(batch []*job) time.Duration {
	if len(batch) == 1 || len(batch) == mostPerTransaction {
		return 0
	}
	// Other callers make several changes in a row, as an enrolment and the assignment of a wave do.
	if s.Shared() && !slices.ContainsFunc(batch, func(j *job) bool { return j.edit == nil || len(j.edit.names) > 1 }) {
		return gatherReportsFor
	}
	return gatherFor
}

// refuse answers what still waits after Close.
func (s *Store) refuse() {
	for {
		select {
		case j := <-s.jobs:
			j.done <- errClosed
		default:
			return
		}
	}
}

func (s *Store) write(ctx context.Context, batch []*job) {
	results := make([]error, len(batch))
	unpublished, err := s.transaction(ctx, batch, results)
	for i, j := range batch {
		j.done <- errors.Join(results[i], err)
	}
	if unpublished {
		s.feed.kick()
	}
}

// writer returns a connection on which a transaction has begun. release takes the transaction back after an error.
func (d *database) writer(ctx context.Context) (conn *sql.Conn, release func(error), err error) {
	begin := "BEGIN"
	if d.postgres == "" {
		begin = "BEGIN IMMEDIATE"
		conn = d.conn
	}
	if conn == nil {
		if conn, err = d.write.Conn(ctx); err != nil {
			return nil, nil, err
		}
	}
	if d.postgres == "" {
		d.conn = conn
	}
	if _, err := conn.ExecContext(ctx, begin); err != nil {
		d.forget(conn)
		return nil, nil, err
	}
	return conn, func(err error) {
		if err != nil {
			if _, failed := conn.ExecContext(context.WithoutCancel(ctx), "ROLLBACK"); failed != nil {
				d.forget(conn)
				return
			}
		}
		if d.postgres != "" {
			_ = conn.Close() // back to the pool
		}
	}, nil
}

// forget gives up a connection that is in no known state.
func (d *database) forget(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	_ = conn.Close()
	d.conn = nil
	clear(d.stmts)
}

// transaction writes a batch. unpublished reports that the feed has yet to read its changes.
func (s *Store) transaction(ctx context.Context, batch []*job, results []error) (unpublished bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), transactionWithin) // a stop finishes what it began
	defer cancel()
	raw, release, err := s.db.writer(ctx)
	if err != nil {
		return false, fmt.Errorf("begin: %w", err)
	}
	defer func() { release(err) }()
	t := &tx{conn: raw, db: s.db, feed: s.feed, now: s.now(), exact: s.cfg.Now().UTC().Truncate(time.Millisecond), vectors: map[string][]vectorApp{}}
	t.stopping = s.stopping.Load()
	if err := t.lock(ctx); err != nil {
		return false, err
	}
	firstVersion := t.lastVersion
	for i, j := range batch {
		if results[i] = j.ctx.Err(); results[i] != nil || j.do == nil {
			continue
		}
		lastVersion, touched := t.lastVersion, t.touched
		if _, err := t.exec(ctx, "SAVEPOINT change"); err != nil {
			return false, err
		}
		if results[i] = j.do(ctx, t); results[i] != nil {
			t.lastVersion, t.touched = lastVersion, touched
			if _, err := t.exec(ctx, "ROLLBACK TO SAVEPOINT change"); err != nil {
				return false, err
			}
		}
		if _, err := t.exec(ctx, "RELEASE SAVEPOINT change"); err != nil {
			return false, err
		}
	}
	records, err := t.runEdits(ctx, batch, results)
	if err != nil {
		return false, err
	}
	if t.touched {
		t.queue(`UPDATE counters SET value = ? WHERE name = 'version'`, t.lastVersion)
	}
	if t.touched && s.db.postgres != "" {
		t.queue("NOTIFY " + channelOfChanges)
	}
	if err := t.flush(ctx); err != nil {
		return false, err
	}
	s.db.written.Store(t.lastVersion)
	if _, err := raw.ExecContext(ctx, "COMMIT"); err != nil {
		return false, fmt.Errorf("commit: %w", err)
	}
	for _, r := range records {
		s.db.records.put(r)
	}
	return t.touched && !s.feed.publish(firstVersion, t.lastVersion, records), nil
}
