package lease

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// fenceName is that of the function and of its triggers. A fence that reads other names or locks needs a new one.
	fenceName = "atoll_fence_v1"
	// fencedState is the SQLSTATE of a refused write.
	fencedState = "ATL01"
)

// hasNoLease is an SQL condition on an application_name. A shared lock on a key can be had only while no session holds
// the lease.
func hasNoLease(name string) string {
	return fmt.Sprintf(`CASE WHEN %[1]s ~ '^%[2]s:[0-9]{1,18}:'
		THEN pg_try_advisory_xact_lock_shared(split_part(%[1]s, ':', 2)::bigint) ELSE false END`, name, poolName)
}

// unleased selects the connections of other replicas that have no lease. A session's own lock never blocks it, so its
// own key must be left out.
func unleased(ownKey int64) string {
	return fmt.Sprintf(`application_name NOT LIKE '%s:%d:%%' AND %s`, poolName, ownKey, hasNoLease("application_name"))
}

// IsFenced reports whether the database has refused a write because the replica has no lease.
func IsFenced(err error) bool {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	return ok && refusal.Code == fencedState
}

// installFence adds the triggers that are missing. Triggers cover every writer, also kine, whose statements the hub
// cannot change.
func (l *Lease) installFence(ctx context.Context) error {
	conn, err := connect(ctx, l.poolURL) // the lease's own session must not wait for table locks
	if err != nil {
		return fmt.Errorf("fence the database: %w", err)
	}
	defer disconnect(ctx, conn)
	_, err = conn.Exec(ctx, fmt.Sprintf(`CREATE OR REPLACE FUNCTION %s() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN
			IF (%s) THEN
				PERFORM pg_sleep(0.2); -- kine reports a refusal as a conflict, which the API server retries at once
				RAISE EXCEPTION 'this hub replica has lost its lease, and may not write' USING ERRCODE = '%s';
			END IF;
			RETURN NULL;
		END $$`, fenceName, hasNoLease("current_setting('application_name')"), fencedState))
	if err != nil {
		return fmt.Errorf("fence the database: %w", err)
	}
	for _, table := range l.cfg.Tables { // a transaction for each, so that none deadlocks with a writer
		if err := l.fenceTable(ctx, conn, table); err != nil {
			return fmt.Errorf("fence table %s: %w", table, err)
		}
	}
	return nil
}

func (l *Lease) fenceTable(ctx context.Context, conn *pgx.Conn, table string) error {
	var exists, fenced bool
	err := conn.QueryRow(ctx, `SELECT to_regclass($1) IS NOT NULL,
		EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass($1) AND tgname = $2)`, table, fenceName).Scan(&exists, &fenced)
	switch {
	case err != nil || fenced:
		return err
	case !exists: // kine chooses another database if the URL names none, or one with capitals
		l.cfg.Log.Warn("a table is in another database, where a former leader could still write to it", "table", table)
		return nil
	}
	_, err = conn.Exec(ctx, fmt.Sprintf(`CREATE TRIGGER %[1]s BEFORE INSERT OR UPDATE OR DELETE ON %[2]s
		FOR EACH STATEMENT EXECUTE PROCEDURE %[1]s()`, fenceName, pgx.Identifier{table}.Sanitize()))
	return err
}
