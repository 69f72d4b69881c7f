// Package external offers etcd's v3 API on a database that somebody else looks after: Postgres or MySQL, through kine.
//
// kine's drivers, reads and transactions are used, through kinefront; its Put and its watch service are not (kv.go and watch.go say why). What kine does not have,
// this does not have either: leases are times to live, there are no snapshots, no members.
package external

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/k3s-io/kine/pkg/drivers"
	"github.com/k3s-io/kine/pkg/drivers/generic"
	_ "github.com/k3s-io/kine/pkg/drivers/mysql"
	_ "github.com/k3s-io/kine/pkg/drivers/pgsql"
	"github.com/k3s-io/kine/pkg/server"
	"github.com/k3s-io/kine/pkg/tls"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/kinefront"
)

// Config describes an external database.
type Config struct {
	Endpoint                  string // in kine's form: postgres://..., mysql://...; may hold a password
	CAFile, CertFile, KeyFile string // for the connection to it
}

// IsEtcd reports whether an endpoint is an etcd, which needs nobody in between.
func IsEtcd(endpoint string) bool {
	return strings.HasPrefix(endpoint, "http://") || strings.HasPrefix(endpoint, "https://")
}

const (
	notifyInterval = 5 * time.Second // between progress messages to an idle watch
	stopWithin     = 2 * time.Second // for requests and watches that are open
	version        = "3.6.11"        // of the etcd that kine's service resembles
)

// openBackend creates kine's table and indexes where they are missing. PostgreSQL fails all but one of the processes
// that create the same one at the same time, despite IF NOT EXISTS. The others find it there when they try again.
func openBackend(ctx context.Context, wg *sync.WaitGroup, cfg drivers.Config) (server.Backend, error) {
	const attempts = 10 // more than kine has tables and indexes
	for attempt := 1; ; attempt++ {
		own := cfg // kine edits it
		_, backend, err := drivers.New(ctx, wg, &own)
		refusal, ok := errors.AsType[*pgconn.PgError](err)
		if !ok || attempt == attempts || !slices.Contains([]string{uniqueViolation, duplicateTable, duplicateObject}, refusal.Code) {
			return backend, err
		}
	}
}

// SQLSTATE codes of PostgreSQL.
const uniqueViolation, duplicateTable, duplicateObject = "23505", "42P07", "42710"

// Serve opens the database, registers etcd's services on g, and serves the listeners until ctx ends. It calls ready when it answers, with a way to ask
// whether the database still does.
func Serve(ctx context.Context, cfg Config, g *grpc.Server, listeners []net.Listener, ready func(health func(context.Context) error), log *slog.Logger) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	// The database outlives ctx until the last request is answered.
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	backend, err := openBackend(inner, &wg, drivers.Config{
		Endpoint:              cfg.Endpoint,
		BackendTLSConfig:      tls.Config{CAFile: cfg.CAFile, CertFile: cfg.CertFile, KeyFile: cfg.KeyFile},
		ConnectionPoolConfig:  generic.ConnectionPoolConfig{MaxIdle: 2, MaxOpen: 8},
		CompactInterval:       5 * time.Minute,
		CompactIntervalJitter: 20,
		CompactTimeout:        5 * time.Second,
		CompactMinRetain:      1000,
		CompactBatchSize:      1000,
		PollInterval:          time.Second,
		PollBatchSize:         500,
	})
	if err == nil && backend == nil {
		err = errors.New("this kind of database is not supported")
	}
	if err == nil {
		err = backend.Start(inner)
	}
	if err != nil {
		return remedy.Wrap(fmt.Errorf("open external datastore: %w", err), "check the endpoint of the datastore, and that the database answers from this machine")
	}
	bridge := server.New(backend, "unix", notifyInterval, version)
	kine := kinefront.NewBridge(strictDeletes{backend})
	etcdserverpb.RegisterKVServer(g, &kinefront.Front{KVServer: kvServer{kine, backend}, Kine: kine})
	etcdserverpb.RegisterLeaseServer(g, bridge)
	etcdserverpb.RegisterClusterServer(g, bridge)
	etcdserverpb.RegisterMaintenanceServer(g, bridge)
	etcdserverpb.RegisterWatchServer(g, &watchServer{backend: backend, notify: notifyInterval, log: log})
	failed := make(chan error, len(listeners))
	for _, l := range listeners {
		wg.Go(func() {
			if err := g.Serve(l); err != nil {
				failed <- fmt.Errorf("serve datastore on %s: %w", l.Addr(), err)
			}
		})
	}
	ready(func(ctx context.Context) error {
		_, _, err := backend.Get(ctx, server.HealthKey, 0, true)
		return err
	})
	select {
	case <-ctx.Done():
		err = nil
	case err = <-failed:
	}
	timer := time.AfterFunc(stopWithin, g.Stop)
	g.GracefulStop()
	timer.Stop()
	return err
}
