package recovery

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/servertest"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Power fails during `atoll member recover`, after the datastore changed and before the formation record did.
func TestARecoveryIsFinished(t *testing.T) {
	t.Parallel() // a survey waits for seconds
	const clusterID = 7
	dir := t.TempDir()
	p, member := layout.New(dir), servertest.Alone(t, dir, clusterID)
	runDatastore(t, p.Datastore, formation.Membership{Group: clusterID, Self: member, Members: []forming.Member{member}})

	must(t, os.WriteFile(markerFile(p), nil, 0o600))
	_, err := datastore.Recover(t.Context(), p.Datastore)
	must(t, err)
	resume(t, p)

	now := recordIn(t, dir)
	if is, err := datastore.GroupOf(p.Datastore); err != nil || now.Group() != is || is == clusterID || !slices.Equal(now.Supersedes, []uint64{clusterID}) || now.Had[clusterID].Index == 0 {
		t.Errorf("the datastore is of group %x (%v), the record %+v", is, err, now)
	}
	if exists(markerFile(p)) {
		t.Error("the next start would do it again")
	}
}

// The recovery is interrupted early, and another member answers at the next start. The recovery is undone.
func TestARecoveryIsTakenBack(t *testing.T) {
	t.Parallel() // a survey waits for seconds
	const clusterID = 7
	dir, member, _ := besideAnother(t, clusterID, clusterID)
	p := layout.New(dir)
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Survivor(stopped, dir, false); err == nil || exists(markerFile(p)) {
		t.Errorf("stopped while it looked for the others: %v", err)
	}
	if _, err := Survivor(stopped, dir, true); err == nil || !exists(markerFile(p)) {
		t.Fatalf("not interrupted: %v", err)
	}
	notes := resume(t, p)
	if is, err := datastore.GroupOf(p.Datastore); err != nil || is != clusterID || recordIn(t, dir).Group() != clusterID || exists(markerFile(p)) {
		t.Errorf("the datastore is of group %x (%v), the record %+v", is, err, recordIn(t, dir))
	}
	if len(notes) != 1 || !strings.Contains(notes[0].Error(), "other servers answer: n2 (127.0.0.1)") {
		t.Errorf("the status page says %v", notes)
	}
	runDatastore(t, p.Datastore, formation.Membership{Group: clusterID, Self: member, Lived: true, Members: []forming.Member{member}})
}

// The member that answers at the next start had answered before, as one of too few for quorum.
func TestARecoveryIsFinishedBesideTooFew(t *testing.T) {
	t.Parallel() // a survey waits for seconds
	const clusterID = 7
	dir, _, peer := besideAnother(t, clusterID, clusterID)
	p := layout.New(dir)
	server, err := openStopped(t.Context(), dir)
	must(t, err)
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := recoverServer(stopped, p, server, []string{peer.Box}); err == nil || !exists(markerFile(p)) {
		t.Fatalf("not interrupted: %v", err)
	}
	resume(t, p)
	if is, err := datastore.GroupOf(p.Datastore); err != nil || is == clusterID || recordIn(t, dir).Group() != is || exists(markerFile(p)) {
		t.Errorf("the datastore is of group %x (%v), the record %+v", is, err, recordIn(t, dir))
	}
}

// The survivor's damaged log was moved away, and a server that never voted answers. That does not block the recovery.
func TestASurvivorWithoutItsLogGoesOn(t *testing.T) {
	t.Parallel() // a survey waits for seconds
	const clusterID = 7
	dir, self, _ := besideAnother(t, clusterID, clusterID)
	p := layout.New(dir)
	must(t, os.RemoveAll(p.Datastore))
	must(t, os.MkdirAll(p.Datastore, 0o700))
	var members []*etcdserverpb.Member
	for id, server := range []string{self.Box, strings.Repeat("2", 64), strings.Repeat("3", 64)} {
		members = append(members, &etcdserverpb.Member{ID: uint64(id + 1), Name: fmt.Sprintf("n%d", id+1), PeerURLs: []string{formation.PeerURL(server)}})
	}
	must(t, state.Init(t.Context(), p.Datastore, state.Identity{ClusterID: clusterID, MemberID: 1}, members, raftpb.ConfState{Voters: []uint64{1, 2, 3}}))
	if summary, err := Survivor(t.Context(), dir, false); err != nil || !strings.Contains(summary, "left with this server: n2 (127.0.0.1)") {
		t.Errorf("%s, %v", summary, err)
	}
}

// A server without its log reports what it has applied, so that a staler server is not recovered in its place.
func TestWhatAServerHasWithoutItsLog(t *testing.T) {
	dir := t.TempDir()
	p, self := layout.New(dir), servertest.Alone(t, dir, 7)
	runDatastore(t, p.Datastore, formation.Membership{Group: 7, Self: self, Members: []forming.Member{self}})
	must(t, os.RemoveAll(filepath.Join(p.Datastore, "log")))
	if has, err := LastKept(t.Context(), p.Datastore); err == nil || has.Index == 0 || has.Term == 0 {
		t.Errorf("%+v, %v", has, err)
	}
}

