package datastore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore/etcdapi"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/lease"
	"github.com/atollhq/atoll/pkg/datastore/peer"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// member is a Store while it serves: its parts, opened.
type member struct {
	cfg    Config
	log    *slog.Logger
	state  *state.State
	group  *group.Group
	peers  *peer.Transport // nil without Peers
	lessor *lease.Lessor
	api    *etcdapi.API
	lead   *leadState
	proven chan struct{} // closed when this member may take part: see prove

	leaderless atomic.Pointer[time.Time] // since when there is no leader; nil while there is one
	led        atomic.Bool               // there was one
	repaired   bool                      // the state was fetched anew just before
	valuesRead time.Time                 // when giveUpDamaged last looked whether the damaged file beside the state may have what that lacks
	newcomers  atomic.Pointer[[]*etcdserverpb.Member]
}

// open opens the state and the log. salvage: nobody else can give the data. Errors: ErrDamaged.
func (s *Store) open(ctx context.Context, salvage bool) (_ *member, err error) {
	m := &member{cfg: s.cfg, log: s.log, repaired: s.repaired, lead: &s.lead, proven: make(chan struct{})}
	if _, err := os.Stat(unprovenFile(s.cfg.Dir)); errors.Is(err, fs.ErrNotExist) {
		close(m.proven)
	}
	m.lessor = lease.New(lease.Config{Leading: m.leading, Confirm: m.confirm, Revoke: m.revoke}, s.log)
	hub := etcdapi.NewHub()
	m.state, err = state.Open(ctx, state.Config{
		Dir: s.cfg.Dir, CacheBytes: s.cfg.CacheBytes, FlushEvery: s.cfg.FlushEvery, Salvage: salvage, FailPoint: s.cfg.FailPoint,
		OnApply: hub.OnApply, OnLease: m.lessor.Granted,
		OnReset: func() {
			m.lessor.Reset(m.state.Leases())
			hub.OnReset()
		},
	}, s.log)
	if err != nil {
		return nil, fmt.Errorf("open datastore in %s: %w", s.cfg.Dir, err)
	}
	defer func() {
		if err != nil {
			_ = m.state.Close(context.WithoutCancel(ctx))
		}
	}()
	m.lessor.Reset(m.state.Leases())
	others := noted{remember: m.remember, speaks: m.speaks}
	peerServices := etcdapi.NewServer()
	if s.cfg.Peers != nil {
		m.peers = peer.New(peer.Config{
			Listener: s.cfg.Peers.Listener, Dial: s.cfg.Peers.Dial, Verify: s.cfg.Peers.Verify,
			Services: peerServices, Dir: filepath.Join(s.cfg.Dir, "arriving"), LeaveFree: state.LeaveFree, Refused: m.refused,
		}, &handler{m}, s.log)
		others.Transport = m.peers
	}
	_, installed := os.Stat(installedFile(s.cfg.Dir))
	m.group, err = group.Open(ctx, group.Config{
		Adopt: installed == nil,
		Dir:   s.cfg.Dir, State: m.state, Transport: others,
		Tick: s.cfg.Heartbeat, ElectionTicks: int(s.cfg.Election / s.cfg.Heartbeat), FailPoint: s.cfg.FailPoint, DiskBusy: s.cfg.DiskBusy,
	}, s.log)
	if err != nil {
		return nil, fmt.Errorf("open datastore in %s: %w", s.cfg.Dir, err)
	}
	if installed == nil {
		if err := os.Remove(installedFile(s.cfg.Dir)); err != nil {
			return nil, fmt.Errorf("open datastore in %s: %w", s.cfg.Dir, err)
		}
	}
	m.api = etcdapi.New(etcdapi.Deps{
		State: m.state, Group: reader{m.group, m}, Degraded: m.degraded, Leases: m.lessor, Hub: hub, Leader: m.leaderConn, Statement: m.statement,
		TempDir: s.cfg.Dir, ProgressEvery: s.cfg.ProgressEvery, ElectionTime: s.cfg.Election, QuotaBytes: s.cfg.QuotaBytes, LearnersServe: s.cfg.LearnersServe, Log: s.log,
	})
	m.api.PeerServices(peerServices, m.group)
	return m, nil
}

