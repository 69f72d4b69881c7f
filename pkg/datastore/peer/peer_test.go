package peer_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/atollhq/atoll/pkg/datastore/peer"
)

// group is a handler that keeps what it is given.
type group struct {
	cluster, self uint64
	removed       map[uint64]bool
	messages      chan raftpb.Message
	snapshots     chan string
	reported      chan bool

	mu          sync.Mutex
	unreachable int
}

func newGroup(cluster, self uint64) *group {
	return &group{cluster: cluster, self: self, removed: map[uint64]bool{}, messages: make(chan raftpb.Message, 100000), snapshots: make(chan string, 10), reported: make(chan bool, 10)}
}

func (g *group) Identity() (uint64, uint64) { return g.cluster, g.self }
func (g *group) Removed(id uint64) bool     { return g.removed[id] }
func (g *group) Process(ctx context.Context, m raftpb.Message) error {
	select {
	case g.messages <- m:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (g *group) ReceiveSnapshot(_ context.Context, _ raftpb.Message, path string) error {
	g.snapshots <- path
	return nil
}

func (g *group) ReportUnreachable(uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unreachable++
}
func (g *group) ReportSnapshot(_ uint64, ok bool) { g.reported <- ok }

// node is a transport that runs.
type node struct {
	*peer.Transport
	group   *group
	addr    string
	dir     string // for snapshots on their way in
	refused chan peer.Refusal
	stop    func()
}

func start(t *testing.T, g *group, addr string, adjust ...func(*peer.Config)) *node {
	t.Helper()
	config := certificates(t)
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	services := grpc.NewServer()
	healthpb.RegisterHealthServer(services, health.NewServer())
	n := &node{group: g, addr: listener.Addr().String(), dir: t.TempDir(), refused: make(chan peer.Refusal, 1000)}
	cfg := peer.Config{
		Listener: tls.NewListener(listener, config),
		Dial: func(ctx context.Context, m *etcdserverpb.Member) (net.Conn, error) {
			return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", m.PeerURLs[0])
		},
		Services: services,
		Dir:      n.dir,
		Refused:  func(_ uint64, reason peer.Refusal) { n.refused <- reason },
	}
	for _, f := range adjust {
		f(&cfg)
	}
	n.Transport = peer.New(cfg, g, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- n.Run(ctx, func() { close(ready) }) }()
	<-ready
	n.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(n.stop)
	return n
}

func (n *node) member() *etcdserverpb.Member {
	return &etcdserverpb.Member{ID: n.group.self, PeerURLs: []string{n.addr}}
}

func connect(nodes ...*node) {
	var members []*etcdserverpb.Member
	for _, n := range nodes {
		members = append(members, n.member())
	}
	for _, n := range nodes {
		n.Members(members)
	}
}

// certificates makes one key pair that authenticates both sides.
var certificates = func() func(t *testing.T) *tls.Config {
	var once sync.Once
	var config *tls.Config
	return func(t *testing.T) *tls.Config {
		once.Do(func() {
			key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
			if err != nil {
				t.Fatal(err)
			}
			template := &x509.Certificate{
				SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "group"}, IsCA: true, BasicConstraintsValid: true,
				NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
				IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			}
			der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
			if err != nil {
				t.Fatal(err)
			}
			cert, err := x509.ParseCertificate(der)
			if err != nil {
				t.Fatal(err)
			}
			pool := x509.NewCertPool()
			pool.AddCert(cert)
			config = &tls.Config{
				Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
				RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13,
			}
		})
		return config
	}
}()

func receive(t *testing.T, g *group) raftpb.Message {
	t.Helper()
	select {
	case m := <-g.messages:
		return m
	case <-time.After(time.Minute):
		t.Fatal("no message within a minute")
		return raftpb.Message{}
	}
}

func TestMessagesArriveInOrder(t *testing.T) {
	a, b := start(t, newGroup(7, 1), "127.0.0.1:0"), start(t, newGroup(7, 2), "127.0.0.1:0")
	connect(a, b)
	const count = 5000
	big := bytes.Repeat([]byte("x"), 1<<20)
	for i := range count {
		m := raftpb.Message{Type: new(raftpb.MsgApp), From: new(uint64(1)), To: new(uint64(2)), Index: new(uint64(i))}
		if i%1000 == 0 {
			m.Entries = []*raftpb.Entry{{Data: big}}
		}
		a.Send([]raftpb.Message{m})
	}
	for i := range count {
		if m := receive(t, b.group); m.GetIndex() != uint64(i) {
			t.Fatalf("message %d came as number %d", m.GetIndex(), i)
		} else if i%1000 == 0 && !bytes.Equal(m.Entries[0].Data, big) {
			t.Fatalf("message %d was changed on its way", i)
		}
	}
	b.Send([]raftpb.Message{{Type: new(raftpb.MsgHeartbeatResp), From: new(uint64(2)), To: new(uint64(1))}})
	receive(t, a.group)
}

// What Raft passes on for another member would end the connection, and what is sent beside it would be lost.
func TestSpeaksForNobodyElse(t *testing.T) {
	a, b := start(t, newGroup(7, 1), "127.0.0.1:0"), start(t, newGroup(7, 2), "127.0.0.1:0")
	connect(a, b)
	a.Send([]raftpb.Message{{Type: new(raftpb.MsgReadIndex), From: new(uint64(3)), To: new(uint64(2))}, {Type: new(raftpb.MsgApp), From: new(uint64(1)), To: new(uint64(2)), Index: new(uint64(5))}})
	if m := receive(t, b.group); m.GetIndex() != 5 {
		t.Errorf("%v came", m)
	}
}

func TestReconnects(t *testing.T) {
	a, b := start(t, newGroup(7, 1), "127.0.0.1:0"), start(t, newGroup(7, 2), "127.0.0.1:0")
	connect(a, b)
	a.Send([]raftpb.Message{{Type: new(raftpb.MsgHeartbeat), From: new(uint64(1)), To: new(uint64(2))}})
	receive(t, b.group)
	b.stop()
	again := start(t, newGroup(7, 2), b.addr)
	deadline := time.After(time.Minute)
	for {
		a.Send([]raftpb.Message{{Type: new(raftpb.MsgHeartbeat), From: new(uint64(1)), To: new(uint64(2))}})
		select {
		case <-again.group.messages:
			return
		case <-time.After(20 * time.Millisecond):
		case <-deadline:
			t.Fatal("not reconnected within a minute")
		}
	}
}

func TestFollowsANewAddress(t *testing.T) {
	a, b := start(t, newGroup(7, 1), "127.0.0.1:0"), start(t, newGroup(7, 2), "127.0.0.1:0")
	connect(a, b)
	a.Send([]raftpb.Message{{Type: new(raftpb.MsgHeartbeat), From: new(uint64(1)), To: new(uint64(2))}})
	receive(t, b.group)
	moved := start(t, newGroup(7, 2), "127.0.0.1:0")
	connect(a, moved)
	deadline := time.After(time.Minute)
	for {
		a.Send([]raftpb.Message{{Type: new(raftpb.MsgHeartbeat), From: new(uint64(1)), To: new(uint64(2))}})
		select {
		case <-moved.group.messages:
			return
		case <-time.After(20 * time.Millisecond):
		case <-deadline:
			t.Fatal("the new address was not used within a minute")
		}
	}
}

func TestRefusals(t *testing.T) {
	for _, row := range []struct {
		name  string
		from  *group
		to    func(g *group)
		claim uint64 // the id that the sender believes to be at the address
		want  peer.Refusal
	}{
		{"another group", newGroup(8, 1), nil, 2, peer.WrongCluster},
		{"removed", newGroup(7, 1), func(g *group) { g.removed[1] = true }, 2, peer.Gone},
		{"another member's address", newGroup(7, 1), nil, 3, peer.WrongMember},
		{"its own id", newGroup(7, 2), nil, 3, peer.WrongMember},
	} {
		t.Run(row.name, func(t *testing.T) {
			g := newGroup(7, 2)
			if row.to != nil {
				row.to(g)
			}
			b := start(t, g, "127.0.0.1:0")
			a := start(t, row.from, "127.0.0.1:0")
			a.Members([]*etcdserverpb.Member{{ID: row.claim, PeerURLs: []string{b.addr}}})
			a.Send([]raftpb.Message{{Type: new(raftpb.MsgHeartbeat), From: new(row.from.self), To: new(row.claim)}})
			select {
			case got := <-a.refused:
				if got != row.want {
					t.Fatalf("refused as %q, want %q", got, row.want)
				}
			case <-time.After(time.Minute):
				t.Fatal("not refused within a minute")
			}
			if len(g.messages) > 0 {
				t.Fatal("the message was taken all the same")
			}
		})
	}
}

func TestSendNeverBlocks(t *testing.T) {
	a := start(t, newGroup(7, 1), "127.0.0.1:0")
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts, and never answers
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	a.Members([]*etcdserverpb.Member{{ID: 2, PeerURLs: []string{silent.Addr().String()}}})
	m := raftpb.Message{Type: new(raftpb.MsgApp), From: new(uint64(1)), To: new(uint64(2)), Entries: []*raftpb.Entry{{Data: make([]byte, 1<<20)}}}
	for range 1000 {
		a.Send([]raftpb.Message{m})
	}
	a.group.mu.Lock()
	defer a.group.mu.Unlock()
	if a.group.unreachable < 900 {
		t.Fatalf("%d of 1,000 MiB were reported as dropped, the queue holds 64", a.group.unreachable)
	}
}

func TestSnapshot(t *testing.T) {
	a, b := start(t, newGroup(7, 1), "127.0.0.1:0"), start(t, newGroup(7, 2), "127.0.0.1:0")
	connect(a, b)
	content := make([]byte, 5<<20+123)
	_, _ = rand.Read(content)
	path := filepath.Join(t.TempDir(), "snapshot")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	a.SendSnapshot(raftpb.Message{Type: new(raftpb.MsgSnap), From: new(uint64(1)), To: new(uint64(2)), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(5))}}}, path, func() { close(done) })
	select {
	case got := <-b.group.snapshots:
		if data, err := os.ReadFile(got); err != nil || !bytes.Equal(data, content) {
			t.Fatalf("the snapshot differs: %d bytes, %v", len(data), err)
		}
	case <-time.After(time.Minute):
		t.Fatal("no snapshot within a minute")
	}
	if ok := <-a.group.reported; !ok {
		t.Fatal("the sender was told that it failed")
	}
	<-done
	// Whoever cannot be reached, the sender is told and may remove the file.
	done = make(chan struct{})
	a.SendSnapshot(raftpb.Message{Type: new(raftpb.MsgSnap), From: new(uint64(1)), To: new(uint64(9)), Snapshot: &raftpb.Snapshot{}}, path, func() { close(done) })
	<-done
	if ok := <-a.group.reported; ok {
		t.Fatal("a snapshot to nobody was called delivered")
	}
}

