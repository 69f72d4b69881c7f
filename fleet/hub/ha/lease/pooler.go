package lease

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/atollhq/atoll/internal/remedy"
)

const poolerRemedy = "point --datastore at PostgreSQL itself, or set pool_mode = session for this database"

// requireSessions refuses a pooler that shares sessions between clients: two replicas would hold the same lock.
func requireSessions(ctx context.Context, database string) error {
	return withTwoConnections(ctx, database, func(ctx context.Context, conns []*pgx.Conn) error {
		shared, err := sharesSessions(ctx, conns)
		if shared {
			return remedy.Wrap(errors.New("the database is behind a pooler in transaction mode, such as PgBouncer, "+
				"and replicas need sessions of their own to elect a leader"), poolerRemedy)
		}
		return err
	})
}

// CheckPooler is for a single hub, which needs no lease. It refuses a pooler that loses prepared statements.
func CheckPooler(ctx context.Context, database string) error {
	return withTwoConnections(ctx, database, func(ctx context.Context, conns []*pgx.Conn) error {
		if shared, err := sharesSessions(ctx, conns); err != nil || !shared {
			return err
		}
		for _, i := range turns() {
			if _, err := conns[i].Exec(ctx, `SELECT $1::int`, i); err != nil {
				return remedy.Wrap(fmt.Errorf("the database is behind a pooler in transaction mode, such as PgBouncer, "+
					"which loses prepared statements: %w", err), poolerRemedy)
			}
		}
		return nil
	})
}

// turns is an order of two connections in which a pooler shows, whether it reuses its last session or rotates them.
func turns() []int { return []int{0, 0, 1, 1, 0, 1, 0, 0, 1, 1} }

// sharesSessions reports whether a connection changes its server process, or has the other's.
func sharesSessions(ctx context.Context, conns []*pgx.Conn) (bool, error) {
	var pids [2]int
	for _, i := range turns() {
		var pid int
		err := conns[i].QueryRow(ctx, `SELECT pg_backend_pid()`, pgx.QueryExecModeSimpleProtocol).Scan(&pid)
		if err != nil {
			return false, fmt.Errorf("query the database: %w", err)
		}
		if pid == pids[1-i] || (pids[i] != 0 && pid != pids[i]) {
			return true, nil
		}
		pids[i] = pid
	}
	return false, nil
}

func withTwoConnections(ctx context.Context, database string, check func(context.Context, []*pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, 3*Duration)
	defer cancel()
	var conns []*pgx.Conn
	for range 2 {
		conn, err := pgx.Connect(ctx, database)
		if err != nil {
			return remedy.Wrap(fmt.Errorf("connect to the database: %w", err),
				"check that it can be reached, and write --datastore as postgres://user:password@host:5432/database")
		}
		defer disconnect(ctx, conn)
		conns = append(conns, conn)
	}
	return check(ctx, conns)
}
