package lease

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/atollhq/atoll/internal/retry"
)

// A connection's application_name is one of these names, the lease's key and the replica's ID, joined by colons.
const (
	leaseName = "atoll-lease"
	poolName  = "atoll-hub"
	maxKey    = 1e18 // fits a bigint, and is below the hub's fixed locks
)

// session is one connection that holds the lease. Only the goroutine that renews the lease queries it.
type session struct {
	conn    *pgx.Conn
	ctx     context.Context //nolint:containedctx // ends with the session
	end     context.CancelCauseFunc
	expires bool // false if the server cannot end idle sessions
	// campaigns asks for the leader's lock. The channel that it carries is closed when the session has that lock.
	campaigns chan chan<- struct{}

	patience  time.Duration
	confirmed atomic.Pointer[time.Time] // when the last query that was answered was sent
}

// begin opens a session and locks the key.
func (l *Lease) begin(ctx context.Context) (_ *session, err error) {
	// The replica gives up a little before the database does, so that it stops work outside the database in time too.
	s := &session{patience: l.cfg.Duration - l.interval(), campaigns: make(chan chan<- struct{})}
	if s.conn, err = connect(ctx, l.leaseURL); err != nil {
		return nil, err
	}
	s.confirmed.Store(new(time.Now()))
	s.ctx, s.end = context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			s.end(err)
			s.close()
		}
	}()
	expire := fmt.Sprintf(`SELECT count(set_config(name, '%dms', false)) > 0 FROM pg_settings
		WHERE name = 'idle_session_timeout'`, l.cfg.Duration.Milliseconds())
	if err := s.ask(expire, &s.expires); err != nil {
		return nil, err
	}
	// The last lease may not have expired yet, and a statement that was sent under it may still be in the network.
	own := fmt.Sprintf(`application_name ~ '^(%s|%s):%d:'`, leaseName, poolName, l.key)
	if _, err := s.terminate(own, true); err != nil {
		return nil, err
	}
	return s, s.ask(fmt.Sprintf(`SELECT pg_advisory_lock(%d)`, l.key), nil)
}

func connect(ctx context.Context, database string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, Duration)
	defer cancel()
	return pgx.Connect(ctx, database)
}

func disconnect(ctx context.Context, conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = conn.Close(ctx) // the socket is closed in any case
}

func (s *session) close() { disconnect(s.ctx, s.conn) }

func (s *session) silentFor() time.Duration { return time.Since(*s.confirmed.Load()) }

// ask runs a query with one result, which renews the lease. The simple protocol sends a query as one message, so a
// replica that freezes leaves the session idle, and not in the middle of a statement, where no timeout applies.
func (s *session) ask(query string, result any) error {
	sent := time.Now()
	ctx, cancel := context.WithTimeout(s.ctx, s.patience-s.silentFor())
	defer cancel()
	err := s.conn.QueryRow(ctx, query, pgx.QueryExecModeSimpleProtocol).Scan(result)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no contact with the database for %s", s.silentFor().Round(time.Second))
	}
	if err == nil {
		s.confirmed.Store(&sent)
	}
	return err
}

// idle waits for d, or until a campaign is requested. It reads from the connection meanwhile, so that a restart of the
// database ends the session at once, before the replica accepts a push that it could not finish.
func (s *session) idle(d time.Duration) (campaign chan<- struct{}, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, d)
	defer cancel()
	read := make(chan error, 1)
	go func() { read <- s.conn.PgConn().WaitForNotification(ctx) }()
	select {
	case campaign = <-s.campaigns:
		cancel()
		err = <-read
	case err = <-read:
	}
	if s.conn.IsClosed() {
		return nil, err
	}
	return campaign, context.Cause(s.ctx)
}

// terminate ends the other connections that meet a condition and returns their number. With wait, it returns when
// they are gone.
func (s *session) terminate(condition string, wait bool) (found int, err error) {
	query := `SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
		WHERE datname = current_database() AND usename = session_user AND pid <> pg_backend_pid() AND ` + condition
	if wait { // a replica that still runs makes new connections all the time
		var now string
		if err := s.ask(`SELECT extract(epoch FROM now())::text`, &now); err != nil {
			return 0, err
		}
		query += ` AND extract(epoch FROM backend_start) <= ` + now
	}
	for {
		var left int
		if err := s.ask(query, &left); err != nil {
			return found, err
		}
		if found = max(found, left); left == 0 || !wait {
			return found, nil
		}
		retry.Sleep(s.ctx, 20*time.Millisecond)
	}
}