func TestDamagedSnapshotIsRefused(t *testing.T) {
	b := start(t, newGroup(7, 2), "127.0.0.1:0")
	for _, row := range []struct {
		name  string
		spoil func(stream []byte) []byte
	}{
		{"a flipped bit", func(s []byte) []byte { s[len(s)/2] ^= 1; return s }},
		{"cut off", func(s []byte) []byte { return s[:len(s)-40] }},
		{"a chunk too large", func(s []byte) []byte { copy(s[len(s)-4-32-4-1000:], []byte{0xff, 0xff, 0xff, 0xff}); return s }},
	} {
		t.Run(row.name, func(t *testing.T) {
			conn, err := tls.Dial("tcp", b.addr, certificates(t))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			stream := row.spoil(peer.SnapshotStream(t, 7, 1, 2, bytes.Repeat([]byte("a"), 1000)))
			if _, err := conn.Write(stream); err != nil {
				t.Fatal(err)
			}
			_ = conn.CloseWrite()
			_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
			answers := make([]byte, 2)
			_, _ = conn.Read(answers[:1])
			if _, err := conn.Read(answers[1:]); err == nil && answers[1] == byte(peer.Accepted) {
				t.Fatal("accepted")
			}
			if len(b.group.snapshots) > 0 {
				t.Fatal("the group was given it")
			}
		})
	}
}

