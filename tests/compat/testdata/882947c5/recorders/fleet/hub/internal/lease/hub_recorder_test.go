package lease

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderFence(t *testing.T) {
	ctx, database := t.Context(), postgrestest.Start(t, "postgres")
	conn, err := connect(ctx, database)
	recorder.Must(t, err)
	defer disconnect(ctx, conn)
	_, err = conn.Exec(ctx, `CREATE TABLE things (n int)`)
	recorder.Must(t, err)
	l, err := Acquire(ctx, Config{URL: database, ID: "hub", LeadLock: 7, Tables: []string{"things"}, Log: slog.Default()})
	recorder.Must(t, err)
	defer l.Close()
	recorder.Must(t, l.installFence(ctx))
	var function, trigger string
	recorder.Must(t, conn.QueryRow(ctx, `SELECT pg_get_functiondef(tgfoid), pg_get_triggerdef(oid) FROM pg_trigger`).Scan(&function, &trigger))
	recorder.Save(t, "hub/fence.sql", []byte(function+";\n"+trigger+";\n"))
}
