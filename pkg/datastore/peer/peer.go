// Package peer carries what the members of a datastore group say to each other: Raft messages, snapshots and forwarded requests.
//
// One listener serves all three; the first eight bytes of a connection tell which (see frame.go). Raft messages go one way over a
// connection: each member dials each other one. Send never blocks and may drop: Raft repeats what matters. Connections come from
// Config.Listener and Config.Dial and are expected to be mutually authenticated there (TLS with a certificate of the group).
//
// A member of another group, or one that was removed, is refused with a reason that it logs. Everything read from a connection is
// bounded in size and, before the greeting is through, in time.
package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
)

// Handler is the Raft group to which a transport belongs.
type Handler interface {
	// Identity is the group's and the own id. They may change when a lone survivor is made a group of its own.
	Identity() (clusterID, memberID uint64)
	// Removed tells whether a member was removed for good.
	Removed(id uint64) bool
	// Process takes a message in. It may block: that holds back the sender.
	Process(ctx context.Context, m raftpb.Message) error
	// ReceiveSnapshot takes in a message with the snapshot file that belongs to it. The file is synced and from now on the handler's.
	ReceiveSnapshot(ctx context.Context, m raftpb.Message, path string) error
	// ReportUnreachable is told that messages to a member were dropped.
	ReportUnreachable(id uint64)
	// ReportSnapshot is told how the sending of a snapshot ended.
	ReportSnapshot(id uint64, ok bool)
}

// Config describes a transport.
type Config struct {
	Listener net.Listener                                                        // closed when Run ends
	Dial     func(ctx context.Context, m *etcdserverpb.Member) (net.Conn, error) // to the peer address of a member
	Verify   func(conn net.Conn, memberID uint64) error                          // optional: may this connection speak for that member?
	Services *grpc.Server                                                        // what other members may ask; nil for nothing
	Dir      string                                                              // folder for snapshots on their way in
	// LeaveFree is how many bytes of Dir's disk a snapshot on its way in may not use.
	LeaveFree int64
	Refused   func(by uint64, reason Refusal) // optional: another member refused this one
}

// Refusal says why a member does not talk to another.
type Refusal byte

// Reasons, as sent over the wire. Never renumber.
const (
	Accepted     Refusal = 0
	WrongCluster Refusal = 1 // the member belongs to another group
	Gone         Refusal = 2 // the member was removed from the group
	WrongMember  Refusal = 3 // the address belongs to another member
	NotCertified Refusal = 4 // the certificate is not this member's
	Failed       Refusal = 5 // the other side could not do it, for a reason of its own
)

func (r Refusal) String() string {
	switch r {
	case Accepted:
		return "accepted"
	case WrongCluster:
		return "it belongs to another group (cluster id differs)"
	case Gone:
		return "this member was removed from the group"
	case WrongMember:
		return "the address belongs to another member"
	case NotCertified:
		return "the certificate is not this member's"
	default:
		return "it could not take the message"
	}
}

// refusedError is a Refusal as an error.
type refusedError struct{ reason Refusal }

func (e refusedError) Error() string { return "refused: " + e.reason.String() }

// New returns a transport that does nothing before Run.
func New(cfg Config, handler Handler, log *slog.Logger) *Transport {
	return &Transport{cfg: cfg, handler: handler, log: log, peers: map[uint64]*remote{}, accepted: newHandOver(cfg.Listener.Addr())}
}

// Transport connects one member with the others of its group.
type Transport struct {
	cfg      Config
	handler  Handler
	log      *slog.Logger
	accepted *handOver // connections for Services

	mu      sync.Mutex
	peers   map[uint64]*remote
	running context.Context // set by Run; peers live as long
	ended   bool
	wg      sync.WaitGroup
}

// Name implements run.Component.
func (*Transport) Name() string { return "datastore-peers" }

// Run implements run.Component: it accepts connections and sends what Send was given until ctx ends.
func (t *Transport) Run(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.mu.Lock()
	t.running = ctx
	for _, r := range t.peers {
		t.start(r)
	}
	t.mu.Unlock()
	if t.cfg.Services != nil {
		t.wg.Go(func() { _ = t.cfg.Services.Serve(t.accepted) }) // ends with the listener
	}
	t.wg.Go(func() {
		<-ctx.Done()
		t.cfg.Listener.Close()
		_ = t.accepted.Close()
		if t.cfg.Services != nil {
			t.cfg.Services.Stop()
		}
	})
	ready()
	err := t.accept(ctx)
	cancel()
	t.mu.Lock()
	t.ended = true
	peers := t.peers
	t.peers = map[uint64]*remote{}
	t.mu.Unlock()
	for _, r := range peers {
		r.close()
	}
	t.wg.Wait()
	return err
}

// Members says who belongs to the group now. Connections to others are closed; one to a member with a new address is made anew.
func (t *Transport) Members(members []*etcdserverpb.Member) {
	_, self := t.handler.Identity()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended {
		return
	}
	known := map[uint64]bool{}
	for _, m := range members {
		if m.ID == self {
			continue
		}
		known[m.ID] = true
		if r := t.peers[m.ID]; r != nil {
			r.move(m)
			continue
		}
		r := newRemote(m)
		t.peers[m.ID] = r
		if t.running != nil {
			t.start(r)
		}
	}
	for id, r := range t.peers {
		if !known[id] {
			delete(t.peers, id)
			r.close()
		}
	}
}

// start lets a peer's sender run. Callers hold mu.
func (t *Transport) start(r *remote) {
	ctx, cancel := context.WithCancel(t.running)
	r.setCancel(cancel)
	t.wg.Go(func() { t.sendLoop(ctx, r) })
}

// Send queues messages for their members. It never blocks; what does not fit is dropped and reported.
//
// Raft passes on what was asked of a leader of before, in the name of who asked. The next leader takes a connection for one member's only, and would end it.
func (t *Transport) Send(messages []raftpb.Message) {
	_, self := t.handler.Identity()
	for i := range messages {
		m := &messages[i]
		if m.GetTo() == 0 || m.GetFrom() != self {
			continue
		}
		r := t.peer(m.GetTo())
		if r == nil || !r.put(m) {
			t.handler.ReportUnreachable(m.GetTo())
		}
	}
}

func (t *Transport) peer(id uint64) *remote {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[id]
}

// ActiveSince is when the present connection to a member was made; zero when there is none.
func (t *Transport) ActiveSince(id uint64) time.Time {
	r := t.peer(id)
	if r == nil {
		return time.Time{}
	}
	return r.activeSince()
}

// dial connects to a member and greets it.
func (t *Transport) dial(ctx context.Context, m *etcdserverpb.Member, kind magic) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, greetWithin)
	defer cancel()
	conn, err := t.cfg.Dial(ctx, m)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	cluster, self := t.handler.Identity()
	if err := greet(conn, greeting{kind: kind, cluster: cluster, from: self, to: m.ID}); err != nil {
		conn.Close()
		var refused refusedError
		if errors.As(err, &refused) && t.cfg.Refused != nil {
			t.cfg.Refused(m.ID, refused.reason)
		}
		return nil, fmt.Errorf("greet member %x at %s: %w", m.ID, conn.RemoteAddr(), err)
	}
	return conn, nil
}
