package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore/peer"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/servertest"
)

// A box that was started with the token of another site takes the right one, unless it has something to lose.
func TestAnotherSiteToken(t *testing.T) {
	file := func(path func(layout.Paths) string) func(*Node, *siteServer) {
		return func(n *Node, _ *siteServer) {
			must(t, os.MkdirAll(filepath.Dir(path(n.paths)), 0o700))
			must(t, os.WriteFile(path(n.paths), nil, 0o600))
		}
	}
	recorded := func(r forming.Record) func(*Node, *siteServer) {
		return func(n *Node, s *siteServer) {
			r.Box = s.box.Fingerprint()
			data, err := json.Marshal(r)
			must(t, err)
			must(t, os.WriteFile(filepath.Join(n.cfg.DataDir, "server", "box", "forming.json"), data, 0o600))
		}
	}
	for _, row := range []struct {
		name  string
		has   func(*Node, *siteServer)
		taken bool
	}{
		{"nothing", func(*Node, *siteServer) {}, true},
		{"a datastore", file(func(p layout.Paths) string { return p.Datastore }), false},
		{"an authority", file(func(p layout.Paths) string { return p.ServerCA.Cert }), false},
		{"a server that runs", func(n *Node, _ *siteServer) { n.machine = func() error { return errors.New("port 6443 is taken") } }, false},
		{"a promise", recorded(forming.Record{Vote: forming.Committed, Proposal: &forming.Proposal{ID: 7}}), false},
		{"a site to return to", recorded(forming.Record{Returns: true}), false},
	} {
		dir := t.TempDir()
		n := &Node{cfg: config.Config{DataDir: dir, NodeName: "n1"}, paths: layout.New(dir), log: slog.New(slog.DiscardHandler), machine: func() error { return nil }}
		withNewToken := func() (*siteServer, error) {
			token, err := sitetoken.Generate("shop", 3, time.Time{})
			must(t, err)
			n.cfg.Token = config.NewSecret(token.Full())
			return n.openSite(t.Context())
		}
		first, err := withNewToken()
		must(t, err)
		row.has(n, first)
		if _, err := withNewToken(); (err == nil) != row.taken {
			t.Errorf("a box that has %s: %v", row.name, err)
		}
		n.cfg.Token = config.Secret{}
		now, err := n.openSite(t.Context())
		must(t, err)
		if token, key := now.token.Full() != first.token.Full(), now.box.Fingerprint() != first.box.Fingerprint(); token != row.taken || key != row.taken {
			t.Errorf("a box that has %s: another token: %t, another key: %t", row.name, token, key)
		}
	}
}

// A server that joined later has an id that does not come from its key. When it was put out while it was off, it is told so like any other.
func TestAJoinerIsToldThatItWasPutOut(t *testing.T) {
	const joiner = "abababababababababababababababababababababababababababababababab"
	s := &servers{t: t}
	first := s.add()
	first.start()
	added, err := first.site.client.MemberAddAsLearner(t.Context(), []string{formation.PeerURL(joiner)})
	must(t, err)
	greeting := []byte("ATOLLRFT\x00\x00\x00\x01\x00\x00\x00\x00")
	for _, word := range []uint64{groupOfServers, added.Member.ID, 1} {
		greeting = binary.BigEndian.AppendUint64(greeting, word)
	}
	if first.site.members.Removed(t.Context(), joiner) || first.site.local.Farewell(greeting) != nil {
		t.Error("it is put out while it is a member")
	}
	_, err = first.site.client.MemberRemove(t.Context(), added.Member.ID)
	must(t, err)
	if !first.site.members.Removed(t.Context(), joiner) {
		t.Error("it is not told when it asks")
	}
	if said := first.site.local.Farewell(greeting); len(said) != 1 || said[0] != byte(peer.Gone) {
		t.Errorf("its datastore is told %v", said)
	}
}