// run serves until ctx ends or the member cannot go on.
func (m *member) run(ctx context.Context, listeners []net.Listener, ready func()) error {
	defer func() {
		if err := m.state.Close(context.WithoutCancel(ctx)); err != nil {
			m.log.Warn("close datastore", "err", err) // the log has everything
		}
	}()
	// A worker keeps the stack that a new goroutine would grow for each request. The API server's watches occupy about
	// 65 workers; when none is free, gRPC starts a goroutine.
	clients := etcdapi.NewServer(grpc.NumStreamWorkers(128))
	defer clients.Stop() // ends the workers of a server that has never served
	m.api.Register(clients)
	// They all start at once, and stop in the reverse order: clients first, the connections to the others last.
	var parts run.Group
	if m.peers != nil {
		parts.Add(m.peers)
	}
	parts.Add(m.group)
	parts.Add(m.lessor)
	parts.Add(m.api)
	parts.Add(run.Func("datastore-space", m.watchSpace))
	parts.Add(run.Func("datastore-compare", m.compare))
	parts.Add(run.Func("datastore-data", m.watchData))
	parts.Add(run.Func("datastore-lead", m.rank))
	parts.Add(run.Func("datastore-first", m.prove))
	parts.Add(run.Func("datastore-newcomers", m.meetNewcomers))
	parts.Add(run.Func("datastore-publish", m.publish))
	parts.Add(run.Func("datastore-address", m.tellAddress))
	parts.Add(run.Func("datastore-ready", func(ctx context.Context, started func()) error {
		started()
		return m.awaitReady(ctx, ready)
	}))
	parts.Add(run.Func("datastore-clients", func(ctx context.Context, started func()) error {
		if err := m.caughtUp(ctx); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("replay the log: %w", err)
		}
		return serveClients(ctx, clients, listeners, started)
	}))
	return explain(parts.Run(ctx))
}

// caughtUp waits until this member has what it must have before it answers anybody: what its log knows to be committed, because it may have
// acknowledged that before it was started anew; and if it is blank, what the group had when it joined. With LearnersServe the reads of a blank
// one wait for that themselves.
func (m *member) caughtUp(ctx context.Context) error {
	select {
	case <-m.proven:
	case <-ctx.Done():
		return ctx.Err()
	}
	known := m.group.Known()
	for known == 0 && !m.cfg.LearnersServe && m.group.ReadIndex(ctx) != nil {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return m.state.WaitApplied(ctx, known)
}

// explain adds what a person can do to the errors with which a member ends.
func explain(err error) error {
	if errors.Is(err, group.ErrRemoved) && remedy.Of(err) == "" {
		return remedy.Wrap(err, "to use this machine again, empty its datastore directory and add it as a new member")
	}
	return err
}

// serveClients answers on all listeners until ctx ends.
func serveClients(ctx context.Context, g *grpc.Server, listeners []net.Listener, started func()) error {
	failed := make(chan error, len(listeners))
	for _, l := range listeners {
		go func() { failed <- g.Serve(l) }()
	}
	started()
	var err error
	left := len(listeners)
	select {
	case <-ctx.Done():
	case err = <-failed:
		left--
	}
	stopServer(g)
	for range left {
		<-failed
	}
	if err != nil {
		return fmt.Errorf("serve the datastore's clients: %w", err)
	}
	return nil
}

// awaitReady tells that clients are served: there is a leader and what was committed is applied, or policy allows reads without.
func (m *member) awaitReady(ctx context.Context, ready func()) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	told := false
	for {
		m.noteLeader()
		if !told && (m.degraded() || m.serves(ctx)) {
			told = true
			tick.Reset(500 * time.Millisecond)
			ready()
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// serves asks the group, shortly, whether it can read.
func (m *member) serves(ctx context.Context) bool {
	if leader, _ := m.group.Leader(); leader == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return m.group.ReadIndex(ctx) == nil
}

// noteLeader keeps the time for which there has been no leader.
func (m *member) noteLeader() {
	if leader, _ := m.group.Leader(); leader != 0 {
		m.leaderless.Store(nil)
		m.led.Store(true)
	} else if m.leaderless.Load() == nil {
		now := time.Now()
		m.leaderless.Store(&now)
	}
}

// degraded tells whether reads are answered from the local state without asking anybody.
func (m *member) degraded() bool {
	if m.cfg.DegradedAfter == 0 {
		return false
	}
	m.noteLeader() // from the moment on at which there is one again, it is asked
	since := m.leaderless.Load()
	return (!m.cfg.Fresh || m.led.Load()) && since != nil && time.Since(*since) > m.cfg.DegradedAfter
}

// reader is the group as the API sees it: by policy, reads do without a leader.
type reader struct {
	*group.Group
	m *member
}

// ReadIndex returns once the local state may be read.
func (r reader) ReadIndex(ctx context.Context) error {
	if r.m.degraded() {
		return nil
	}
	return r.Group.ReadIndex(ctx)
}

func (m *member) leading() (bool, <-chan struct{}) { return m.group.Leading() }

func (m *member) confirm(ctx context.Context) error { return m.group.ReadIndex(ctx) }

func (m *member) revoke(ctx context.Context, id int64) error {
	result, err := m.group.Propose(ctx, &etcdserverpb.InternalRaftRequest{LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: id}})
	if err != nil {
		return err
	}
	return result.Err
}

// leaderConn is a connection to the leader's services.
func (m *member) leaderConn(context.Context) (grpc.ClientConnInterface, error) {
	leader, _ := m.group.Leader()
	if leader == 0 || m.peers == nil {
		return nil, group.ErrNoLeader
	}
	return m.peers.Client(leader)
}

// refused follows what other members say of this one.
func (m *member) refused(by uint64, reason peer.Refusal) {
	if reason == peer.Gone {
		m.group.ReportRemoved(by)
		return
	}
	m.log.Debug("refused by another member", "peer", fmt.Sprintf("%x", by), "reason", reason.String())
}

// remember writes down who belongs to the group, for the day on which the state is lost.
func (m *member) remember(members []*etcdserverpb.Member) {
	if err := writeCard(m.cfg.Dir, m.state.Identity(), members); err != nil {
		m.log.Warn("write down the members", "err", err)
	}
}

// publish tells the group this member's name and client addresses, once and whenever they differ.
func (m *member) publish(ctx context.Context, started func()) error {
	started()
	backoff := retry.Backoff{First: 100 * time.Millisecond, Max: time.Minute}
	for {
		self := m.state.Identity().MemberID
		members := m.state.Members()
		i := slices.IndexFunc(members, func(x *etcdserverpb.Member) bool { return x.ID == self })
		if i >= 0 && (members[i].Name != m.cfg.Name || !slices.Equal(members[i].ClientURLs, m.clientURLs())) {
			_, err := m.group.Propose(ctx, &etcdserverpb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
				Member_ID: self, MemberAttributes: &membershippb.Attributes{Name: m.cfg.Name, ClientUrls: m.clientURLs()},
			}})
			if err != nil && ctx.Err() == nil {
				m.log.Debug("name and addresses not told yet", "err", err)
			}
		} else if i >= 0 {
			backoff.First = backoff.Max // published, so only a rare check remains
		}
		if !backoff.Wait(ctx) {
			return nil
		}
	}
}

