// Package datastore keeps a site's Kubernetes objects on every server of the site and offers them through etcd's v3 API.
//
// A Store is one member: Raft group, SQLite state machine and API in one run.Component. DESIGN.md beside this file has the whole idea. With
// Config.Endpoint it serves somebody else's Postgres or MySQL instead.
//
// On disk, in Config.Dir: state.db with its companions (package state), log/ (package group), member.json (who this member is and whom it
// knows: what a repair needs when state.db is lost), reserve (room for a start on a full disk), damaged-*/, state.db.damaged and log.damaged/ (what
// a repair moved aside).
//
// Failure: whatever heals by itself (no majority, a member away, a slow or full disk) is waited out and shown by Status. Run ends with
// an error when the log cannot be written, when the member was removed from its group, and when its data is damaged and nobody can give
// it anew.
package datastore

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/external"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// DefaultQuota is the size of the data, in bytes, above which writes are refused. It is etcd's.
const DefaultQuota = 2 << 30

// ErrDamaged is returned when the data of a member is not sound and nobody can give it anew.
var ErrDamaged = state.ErrDamaged

// Config describes a member. Zero values of the tuning get defaults.
type Config struct {
	Name    string         // of the member, for people
	Dir     string         // folder of all its data
	Socket  string         // path of a Unix socket for clients, readable by this user alone; empty for none
	Clients []net.Listener // further listeners for clients, already with TLS; closed when Run ends
	// ClientURLs and PeerURL are told to the other members and to clients that ask.
	ClientURLs []string
	PeerURL    string
	Peers      *Peers    // nil: a group of one that cannot grow before the next start
	Bootstrap  Bootstrap // zero: a group of one under ids of its own

	Heartbeat     time.Duration // default 100 ms
	Election      time.Duration // default 1 s
	FlushEvery    time.Duration // to SQLite; default 10 s
	ProgressEvery time.Duration // to idle watches that ask for it; default 10 min
	CompareEvery  time.Duration // of the members' contents; default 10 min
	SlowDiskAfter time.Duration // that another disk has to be much quicker before leadership goes there; default 5 min
	MendWithin    time.Duration // that a start waits for others to give values that are damaged here; default 1 min
	CacheBytes    int           // of values; default 32 MiB
	QuotaBytes    int64         // default DefaultQuota
	MinFreeBytes  int64         // of the disk, below which writes are refused; default 64 MiB
	// DegradedAfter, when set, is how long there may be no leader before reads are answered from the local state, which may be stale.
	DegradedAfter time.Duration
	// Fresh says that no leader was ever heard of in earlier runs. Then there is nothing to read before there is one, and DegradedAfter does not
	// count until then. Its old id is no concern either: the others of a new group are not asked whether they know it.
	Fresh bool
	// LearnersServe lets a member without a vote answer its clients as one with a vote does: the leader tells it how far to read. Its clients are
	// served from the beginning, also while it is blank.
	LearnersServe bool
	// RestoreCommand is what remedies tell an operator to run. Each program has its own kind of snapshot.
	RestoreCommand string
	// DiskBusy reports whether the disk is busy for a known cause that is being cured. Its flushes then move no lead, and
	// count in no percentile. It must not block. Nil: never.
	DiskBusy  func() bool
	FailPoint func(label string) // nil outside tests

	Endpoint                  string // external database, in kine's form or an etcd's URL; may hold a password
	CAFile, CertFile, KeyFile string // for the external database
}

// New returns the component. It is ready when clients are served. It opens nothing before Run.
func New(cfg Config, log *slog.Logger) *Store {
	if cfg.Name == "" {
		cfg.Name = "default"
	}
	setDefault(&cfg.Heartbeat, 100*time.Millisecond)
	setDefault(&cfg.Election, time.Second)
	setDefault(&cfg.CompareEvery, 10*time.Minute)
	setDefault(&cfg.RestoreCommand, "atoll datastore snapshot restore")
	setDefault(&cfg.MendWithin, time.Minute)
	setDefault(&cfg.QuotaBytes, DefaultQuota)
	return &Store{cfg: cfg, log: log}
}