// A server comes back to a site that is led by one that joined meanwhile. Multicast is blocked, and it knows the address of the first server only.
func TestAServerComesBackToAStranger(t *testing.T) {
	s := &servers{t: t}
	first, away, stranger := s.add(), s.add(), s.add()
	first.start()
	join := func(joiner *server) uint64 {
		added, err := first.site.client.MemberAddAsLearner(t.Context(), []string{formation.PeerURL(joiner.self.Box)})
		must(t, err)
		joiner.start()
		waitFor(t, time.Minute, joiner.self.Name+" has a leader", func() bool { return joiner.site.store.Confirm(t.Context()) == nil })
		return added.Member.ID
	}
	join(away)
	away.stop()
	id := join(stranger)
	waitFor(t, time.Minute, "the stranger votes", func() bool { _, err := first.site.client.MemberPromote(t.Context(), id); return err == nil })
	waitFor(t, time.Minute, "the stranger leads", func() bool {
		_ = first.site.store.TransferLeader(t.Context())
		_, leads := stranger.site.store.Leading()
		return leads
	})
	away.start()
	waitFor(t, time.Minute, "the one that was away follows", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return away.site.store.Confirm(ctx) == nil
	})
}

const groupOfServers = 7

// servers are those of a site on the loopback, with no more than their boxes and datastores.
type servers struct {
	t    *testing.T
	list []*server
}

type server struct {
	*servers
	dir, at string
	self    forming.Member
	site    *siteServer
	stop    func()
}

// add makes a server that belongs to the group of the first one, and does not run.
func (s *servers) add() *server {
	v := &server{servers: s, dir: s.t.TempDir(), stop: func() {}}
	v.self = servertest.Alone(s.t, v.dir, groupOfServers)
	v.self.Name = fmt.Sprintf("n%d", len(s.list)+1)
	if s.list = append(s.list, v); len(s.list) > 1 {
		token, err := os.ReadFile(layout.New(s.list[0].dir).SiteToken)
		must(s.t, err)
		must(s.t, os.WriteFile(layout.New(v.dir).SiteToken, token, 0o600))
	}
	return v
}

func (v *server) start() {
	t := v.t
	t.Helper()
	if v.at == "" {
		v.at = "127.0.0.1:0"
	}
	listener, err := net.Listen("tcp", v.at)
	must(t, err)
	v.at = listener.Addr().String()
	log := slog.New(slog.NewTextHandler(t.Output(), nil)).With("server", v.self.Name)
	n := &Node{
		cfg:   config.Config{DataDir: v.dir, NodeName: v.self.Name, HTTPSPort: listener.Addr().(*net.TCPAddr).Port, Servers: []string{"https://" + v.list[0].at}},
		paths: layout.New(v.dir), log: log, addr: netip.MustParseAddr("127.0.0.1"),
	}
	n.paths.DatastoreSocket = filepath.Join(t.TempDir(), "s")
	v.site, err = n.openSite(t.Context())
	must(t, err)
	mux := formation.NewMux(listener, log)
	v.site.box.Listener, v.site.box.Peers = mux.Boxes(), mux.Peers()
	parts := &run.Group{Log: log}
	parts.Add(mux)
	for _, part := range v.site.box.Parts() {
		if part.Name() != "discovery" {
			parts.Add(part)
		}
	}
	parts.Add(v.site.peers)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 2)
	go func() { ended <- parts.Run(ctx) }()
	must(t, v.site.box.Fence(ctx))
	store := &run.Group{Log: log}
	store.Add(n.datastorePart(v.site, formation.Membership{Group: groupOfServers, Self: v.self, Joined: v != v.list[0], Members: []forming.Member{v.list[0].self}}))
	must(t, v.site.connect(n.paths.DatastoreSocket))
	v.site.box.SetSeats(v.site.members)
	go func() { ended <- store.Run(ctx) }()
	v.stop = sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-ended, <-ended); err != nil {
			t.Errorf("%s ended with %v", v.self.Name, err)
		}
		_ = v.site.client.Close()
	})
	t.Cleanup(v.stop)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