// Servers that share only the site token do not block a recovery, but an operator can still make this server join them.
func TestAPersonHasAServerJoinStrangers(t *testing.T) {
	t.Parallel() // a survey waits for seconds
	dir, _, _ := besideAnother(t, 7, 8)
	if _, err := Survivor(t.Context(), dir, false); err != nil {
		t.Errorf("as the last survivor: %v", err)
	}
	if summary, err := Rejoin(t.Context(), dir); err != nil || !strings.Contains(summary, "joins the site on n2 (127.0.0.1)") {
		t.Errorf("%s, %v", summary, err)
	}
}

// besideAnother creates a stopped server, and a second one that runs until the test ends. They share the site token but
// no keys.
func besideAnother(t *testing.T, clusterID, theirClusterID uint64) (dir string, self, other forming.Member) {
	t.Helper()
	dir, theirs := t.TempDir(), t.TempDir()
	p := layout.New(dir)
	self, other = servertest.Alone(t, dir, clusterID), servertest.Alone(t, theirs, theirClusterID)
	runDatastore(t, p.Datastore, formation.Membership{Group: clusterID, Self: self, Members: []forming.Member{self}})
	token, err := os.ReadFile(p.SiteToken)
	must(t, err)
	must(t, os.WriteFile(layout.New(theirs).SiteToken, token, 0o600))
	place := runPeer(t, theirs, string(token))
	known, err := json.Marshal([]formation.Place{{Box: other.Box, Name: "n2", Places: []netip.AddrPort{place}, Server: true}})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "server", "box", "boxes.json"), known, 0o600))
	return dir, self, other
}

// runPeer answers formation requests for the server with this data directory until the test ends.
func runPeer(t *testing.T, dir, token string) netip.AddrPort {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	at := netip.MustParseAddrPort(l.Addr().String())
	parsed, err := sitetoken.Parse(token)
	must(t, err)
	quiet := slog.New(slog.DiscardHandler)
	mux := formation.NewMux(l, quiet)
	server, err := formation.OpenBox(formation.BoxConfig{
		DataDir: dir, Token: parsed, Name: "n2", Port: at.Port(), Listener: mux.Boxes(), Peers: mux.Peers(),
		Addresses: func() []netip.Addr { return nil }, Links: func() ([]net.Interface, error) { return nil, nil },
	}, quiet)
	must(t, err)
	components := run.Group{Log: quiet}
	components.Add(mux)
	for _, c := range server.Parts() {
		components.Add(c)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- components.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return at
}

// A restored site records which cluster it replaces and up to which entry, for former servers that come back.
func TestARestoredSiteKnowsWhoseItIs(t *testing.T) {
	const old, temporary = 7, 8
	dir, from := t.TempDir(), t.TempDir()
	self := servertest.Alone(t, dir, temporary)
	p, log := layout.New(dir), slog.New(slog.DiscardHandler)
	must(t, state.Init(t.Context(), from, state.Identity{ClusterID: old, MemberID: 1}, []*etcdserverpb.Member{{ID: 1, Name: "n1"}}, raftpb.ConfState{Voters: []uint64{1}}))
	st, err := state.Open(t.Context(), state.Config{Dir: from}, log)
	must(t, err)
	defer st.Close(t.Context())
	_, err = st.Apply([]state.Command{{Index: 1, Term: 1, Request: &etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("/a")}}}})
	must(t, err)
	must(t, os.MkdirAll(filepath.Dir(p.PendingRestore), 0o700))
	_, err = st.Snapshot(t.Context(), p.PendingRestore)
	must(t, err)
	saved, err := os.ReadFile(p.PendingRestore)
	must(t, err)
	sum := sha256.Sum256(saved)
	must(t, os.WriteFile(p.PendingRestore, append(saved, sum[:]...), 0o600))

	alone := formation.Membership{Group: temporary, Self: self, Members: []forming.Member{self}}
	runDatastore(t, p.Datastore, alone) // of an earlier attempt that was interrupted
	server, err := openStopped(t.Context(), dir)
	must(t, err)
	m, err := Restore(t.Context(), p, "n1", server, alone, log)
	must(t, err)
	if now := recordIn(t, dir); now.Group() != m.Group || !slices.Equal(now.Supersedes, []uint64{old, temporary}) || now.Had[old] != (forming.Entry{Term: 1, Index: 1}) {
		t.Errorf("the record is %+v", now)
	}
}

func recordIn(t *testing.T, dir string) (r forming.Record) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "server", "box", "forming.json"))
	must(t, err)
	must(t, json.Unmarshal(text, &r))
	return r
}

