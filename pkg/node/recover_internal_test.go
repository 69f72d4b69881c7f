package node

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
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/run"
)

// Power fails in the middle of `atoll member recover`, when the datastore is a group of its own and the box does not know it yet.
func TestARecoveryIsFinished(t *testing.T) {
	const group = 7
	dir := t.TempDir()
	p, member := layout.New(dir), aloneIn(t, dir, group)
	runDatastore(t, p.Datastore, formation.Membership{Group: group, Self: member, Members: []forming.Member{member}})

	must(t, os.WriteFile(recoveringFile(p), nil, 0o600))
	_, err := datastore.Recover(t.Context(), p.Datastore)
	must(t, err)
	n := &Node{cfg: config.Config{DataDir: dir}, paths: p, log: slog.New(slog.DiscardHandler)}
	must(t, n.finishRecovery(t.Context()))

	now := recordIn(t, dir)
	if is, err := datastore.GroupOf(p.Datastore); err != nil || now.Group() != is || is == group || !slices.Equal(now.Supersedes, []uint64{group}) || now.Had[group].Index == 0 {
		t.Errorf("the datastore is of group %x (%v), the record %+v", is, err, now)
	}
	if exists(recoveringFile(p)) {
		t.Error("the next start would do it again")
	}
}

// The recovery is stopped in its first moments, and at the next start another server of the group answers: nobody is left behind.
func TestARecoveryIsTakenBack(t *testing.T) {
	const group = 7
	dir, member, _ := besideAnother(t, group, group)
	p := layout.New(dir)
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := RecoverSurvivor(stopped, dir, false); err == nil || exists(recoveringFile(p)) {
		t.Errorf("stopped while it looked for the others: %v", err)
	}
	if _, err := RecoverSurvivor(stopped, dir, true); err == nil || !exists(recoveringFile(p)) {
		t.Fatalf("not interrupted: %v", err)
	}
	n := &Node{cfg: config.Config{DataDir: dir}, paths: p, log: slog.New(slog.DiscardHandler)}
	must(t, n.finishRecovery(t.Context()))
	if is, err := datastore.GroupOf(p.Datastore); err != nil || is != group || recordIn(t, dir).Group() != group || exists(recoveringFile(p)) {
		t.Errorf("the datastore is of group %x (%v), the record %+v", is, err, recordIn(t, dir))
	}
	if p := n.health.Problems(nil); len(p) != 1 || !strings.Contains(p[0].Text, "other servers answer: n2 (127.0.0.1)") {
		t.Errorf("the status page says %+v", p)
	}
	runDatastore(t, p.Datastore, formation.Membership{Group: group, Self: member, Lived: true, Members: []forming.Member{member}})
}

// The same, but the one that answers did so before, and was one of too few.
func TestARecoveryIsFinishedBesideTooFew(t *testing.T) {
	const group = 7
	dir, _, mate := besideAnother(t, group, group)
	p := layout.New(dir)
	box, err := openStopped(t.Context(), dir)
	must(t, err)
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := recoverBox(stopped, p, box, []string{mate.Box}); err == nil || !exists(recoveringFile(p)) {
		t.Fatalf("not interrupted: %v", err)
	}
	n := &Node{cfg: config.Config{DataDir: dir}, paths: p, log: slog.New(slog.DiscardHandler)}
	must(t, n.finishRecovery(t.Context()))
	if is, err := datastore.GroupOf(p.Datastore); err != nil || is == group || recordIn(t, dir).Group() != is || exists(recoveringFile(p)) {
		t.Errorf("the datastore is of group %x (%v), the record %+v", is, err, recordIn(t, dir))
	}
}

// The log of the last survivor was damaged and moved away, and one that has never voted answers. Nobody knows what that has, so it keeps nobody from going on.
func TestASurvivorWithoutItsLogGoesOn(t *testing.T) {
	const group = 7
	dir, self, _ := besideAnother(t, group, group)
	p := layout.New(dir)
	must(t, os.RemoveAll(p.Datastore))
	must(t, os.MkdirAll(p.Datastore, 0o700))
	var members []*etcdserverpb.Member
	for id, box := range []string{self.Box, strings.Repeat("2", 64), strings.Repeat("3", 64)} {
		members = append(members, &etcdserverpb.Member{ID: uint64(id + 1), Name: fmt.Sprintf("n%d", id+1), PeerURLs: []string{formation.PeerURL(box)}})
	}
	must(t, state.Init(t.Context(), p.Datastore, state.Identity{ClusterID: group, MemberID: 1}, members, raftpb.ConfState{Voters: []uint64{1, 2, 3}}))
	if said, err := RecoverSurvivor(t.Context(), dir, false); err != nil || !strings.Contains(said, "left with this server: n2 (127.0.0.1)") {
		t.Errorf("%s, %v", said, err)
	}
}

