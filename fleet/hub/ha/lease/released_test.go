package lease_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/ha/lease"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// The first leader that is new replaces the function, and until then the release's decides about today's replicas.
func TestFenceOfARelease(t *testing.T) {
	database := newServer(t).URL("postgres")
	conn := connect(t, database)
	run(t, conn, string(releasedtest.Read(t, "882947c5/hub/fence.sql")))
	replica := checktest.Must(lease.Acquire(t.Context(), config(database)))
	checktest.NoError(t, tryWrite(t.Context(), replica.URL()))
	replica.Close()
	checktest.Eventually(t, "a refused write", func() bool { return lease.IsFenced(tryWrite(t.Context(), replica.URL())) })

	leader := campaign(t, database)
	await(t, leader.leads, "the lead")
	checktest.NoError(t, tryWrite(t.Context(), leader.URL()))
	var triggers int
	checktest.NoError(t, conn.QueryRow(t.Context(), `SELECT count(*) FROM pg_trigger`).Scan(&triggers))
	if triggers != 1 {
		t.Errorf("the table has %d triggers", triggers)
	}
}