// runDatastore starts the datastore of a cluster of one, and stops it when it is ready.
func runDatastore(t *testing.T, dir string, m formation.Membership) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	peers, err := datastore.ListenPeers(ctx, "127.0.0.1:0", transport.TLSInfo{})
	must(t, err)
	self := &etcdserverpb.Member{ID: identity.MemberID(m.Self.Box), Name: m.Self.Name, PeerURLs: []string{formation.PeerURL(m.Self.Box)}}
	store := datastore.New(datastore.Config{
		Name: m.Self.Name, Dir: dir, Socket: filepath.Join(t.TempDir(), "s"), PeerURL: formation.PeerURL(m.Self.Box), Peers: peers, Fresh: true,
		Bootstrap: datastore.Bootstrap{ClusterID: m.Group, Members: []*etcdserverpb.Member{self}},
	}, slog.New(slog.DiscardHandler))
	must(t, store.Run(ctx, cancel))
}

// A server that leaves its site keeps the datastore and its keys, even if the steps are repeated after a power cut.
func TestADatastoreIsKeptAside(t *testing.T) {
	dir := t.TempDir()
	p, log := layout.New(dir), slog.New(slog.DiscardHandler)
	must(t, pki.MakeRoots(dir, &pki.Clock{}))
	secrets, err := os.ReadFile(p.EncryptionConfig)
	must(t, err)
	must(t, os.MkdirAll(p.Datastore, 0o700))
	must(t, os.WriteFile(filepath.Join(p.Datastore, "member.json"), []byte(`{"clusterID":"171","memberID":"1"}`), 0o600))
	for range 2 {
		must(t, LeaveSite(p, log))
	}
	aside := filepath.Join(dir, "server", "db-given-up-of-group-ab")
	if !exists(filepath.Join(aside, "member.json")) || exists(p.Datastore) || exists(p.ServerTLS) || exists(p.ServerCred) {
		left, _ := filepath.Glob(filepath.Join(dir, "server", "*"))
		t.Errorf("there is %v", left)
	}
	if kept, err := os.ReadFile(filepath.Join(aside, "cred", filepath.Base(p.EncryptionConfig))); err != nil || string(kept) != string(secrets) {
		t.Errorf("its Secrets can not be read any more: %v", err)
	}
	if !exists(filepath.Join(aside, "tls", filepath.Base(p.ServerCA.Key))) {
		t.Error("the CA's key is gone")
	}
}

// A recovery is refused unless the servers that answer are too few for quorum and have nothing newer.
func TestRefuseIfNeeded(t *testing.T) {
	members := func(voters, learners int) (all []*etcdserverpb.Member) {
		for id := range voters + learners {
			server := fmt.Sprintf("%064x", id+1)
			all = append(all, &etcdserverpb.Member{ID: uint64(id + 1), Name: fmt.Sprintf("n%d", id+1), PeerURLs: []string{formation.PeerURL(server)}, IsLearner: id >= voters})
		}
		return all
	}
	last, earlier, later := forming.Entry{Term: 5, Index: 100}, forming.Entry{Term: 4, Index: 120}, forming.Entry{Term: 6, Index: 90}
	for _, row := range []struct {
		name    string
		members []*etcdserverpb.Member
		self    uint64
		answer  []int
		lives   bool
		most    forming.Entry // that one of them has
		want    string
	}{
		{"one of three was cut off", members(3, 0), 1, []int{2, 3}, false, last, "not the last one"},
		{"two of three are left", members(3, 0), 1, []int{2}, false, last, "not the last one"},
		{"one of three, and one that does not vote", members(3, 1), 1, []int{4}, false, earlier, ""},
		{"the same, on the other one, which is behind", members(3, 1), 4, []int{1}, false, later, "n1 (10.0.0.1) has later changes"},
		{"the same, and it is not", members(3, 1), 4, []int{1}, false, last, ""},
		{"one of three that was off, and the one that took its vote", members(3, 0), 1, []int{4}, false, later, "n1 (10.0.0.1) has later changes"},
		{"the same, on the other one", members(3, 0), 1, []int{4}, false, earlier, ""},
		{"one of three, and new ones in the place of the others", members(3, 0), 1, []int{4, 5}, true, later, "the site goes on without this server"},
		{"two of five", members(5, 0), 1, []int{2}, false, last, ""},
		{"two of five, and the other one heard more", members(5, 0), 1, []int{2}, false, later, "n1 (10.0.0.1) has later changes"},
		{"the other one has an older version of atoll, and does not say", members(5, 0), 1, []int{2}, false, forming.Entry{}, ""},
		{"three of five", members(5, 0), 1, []int{2, 3}, false, last, "not the last one"},
		{"nobody knows who votes", nil, 1, []int{2}, false, last, "not the last one"},
	} {
		met := formation.Met{Lives: row.lives, Most: row.most, With: "n1 (10.0.0.1)"}
		for _, n := range row.answer {
			met.Boxes = append(met.Boxes, fmt.Sprintf("%064x", n))
		}
		if err := refuseIfNeeded(row.self, row.members, last, met); (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

// resume does what the next start does, and returns the notes for the status page.
func resume(t *testing.T, p layout.Paths) (notes []error) {
	t.Helper()
	must(t, Resume(t.Context(), p, func(note error) { notes = append(notes, note) }, slog.New(slog.DiscardHandler)))
	return notes
}

var must = checktest.NoError
