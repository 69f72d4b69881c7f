package hub

import (
	"context"

	"github.com/atollhq/atoll/fleet/hub/ha/lease"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// objectsTable is where the datastore keeps the API's objects on PostgreSQL.
const objectsTable = "kine"

// database is the hub's access to PostgreSQL. It is zero with SQLite.
type database struct {
	url   string       // for every connection; a replica's names its lease
	lease *lease.Lease // nil for a single hub
}

func (h *Hub) openDatabase(ctx context.Context) (database, error) {
	switch {
	case h.cfg.Postgres == "":
		return database{}, nil
	case !h.several():
		return database{url: h.cfg.Postgres}, lease.CheckPooler(ctx, h.cfg.Postgres)
	}
	held, err := lease.Acquire(ctx, lease.Config{
		URL: h.cfg.Postgres, ID: h.id, LeadLock: sites.LockLead, Tables: append(sites.Tables(), objectsTable),
		Log: h.log.With("component", "lease"),
	})
	if err != nil {
		return database{}, err
	}
	return database{url: held.URL(), lease: held}, nil
}

func (d database) close() {
	if d.lease != nil {
		d.lease.Close()
	}
}