func setDefault[T comparable](value *T, to T) {
	var zero T
	if *value == zero {
		*value = to
	}
}

// Store is one member of a datastore.
type Store struct {
	cfg  Config
	log  *slog.Logger
	lead leadState

	mu        sync.Mutex
	member    *member                     // while it serves
	database  func(context.Context) error // asks the external database how it is, while that is served
	reign     reign                       // the last one
	repairing error                       // why data is to come from another member; nil while it is not

	repaired bool // by this Run; its goroutine's alone
}

// Name implements run.Component.
func (*Store) Name() string { return "datastore" }

// Servers returns the etcd endpoints for kube-apiserver's --etcd-servers.
func (s *Store) Servers() string {
	if external.IsEtcd(s.cfg.Endpoint) {
		return s.cfg.Endpoint
	}
	return "unix://" + s.cfg.Socket
}

// Run implements run.Component.
func (s *Store) Run(ctx context.Context, ready func()) error {
	ready = sync.OnceFunc(ready)
	smallSegments()
	if external.IsEtcd(s.cfg.Endpoint) {
		if s.cfg.Socket == "" {
			return remedy.Wrap(errors.New("an etcd needs nobody to serve it"), "point clients at %s", s.cfg.Endpoint)
		}
		ready()
		<-ctx.Done()
		return nil
	}
	listeners, err := s.listen(ctx)
	if err != nil {
		return err
	}
	defer closeAll(listeners)
	if s.cfg.Endpoint != "" {
		cfg := external.Config{Endpoint: s.cfg.Endpoint, CAFile: s.cfg.CAFile, CertFile: s.cfg.CertFile, KeyFile: s.cfg.KeyFile}
		defer s.setDatabase(nil)
		return external.Serve(ctx, cfg, etcdapi.NewServer(), listeners, func(health func(context.Context) error) {
			s.setDatabase(health)
			ready()
		}, s.log)
	}
	m, err := s.begin(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return nil // asked to stop before it was up
		}
		return err
	}
	s.setMember(m)
	defer s.setMember(nil)
	err = m.run(ctx, listeners, ready)
	if errors.Is(err, ErrDamaged) {
		err = s.distrust(err)
	}
	return err
}

// begin opens this member, with data fetched anew if its own is damaged.
func (s *Store) begin(ctx context.Context) (*member, error) {
	s.repaired = false
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	m, err := s.open(ctx, false)
	switch {
	case errors.Is(err, state.ErrSalvageable):
		m, err = s.salvage(ctx, err)
	case errors.Is(err, ErrDamaged):
		if err = s.repair(ctx, err, 0); err == nil {
			m, err = s.open(ctx, false)
		}
	}
	if errors.Is(err, group.ErrDamaged) && s.groupGoesOn(ctx) {
		return nil, withoutLog(err, s.cfg.Dir)
	}
	return m, err
}

func (s *Store) setMember(m *member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.member = m
}

func (s *Store) setDatabase(health func(context.Context) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.database = health
}

func (s *Store) setRepairing(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.repairing = why
}

func (s *Store) current() *member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.member
}

// listen opens the Unix socket, beside the listeners that were given.
func (s *Store) listen(ctx context.Context) ([]net.Listener, error) {
	listeners := append([]net.Listener(nil), s.cfg.Clients...)
	if s.cfg.Socket == "" {
		return listeners, nil
	}
	l, err := ListenUnix(ctx, s.cfg.Socket)
	if err != nil {
		return nil, err
	}
	return append(listeners, l), nil
}

func closeAll(listeners []net.Listener) {
	for _, l := range listeners {
		l.Close()
	}
}

// stopServer ends a gRPC server: requests under way are finished, watches are cut.
func stopServer(g *grpc.Server) {
	timer := time.AfterFunc(500*time.Millisecond, g.Stop)
	g.GracefulStop()
	timer.Stop()
}

// smallSegments makes the log's files, which are allocated before they are used, a quarter of etcd's: two of them are always there.
var smallSegments = sync.OnceFunc(func() { wal.SegmentSizeBytes = 16 << 20 })