// clientURLs is never empty: a member that has told its addresses is one that has run.
func (m *member) clientURLs() []string {
	if len(m.cfg.ClientURLs) > 0 {
		return m.cfg.ClientURLs
	}
	return []string{"unix://" + m.cfg.Socket}
}

// noted is the transport that tells the members not only to the connections, but also to the disk.
type noted struct {
	*peer.Transport // nil: there are no others
	remember        func(members []*etcdserverpb.Member)
	speaks          func() bool // until then nothing is sent
}

func (t noted) Members(members []*etcdserverpb.Member) {
	t.remember(members)
	if t.Transport != nil {
		t.Transport.Members(members)
	}
}

func (t noted) Send(messages []raftpb.Message) {
	if t.Transport != nil && t.speaks() {
		t.Transport.Send(messages)
	}
}

func (t noted) SendSnapshot(message raftpb.Message, path string, done func()) {
	if t.Transport != nil {
		t.Transport.SendSnapshot(message, path, done)
		return
	}
	done()
}

// handler lets connections reach the group, which is opened after them.
type handler struct{ *member }

func (h *handler) Identity() (clusterID, memberID uint64) {
	id := h.state.Identity()
	return id.ClusterID, id.MemberID
}
func (h *handler) Removed(id uint64) bool { return h.state.Removed(id) }
func (h *handler) Process(ctx context.Context, m raftpb.Message) error {
	if !h.speaks() {
		return nil
	}
	return h.group.Process(ctx, m)
}
func (h *handler) ReportUnreachable(id uint64)       { h.group.ReportUnreachable(id) }
func (h *handler) ReportSnapshot(id uint64, ok bool) { h.group.ReportSnapshot(id, ok) }
func (h *handler) ReceiveSnapshot(ctx context.Context, m raftpb.Message, path string) error {
	if !h.speaks() {
		return errors.Join(errors.New("this member does not take part yet"), os.Remove(path))
	}
	return h.group.ReceiveSnapshot(ctx, m, path)
}