// A server whose log is gone tells the others what it has applied: one that was off for hours must not be recovered beside it.
func TestWhatAServerHasWithoutItsLog(t *testing.T) {
	dir := t.TempDir()
	p, self := layout.New(dir), aloneIn(t, dir, 7)
	runDatastore(t, p.Datastore, formation.Membership{Group: 7, Self: self, Members: []forming.Member{self}})
	must(t, os.RemoveAll(filepath.Join(p.Datastore, "log")))
	if has, err := keptIn(t.Context(), p.Datastore); err == nil || has.Index == 0 || has.Term == 0 {
		t.Errorf("%+v, %v", has, err)
	}
}

// Boxes that have no more than the token of a site keep nobody from being made its last survivor; a person can have it join them all the same.
func TestAPersonHasAServerJoinStrangers(t *testing.T) {
	dir, _, _ := besideAnother(t, 7, 8)
	if _, err := RecoverSurvivor(t.Context(), dir, false); err != nil {
		t.Errorf("as the last survivor: %v", err)
	}
	if said, err := Rejoin(t.Context(), dir); err != nil || !strings.Contains(said, "joins the site on n2 (127.0.0.1)") {
		t.Errorf("%s, %v", said, err)
	}
}

// besideAnother makes a folder that of a server which does not run, beside another one with the token of its site that does until the test ends, and has no keys of it.
func besideAnother(t *testing.T, group, theirGroup uint64) (dir string, self, other forming.Member) {
	t.Helper()
	dir, theirs := t.TempDir(), t.TempDir()
	p := layout.New(dir)
	self, other = aloneIn(t, dir, group), aloneIn(t, theirs, theirGroup)
	runDatastore(t, p.Datastore, formation.Membership{Group: group, Self: self, Members: []forming.Member{self}})
	token, err := os.ReadFile(p.SiteToken)
	must(t, err)
	must(t, os.WriteFile(layout.New(theirs).SiteToken, token, 0o600))
	place := runBox(t, theirs, string(token))
	known, err := json.Marshal([]formation.Place{{Box: other.Box, Name: "n2", Places: []netip.AddrPort{place}, Server: true}})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "server", "box", "boxes.json"), known, 0o600))
	return dir, self, other
}

// runBox answers other boxes for the server with this data folder, until the test ends.
func runBox(t *testing.T, dir, token string) netip.AddrPort {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	at := netip.MustParseAddrPort(l.Addr().String())
	parsed, err := sitetoken.Parse(token)
	must(t, err)
	quiet := slog.New(slog.DiscardHandler)
	mux := formation.NewMux(l, quiet)
	box, err := formation.OpenBox(formation.BoxConfig{
		DataDir: dir, Token: parsed, Name: "n2", Port: at.Port(), Listener: mux.Boxes(), Peers: mux.Peers(),
		Addresses: func() []netip.Addr { return nil }, Links: func() ([]net.Interface, error) { return nil, nil },
	}, quiet)
	must(t, err)
	parts := run.Group{Log: quiet}
	parts.Add(mux)
	for _, part := range box.Parts() {
		parts.Add(part)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- parts.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return at
}

// A site that was restored says in whose place it is, and how much of it it has, for old boxes that come back.
func TestARestoredSiteKnowsWhoseItIs(t *testing.T) {
	const old, temporary = 7, 8
	dir, from := t.TempDir(), t.TempDir()
	self := aloneIn(t, dir, temporary)
	n := &Node{cfg: config.Config{DataDir: dir, NodeName: "n1"}, paths: layout.New(dir), log: slog.New(slog.DiscardHandler)}
	must(t, state.Init(t.Context(), from, state.Identity{ClusterID: old, MemberID: 1}, []*etcdserverpb.Member{{ID: 1, Name: "n1"}}, raftpb.ConfState{Voters: []uint64{1}}))
	st, err := state.Open(t.Context(), state.Config{Dir: from}, n.log)
	must(t, err)
	defer st.Close(t.Context())
	_, err = st.Apply([]state.Command{{Index: 1, Term: 1, Request: &etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("/a")}}}})
	must(t, err)
	must(t, os.MkdirAll(filepath.Dir(n.paths.PendingRestore), 0o700))
	_, err = st.Snapshot(t.Context(), n.paths.PendingRestore)
	must(t, err)
	saved, err := os.ReadFile(n.paths.PendingRestore)
	must(t, err)
	sum := sha256.Sum256(saved)
	must(t, os.WriteFile(n.paths.PendingRestore, append(saved, sum[:]...), 0o600))

	alone := formation.Membership{Group: temporary, Self: self, Members: []forming.Member{self}}
	runDatastore(t, n.paths.Datastore, alone) // of an earlier attempt that was interrupted
	box, err := openStopped(t.Context(), dir)
	must(t, err)
	m, err := n.restorePending(t.Context(), &siteServer{box: box}, alone)
	must(t, err)
	if now := recordIn(t, dir); now.Group() != m.Group || !slices.Equal(now.Supersedes, []uint64{old, temporary}) || now.Had[old] != (forming.Entry{Term: 1, Index: 1}) {
		t.Errorf("the record is %+v", now)
	}
}

