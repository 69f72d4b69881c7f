// Package lease ties a hub replica's right to write, and to lead, to one PostgreSQL session.
//
// The session holds an advisory lock with a random key, and every other connection of the process carries that key in
// its application_name. Three rules follow, and the database enforces each of them by its own clock:
//
//   - PostgreSQL ends the session when the replica has been silent for Duration, whether it is frozen, cut off or dead.
//   - Triggers refuse a connection's write unless its key is locked (fence.go).
//   - The other replicas terminate connections whose key is not locked, which frees the rows that those have locked.
//
// The leader's lock is on the same session, so a replica cannot lose the leadership and go on writing. The replica
// takes a new lease only after all its work as leader has returned.
//
// Replicas of the first release take the same leader's lock, so they never lead beside a newer replica. They have no
// lease: the triggers let them pass, and nobody takes the lock from them.
package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Duration is how long a replica may be silent before it loses its lease.
const Duration = 10 * time.Second

// ErrLost reports that the replica has no lease at the moment.
var ErrLost = errors.New("this replica has lost its lease in the database")

// Config describes one replica.
type Config struct {
	URL      string // of the database
	ID       string // of the replica, for people who read pg_stat_activity
	LeadLock int64  // the advisory lock of the leader
	// Tables are fenced. They must exist before Lead is called.
	Tables   []string
	Duration time.Duration // 0: the package's Duration
	Log      *slog.Logger
}

// Lease is renewed, and taken again after a loss, until Close.
type Lease struct {
	cfg               Config
	key               int64
	poolURL, leaseURL string
	stop              context.CancelFunc
	renewing          sync.WaitGroup
	session           atomic.Pointer[session] // the newest, which may have ended
	leading           sync.Mutex              // held during Lead
}

// Acquire takes a lease. The process must make all its other connections with URL.
func Acquire(ctx context.Context, cfg Config) (*Lease, error) {
	cfg.Duration = cmp.Or(cfg.Duration, Duration)
	l := &Lease{cfg: cfg, key: rand.Int64N(maxKey)}
	var err error
	if l.poolURL, err = withApplicationName(cfg.URL, fmt.Sprintf("%s:%d:%s", poolName, l.key, cfg.ID)); err != nil {
		return nil, err
	}
	if l.leaseURL, err = withApplicationName(cfg.URL, fmt.Sprintf("%s:%d:%s", leaseName, l.key, cfg.ID)); err != nil {
		return nil, err
	}
	if err := requireSessions(ctx, cfg.URL); err != nil {
		return nil, err
	}
	ctx, l.stop = context.WithCancel(context.WithoutCancel(ctx)) // the hub writes while it stops
	s, err := l.begin(ctx)
	if err != nil {
		l.stop()
		return nil, remedy.Wrap(fmt.Errorf("take a lease in the database: %w", err), "check that --datastore can be reached")
	}
	l.session.Store(s)
	if !s.expires {
		cfg.Log.Warn("PostgreSQL is older than 14, so no replica takes over from a leader that freezes or is cut off")
	}
	l.renewing.Go(func() { l.keep(ctx) })
	return l, nil
}

// URL returns the database's URL for connections that write under this lease.
func (l *Lease) URL() string { return l.poolURL }

// Close gives the lease up, and with it the leadership.
func (l *Lease) Close() {
	l.stop()
	l.renewing.Wait()
}

// Check returns ErrLost unless the database has confirmed the lease a moment ago.
func (l *Lease) Check() error {
	if s := l.session.Load(); s.ctx.Err() != nil || s.silentFor() > l.cfg.Duration/2 {
		return ErrLost
	}
	return nil
}

// interval is the time between renewals.
func (l *Lease) interval() time.Duration { return l.cfg.Duration / 10 }

// keep renews the lease until ctx ends.
func (l *Lease) keep(ctx context.Context) {
	for {
		s := l.session.Load()
		s.end(l.renew(s))
		s.close()
		if ctx.Err() != nil {
			return
		}
		l.cfg.Log.Warn("this replica has lost its lease, and can write nothing", "err", context.Cause(s.ctx))
		l.awaitTerm() // a new lease would let the old term's work write
		if !l.reacquire(ctx) {
			return
		}
		l.cfg.Log.Info("this replica has a lease again")
	}
}

// awaitTerm returns when no call of Lead is under way.
func (l *Lease) awaitTerm() {
	l.leading.Lock()
	defer l.leading.Unlock()
}

// reacquire begins a new session, and reports false if ctx ends first.
func (l *Lease) reacquire(ctx context.Context) bool {
	for {
		s, err := l.begin(ctx)
		if err == nil {
			// begin has terminated the pools' connections, and pgx checks only those that were idle for a second.
			retry.Sleep(ctx, l.interval())
			l.session.Store(s)
			return true
		}
		l.cfg.Log.Debug("no lease yet", "err", err)
		if !retry.Sleep(ctx, l.interval()) {
			return false
		}
	}
}

// renew keeps a session alive, and campaigns on it once Lead has asked. It returns why the session has ended.
func (l *Lease) renew(s *session) error {
	var elected chan<- struct{}
	for {
		campaign, err := s.idle(l.interval())
		if err != nil {
			return err
		}
		elected = cmp.Or(campaign, elected)
		won := false
		if elected != nil {
			if err := s.ask(fmt.Sprintf(`SELECT pg_try_advisory_lock(%d)`, l.cfg.LeadLock), &won); err != nil {
				return err
			}
		}
		// A transaction of the old leader may have passed the fence in time. It must be over before this replica reads.
		found, err := s.terminate(unleased(l.key), won)
		if err != nil {
			return err
		}
		if found > 0 {
			l.cfg.Log.Warn("terminated the database connections of a replica without a lease", "connections", found)
		}
		if won {
			close(elected)
			elected = nil
		}
	}
}

// Lead waits until this replica is the leader, and runs lead, whose context ends with the lease. lead must return only
// after everything that it has started. If ctx ends, the replica keeps the leader's lock until Close; otherwise it
// gives the lease up and takes a new one. Errors: ErrLost, lead's.
func (l *Lease) Lead(ctx context.Context, lead func(context.Context) error) error {
	l.leading.Lock()
	defer l.leading.Unlock()
	s := l.session.Load()
	term, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	elected := make(chan struct{})
	select {
	case s.campaigns <- elected:
	case <-term.Done():
	}
	var err error
	select {
	case <-elected:
		if err = l.installFence(term); err == nil {
			err = lead(term)
		}
		l.settle(ctx)
	case <-term.Done():
	}
	if s.ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrLost, context.Cause(s.ctx))
	}
	if ctx.Err() == nil {
		s.end(errors.New("this replica has stepped down as leader"))
	}
	return errors.Join(err, ctx.Err())
}

// settle gives the cancellation of a term's last calls time to pass through the API server to the database driver.
// It sleeps in steps, so that time in which the process is frozen does not count.
func (l *Lease) settle(ctx context.Context) {
	const steps = 10
	for range steps {
		retry.Sleep(ctx, l.interval()/steps)
	}
}

// withApplicationName sets a URL's application_name. PostgreSQL shortens a long one.
func withApplicationName(database, name string) (string, error) {
	base, rawQuery, _ := strings.Cut(database, "?")
	query, err := url.ParseQuery(rawQuery)
	if err != nil { // which may quote a password
		return "", remedy.Wrap(errors.New("the parameters in the database's URL are malformed"),
			"write it as postgres://user:password@host:5432/database?name=value, with special characters percent-encoded")
	}
	query.Set("application_name", name)
	return base + "?" + strings.ReplaceAll(query.Encode(), "+", "%20"), nil
}