func TestForwarding(t *testing.T) {
	a, b := start(t, newGroup(7, 1), "127.0.0.1:0"), start(t, newGroup(7, 2), "127.0.0.1:0")
	connect(a, b)
	conn, err := a.Client(2)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	answer, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	if err != nil || answer.Status != healthpb.HealthCheckResponse_SERVING {
		t.Fatalf("%v, %v", answer, err)
	}
	if _, err := a.Client(9); err == nil || !strings.Contains(err.Error(), "not known") {
		t.Fatalf("a client for nobody: %v", err)
	}
}

// TestSnapshotLeavesRoom: one for which the disk is too small is refused, and nothing of it stays.
func TestSnapshotLeavesRoom(t *testing.T) {
	a, b := start(t, newGroup(7, 1), "127.0.0.1:0"), start(t, newGroup(7, 2), "127.0.0.1:0", func(c *peer.Config) { c.LeaveFree = 1 << 60 })
	connect(a, b)
	path := filepath.Join(t.TempDir(), "snapshot")
	if err := os.WriteFile(path, make([]byte, 5<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	a.SendSnapshot(raftpb.Message{Type: new(raftpb.MsgSnap), From: new(uint64(1)), To: new(uint64(2)), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(5))}}}, path, func() {})
	if ok := <-a.group.reported; ok {
		t.Error("it was taken")
	}
	if left, err := os.ReadDir(b.dir); err != nil || len(left) > 0 {
		t.Errorf("left are %v, %v", left, err)
	}
}