// aloneIn makes a folder that of a server that is a group of one, without its datastore.
func aloneIn(t *testing.T, dir string, group uint64) forming.Member {
	t.Helper()
	boxDir := filepath.Join(dir, "server", "box")
	id, err := identity.Make(boxDir)
	must(t, err)
	token, err := sitetoken.Generate("shop", 3, time.Time{})
	must(t, err)
	must(t, os.WriteFile(layout.New(dir).SiteToken, []byte(token.Full()), 0o600))
	member := forming.Member{Box: id.Fingerprint(), Name: "n1"}
	record, err := json.Marshal(forming.Record{Box: member.Box, Round: 1, Vote: forming.Committed, Lived: true, Proposal: &forming.Proposal{ID: group, Members: []forming.Member{member}}})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(boxDir, "forming.json"), record, 0o600))
	return member
}

func recordIn(t *testing.T, dir string) (r forming.Record) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "server", "box", "forming.json"))
	must(t, err)
	must(t, json.Unmarshal(text, &r))
	return r
}

// runDatastore lets a datastore begin, and stops it.
func runDatastore(t *testing.T, dir string, m formation.Membership) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	peers, err := datastore.ListenPeers(ctx, "127.0.0.1:0", transport.TLSInfo{})
	must(t, err)
	store := datastore.New(datastore.Config{
		Name: m.Self.Name, Dir: dir, Socket: filepath.Join(t.TempDir(), "s"), PeerURL: formation.PeerURL(m.Self.Box), Peers: peers, Bootstrap: bootstrap(m, nil), Fresh: true,
	}, slog.New(slog.DiscardHandler))
	must(t, store.Run(ctx, cancel))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// What a server had that joins as a new box is kept, with the keys to it, also when power fails between two steps and they are done again.
func TestADatastoreIsKeptAside(t *testing.T) {
	dir := t.TempDir()
	n := &Node{cfg: config.Config{DataDir: dir}, paths: layout.New(dir), log: slog.New(slog.DiscardHandler)}
	must(t, pki.MakeRoots(dir, &pki.Clock{}))
	secrets, err := os.ReadFile(n.paths.EncryptionConfig)
	must(t, err)
	must(t, os.MkdirAll(n.paths.Datastore, 0o700))
	must(t, os.WriteFile(filepath.Join(n.paths.Datastore, "member.json"), []byte(`{"clusterID":"171","memberID":"1"}`), 0o600))
	for range 2 {
		must(t, n.leaveSite())
	}
	aside := filepath.Join(dir, "server", "db-given-up-of-group-ab")
	if !exists(filepath.Join(aside, "member.json")) || exists(n.paths.Datastore) || exists(n.paths.ServerTLS) || exists(n.paths.ServerCred) {
		left, _ := filepath.Glob(filepath.Join(dir, "server", "*"))
		t.Errorf("there is %v", left)
	}
	if kept, err := os.ReadFile(filepath.Join(aside, "cred", filepath.Base(n.paths.EncryptionConfig))); err != nil || string(kept) != string(secrets) {
		t.Errorf("its Secrets can not be read any more: %v", err)
	}
	if !exists(filepath.Join(aside, "tls", filepath.Base(n.paths.ServerCA.Key))) {
		t.Error("the authority's key is gone")
	}
}

// Two of a site's servers are lost for good, and more than one is left: too few go on by themselves, however often they are started.
func TestWhoIsNeededByTheOthers(t *testing.T) {
	members := func(voters, learners int) (all []*etcdserverpb.Member) {
		for id := range voters + learners {
			box := fmt.Sprintf("%064x", id+1)
			all = append(all, &etcdserverpb.Member{ID: uint64(id + 1), Name: fmt.Sprintf("n%d", id+1), PeerURLs: []string{formation.PeerURL(box)}, IsLearner: id >= voters})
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
		if err := needed(row.self, row.members, last, met); (err == nil) != (row.want == "") || err != nil && !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}
