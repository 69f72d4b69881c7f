package members

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/pkg/formation"
)

// roll is the list of members of a datastore, from which they can be removed.
type roll struct {
	etcdserverpb.UnimplementedClusterServer
	members []*etcdserverpb.Member
}

func (r *roll) MemberRemove(_ context.Context, q *etcdserverpb.MemberRemoveRequest) (*etcdserverpb.MemberRemoveResponse, error) {
	r.members = slices.DeleteFunc(r.members, func(m *etcdserverpb.Member) bool { return m.ID == q.ID })
	return &etcdserverpb.MemberRemoveResponse{Members: r.members}, nil
}

// forgotten are the boxes whose nodes were forgotten.
type forgotten []string

func (f *forgotten) Forget(_ context.Context, _, box string) error {
	*f = append(*f, box)
	return nil
}

func (*forgotten) Orphans(context.Context, map[string]bool) error { return nil }

// A box that has got two ids, of which it uses one, keeps its node and its password when the other is removed.
func TestABoxWithAnotherIDKeepsItsNode(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	twice, once := strings.Repeat("a", 64), strings.Repeat("b", 64)
	server := grpc.NewServer()
	etcdserverpb.RegisterClusterServer(server, &roll{members: []*etcdserverpb.Member{
		{ID: 1, PeerURLs: []string{formation.PeerURL(twice)}}, {ID: 2, PeerURLs: []string{formation.PeerURL(twice)}}, {ID: 3, PeerURLs: []string{formation.PeerURL(once)}},
	}})
	go func() { _ = server.Serve(l) }()
	defer server.Stop()
	var nodes forgotten
	k, err := NewKeeper(Config{Socket: socket, Nodes: &nodes}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer k.client.Close()
	for _, a := range []Action{{Kind: Remove, ID: 2, Box: twice, Name: "till-1"}, {Kind: Remove, ID: 3, Box: once, Name: "till-2"}} {
		if err := k.act(t.Context(), a); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(nodes, []string{once}) {
		t.Errorf("forgotten are the nodes of %q", nodes)
	}
}

// Followers hear each other at elections only. A box that starts again while the leader changes has not been silent since the last one.
func TestANewLeaderCountsSilenceFromItsElection(t *testing.T) {
	view := View{Self: 1, Leader: 1, Peers: map[uint64]Peer{2: {Heard: 72 * time.Hour}}}
	k, err := NewKeeper(Config{Socket: filepath.Join(t.TempDir(), "s"), View: func() View { return view }}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer k.client.Close()
	if !k.leads() {
		t.Fatal("it does not lead")
	}
	if members, _ := k.look([]*etcdserverpb.Member{{ID: 1}, {ID: 2}}, view); members[1].Silent > time.Minute {
		t.Errorf("silent for %s", members[1].Silent)
	}
}
