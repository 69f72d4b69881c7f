package lease_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/atollhq/atoll/fleet/hub/ha/lease"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
)

const (
	leadLock = 7
	duration = 3 * time.Second
	write    = `UPDATE things SET n = n + 1`
)

func config(database string) lease.Config {
	return lease.Config{
		URL: database, ID: "a replica", LeadLock: leadLock, Tables: []string{"things"}, Duration: duration,
		Log: slog.New(slog.DiscardHandler),
	}
}

func newServer(t *testing.T) *postgrestest.Server {
	t.Helper()
	server := postgrestest.New(t)
	run(t, connect(t, server.URL("postgres")), `CREATE TABLE things (n int); INSERT INTO things VALUES (0)`)
	return server
}

func connect(t *testing.T, database string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), database)
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func run(t *testing.T, conn *pgx.Conn, statement string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := conn.Exec(ctx, statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

// tryWrite writes through a new connection, as a pool does after its old ones were terminated.
func tryWrite(ctx context.Context, database string) error {
	conn, err := pgx.Connect(ctx, database)
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, write)
	return errors.Join(err, conn.Close(ctx))
}

// candidate campaigns once. Its term ignores the loss of the lease, as a frozen process would, until finish is called.
type candidate struct {
	*lease.Lease
	leads, lost chan struct{}
	finish      func()
}

func campaign(t *testing.T, database string) *candidate {
	t.Helper()
	held, err := lease.Acquire(t.Context(), config(database))
	checktest.NoError(t, err)
	finished := make(chan struct{})
	c := &candidate{held, make(chan struct{}), make(chan struct{}), sync.OnceFunc(func() { close(finished) })}
	var leading sync.WaitGroup
	leading.Go(func() {
		_ = held.Lead(t.Context(), func(ctx context.Context) error {
			close(c.leads)
			<-ctx.Done()
			close(c.lost)
			<-finished
			return nil
		})
	})
	t.Cleanup(func() {
		c.finish()
		leading.Wait()
		held.Close()
	})
	return c
}

func await(t *testing.T, event <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-event:
	case <-time.After(time.Minute):
		t.Fatalf("not within a minute: %s", what)
	}
}

var eventually = checktest.Eventually

func TestALeaderThatIsCutOffIsReplacedAndFenced(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	link := server.Link(t)
	old := campaign(t, link.URL("postgres")+"&application_name=ignored")
	await(t, old.leads, "the first replica leads")
	next := campaign(t, server.URL("postgres"))
	open := connect(t, old.URL())
	run(t, open, "BEGIN; "+write)

	link.Cut()
	await(t, next.leads, "the second replica leads")
	run(t, connect(t, next.URL()), write) // needs the row that the open transaction had locked
	await(t, old.lost, "the first replica notices")
	link.Restore()

	if _, err := open.Exec(t.Context(), "COMMIT"); err == nil {
		t.Error("the old leader's open transaction was committed")
	}
	eventually(t, "the database refuses the old leader's write", func() bool {
		err := tryWrite(t.Context(), old.URL())
		if err == nil {
			t.Fatal("the old leader has written")
		}
		return lease.IsFenced(err) // or the new leader has terminated the connection first
	})
	if err := old.Check(); !errors.Is(err, lease.ErrLost) {
		t.Errorf("without a lease, Check returns %v", err)
	}
	var n int
	if err := connect(t, next.URL()).QueryRow(t.Context(), `SELECT n FROM things`).Scan(&n); err != nil || n != 1 {
		t.Errorf("%d writes took effect, want 1: %v", n, err)
	}

	old.finish()
	eventually(t, "the old leader writes as a follower", func() bool {
		return old.Check() == nil && tryWrite(t.Context(), old.URL()) == nil
	})
}

func TestAFollowerThatIsCutOffLosesItsLocks(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	leader := campaign(t, server.URL("postgres"))
	await(t, leader.leads, "the first replica leads")
	link := server.Link(t)
	follower := campaign(t, link.URL("postgres"))
	run(t, connect(t, follower.URL()), "BEGIN; "+write)
	link.Cut()
	defer link.Restore()
	run(t, connect(t, leader.URL()), write)
}

// A replica of the first release holds the leader's lock on a plain session.
func TestBesideAReplicaWithoutLease(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	released := connect(t, server.URL("postgres"))
	takesLock := func() (got bool) {
		t.Helper()
		checktest.NoError(t, released.QueryRow(t.Context(), `SELECT pg_try_advisory_lock($1)`, leadLock).Scan(&got))
		return got
	}
	if !takesLock() {
		t.Fatal("the lock is taken")
	}
	link := server.Link(t)
	newer := campaign(t, link.URL("postgres"))
	select {
	case <-newer.leads:
		t.Fatal("two replicas lead")
	case <-time.After(duration + time.Second): // the released replica is silent for longer than a lease
	}
	run(t, released, `SELECT pg_advisory_unlock_all()`)
	await(t, newer.leads, "the newer replica leads")
	if takesLock() {
		t.Fatal("two replicas lead")
	}
	run(t, released, write)

	link.Cut()
	eventually(t, "the released replica leads", takesLock)
	link.Restore()
	if err := tryWrite(t.Context(), newer.URL()); !lease.IsFenced(err) {
		t.Errorf("the newer replica's write ends with %v", err)
	}
}

func TestPgBouncer(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	for _, settings := range [][]string{
		{"pool_mode = transaction"},
		{"pool_mode = transaction", "server_round_robin = 1", "min_pool_size = 2"},
		{"pool_mode = statement"},
	} {
		database := server.BehindPgBouncer(t, "postgres", settings...)
		_, err := lease.Acquire(t.Context(), config(database))
		if err == nil || !strings.Contains(remedy.Of(err), "pool_mode = session") {
			t.Errorf("a replica behind %q: %v", settings, err)
		}
		if err := lease.CheckPooler(t.Context(), database+"&default_query_exec_mode=simple_protocol"); err != nil {
			t.Errorf("a single hub without prepared statements behind %q: %v", settings, err)
		}
	}
	database := server.BehindPgBouncer(t, "postgres", "pool_mode = session")
	if err := lease.CheckPooler(t.Context(), database); err != nil {
		t.Errorf("a single hub in session mode: %v", err)
	}
	leader := campaign(t, database)
	await(t, leader.leads, "a replica leads in session mode")
	if err := tryWrite(t.Context(), leader.URL()); err != nil {
		t.Errorf("with a lease: %v", err)
	}
	leader.finish()
	leader.Close()
	eventually(t, "a write without a lease is refused", func() bool { return lease.IsFenced(tryWrite(t.Context(), leader.URL())) })
}

func TestAClosedSessionIsNoticedBeforeTheNextRenewal(t *testing.T) {
	t.Parallel()
	cfg := config(newServer(t).URL("postgres"))
	cfg.Duration = 10 * time.Hour
	held, err := lease.Acquire(t.Context(), cfg)
	checktest.NoError(t, err)
	defer held.Close()
	run(t, connect(t, cfg.URL), `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE application_name LIKE 'atoll-lease:%'`)
	eventually(t, "the replica notices", func() bool { return errors.Is(held.Check(), lease.ErrLost) })
}
