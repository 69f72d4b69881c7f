package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/peer"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/kube/failover"
	"github.com/atollhq/atoll/pkg/network/apiproxy"
	"github.com/atollhq/atoll/pkg/node/internal/credentials"
	"github.com/atollhq/atoll/pkg/node/internal/membership"
	"github.com/atollhq/atoll/pkg/node/internal/nodeip"
	"github.com/atollhq/atoll/pkg/node/internal/recovery"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/status"
)

// siteServer is what a server has to do with the other servers of its site.
type siteServer struct {
	box     *formation.Box
	token   sitetoken.Token
	peers   *formation.PeerNet
	members *members.Keeper
	store   *datastore.Store
	leads   *membership.Leadership
	client  *clientv3.Client // of the datastore on this server

	settingsUnusable func(error) // see Host.SettingsUnusable
}

// connect makes the client. It dials when it is used.
func (s *siteServer) connect(socket string) (err error) {
	s.client, err = clientv3.New(clientv3.Config{
		Endpoints: []string{"unix://" + socket}, DialTimeout: 5 * time.Second, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	})
	if err != nil {
		return fmt.Errorf("make a client of the datastore: %w", err)
	}
	return nil
}

// SiteToken returns the token with which boxes join the site of the server with this data folder, for at least so long: it is renewed if need be.
func SiteToken(dataDir string, good time.Duration) (string, error) {
	return credentials.SiteToken(dataDir, good)
}

// AgentToken is SiteToken for boxes that join as agents.
func AgentToken(dataDir string, good time.Duration) (string, error) {
	return credentials.AgentToken(dataDir, good)
}

func (n *Node) credentials() credentials.Server {
	return credentials.Server{Config: n.cfg, Paths: n.paths, Clock: n.clock, Log: n.log, CheckMachine: n.machine, Note: n.note}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// openSite finds out who this server is among those of its site.
func (n *Node) openSite(ctx context.Context) (*siteServer, error) {
	token, alone, err := n.credentials().LoadSiteToken()
	if err != nil {
		return nil, err
	}
	if err := recovery.Resume(ctx, n.paths, n.note, n.log); err != nil {
		return nil, err
	}
	if n.externalDatastore() { // the site's state is elsewhere; its servers need not know each other
		alone = true
	}
	box, err := formation.OpenBox(formation.BoxConfig{
		DataDir: n.cfg.DataDir, Token: token, Alone: alone, Name: n.cfg.NodeName, Port: uint16(n.cfg.HTTPSPort), //nolint:gosec // checked by config
		Addresses: n.addresses, Hints: n.cfg.ServerAddresses(), Clock: n.clock, SkipLink: nodeip.NotLAN,
		Shared: n.credentials().Shared, Install: n.credentials().InstallShared, Wipe: n.wipeSite, Alike: alike(n.cfg),
		Committed: func(ctx context.Context) (forming.Entry, error) { return recovery.LastKept(ctx, n.paths.Datastore) },
	}, n.log)
	if err != nil {
		return nil, err
	}
	s := &siteServer{box: box, token: token}
	s.members, err = members.NewKeeper(members.Config{
		Name: n.cfg.NodeName, Socket: n.paths.DatastoreSocket, View: s.view, Policy: members.DefaultPolicy(token.Servers()), Lived: box.Lived,
		Nodes: siteNodes{n}, InsteadOf: datastore.InsteadOf, Confirm: func(ctx context.Context) error { return s.store.Confirm(ctx) },
	}, n.log)
	if err != nil {
		return nil, err
	}
	s.peers = box.PeerNet(s.mates)
	s.peers.Farewell = s.farewell
	n.trouble(ifAny(box.Problem))
	n.advise(ifAny(box.Visitors))
	return s, nil
}

func ifAny(problem func() error) func() []error {
	return func() []error {
		if err := problem(); err != nil {
			return []error{err}
		}
		return nil
	}
}

// alike are the settings that all servers of a site must have alike: the site's address, and what is written into its objects.
func alike(cfg config.Config) map[string]string {
	return map[string]string{
		"vip": cfg.VIP, "cluster-cidr": cfg.ClusterCIDR.String(), "service-cidr": cfg.ServiceCIDR.String(), "cluster-domain": cfg.ClusterDomain,
	}
}

// mates are the boxes that may speak for members of the datastore, by id.
func (s *siteServer) mates() map[uint64]string {
	boxes := map[uint64]string{}
	for _, m := range s.store.Members() {
		boxes[m.ID] = formation.BoxOf(m.PeerURLs)
	}
	return boxes
}

// vacate frees the name of an agent that is gone. A server keeps its own, also while it has no node object.
func (s *siteServer) vacate(nodes members.KubeNodes) func(ctx context.Context, name, asker string) (bool, error) {
	return func(ctx context.Context, name, asker string) (bool, error) {
		if slices.ContainsFunc(s.store.Members(), func(m *etcdserverpb.Member) bool { return m.Name == name }) {
			return false, nil
		}
		return nodes.Vacate(ctx, name, asker, time.Now())
	}
}

// farewell tells a member that it was put out. One that goes on in the group that this server has left behind as last survivor is not told so: a majority that
// lives would end.
func (s *siteServer) farewell(greeting []byte) []byte {
	if group, member := peer.Greeter(greeting); s.store != nil && group == s.store.Status().Group.ClusterID && s.store.Removed(member) {
		return []byte{byte(peer.Gone)}
	}
	return nil
}

// view is the datastore as the keeper of the members sees it.
func (s *siteServer) view() members.View {
	if s.store == nil {
		return members.View{}
	}
	return membership.View(s.store.Status().Group)
}

// siteNodes are the nodes of the site's API, once this server has one.
type siteNodes struct{ n *Node }

func (s siteNodes) kube() (members.KubeNodes, error) {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()
	if s.n.asController == nil {
		return members.KubeNodes{}, errors.New("the API of this server has not started")
	}
	return members.KubeNodes{Client: s.n.asController, Log: s.n.log}, nil
}

// Forget implements members.Nodes.
func (s siteNodes) Forget(ctx context.Context, name, box string) error {
	kube, err := s.kube()
	if err != nil {
		return err
	}
	return kube.Forget(ctx, name, box)
}

// Orphans implements members.Nodes.
func (s siteNodes) Orphans(ctx context.Context, boxes map[string]bool) error {
	kube, err := s.kube()
	if err != nil {
		return err
	}
	return kube.Orphans(ctx, boxes)
}

// addresses are those under which others reach this node.
func (n *Node) addresses() []netip.Addr {
	return append([]netip.Addr{n.addr}, n.cfg.NodeExternalIP...)
}

// wipeSite ends the pods of a server that leaves its site, for they run elsewhere by now and this box may wait for a seat for months, and takes away what it
// has of the site.
func (n *Node) wipeSite() error {
	if err := (failover.Cgroups{}).KillAll(); err != nil {
		return fmt.Errorf("end the pods of the former site: %w", err)
	}
	return recovery.LeaveSite(n.paths, n.log)
}

// datastorePart is the datastore as a member of the site's group.
func (n *Node) datastorePart(s *siteServer, m formation.Membership) run.Component {
	cfg := datastore.Config{
		Name: n.cfg.NodeName, Dir: n.paths.Datastore, Socket: n.paths.DatastoreSocket, ProgressEvery: 30 * time.Second, LearnersServe: true,
		Endpoint: n.cfg.DatastoreEndpoint.Reveal(), CAFile: n.cfg.DatastoreCAFile, CertFile: n.cfg.DatastoreCertFile, KeyFile: n.cfg.DatastoreKeyFile,
		PeerURL: formation.PeerURL(m.Self.Box), Bootstrap: membership.Bootstrap(m, s.box.Boxes()),
		Peers: &datastore.Peers{Listener: s.peers, Verify: s.peers.Verify, Dial: func(ctx context.Context, to *etcdserverpb.Member) (net.Conn, error) {
			return s.peers.Dial(ctx, formation.BoxOf(to.PeerURLs))
		}},
	}
	// A server that is alone must start its pods, from what it knows. Its status says that this may be old.
	cfg.DegradedAfter, cfg.Fresh = 10*time.Second, !m.Lived
	s.store = datastore.New(cfg, n.log)
	n.sessions.store.Store(s.store)
	s.leads = membership.NewLeadership(s.store)
	n.trouble(s.store.Trouble)
	return run.Func("datastore", func(ctx context.Context, ready func()) error {
		return n.runStore(ctx, s, ready)
	})
}

// runStore runs the datastore. A server without which the group goes on begins again as a blank box under a new key, for which the process has to
// start anew.
func (n *Node) runStore(ctx context.Context, s *siteServer, ready func()) error {
	for attempt := 1; ; attempt++ {
		s.peers.Reopen()
		err := s.store.Run(ctx, ready)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case membership.MustRejoin(err, attempt):
			n.log.Warn("the site goes on without this server; it joins again as a new node", "err", err)
			return errors.Join(remedy.Instead(fmt.Errorf("start again as a blank node: %w", err), "start it again, if no init system does: it then joins its site as a new server"), s.box.StartOver())
		case errors.Is(err, datastore.ErrNotMember):
			n.log.Debug("the membership of this server is not known everywhere yet", "err", err)
		default:
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil
		}
	}
}

// proxyURL is the address of the API for everything on this node: it works as long as any API server of the site does.
func (n *Node) proxyURL() string { return config.ProxyURL(n.cfg.HTTPSPort) }

// apiProxy is the component behind proxyURL. servers lists the URLs of all API servers, the best first.
func (n *Node) apiProxy(servers func() []string) *apiproxy.Proxy {
	return apiproxy.New(apiproxy.Config{
		Listen: strings.TrimPrefix(n.proxyURL(), "https://"), Authority: n.paths.AgentServerCA, Client: n.paths.AgentClient,
		Servers: func() []string { return hostPorts(servers()) },
	}, n.log)
}

func hostPorts(urls []string) []string {
	var out []string
	for _, u := range urls {
		if parsed, err := url.Parse(u); err == nil && parsed.Host != "" {
			if parsed.Port() == "" {
				parsed.Host = net.JoinHostPort(parsed.Hostname(), "443")
			}
			out = append(out, parsed.Host)
		}
	}
	return out
}

// localFirst is the list of API servers for a server: its own on loopback, then the others. Its own under another address would be a way from the proxy to
// itself.
func (n *Node) localFirst(servers func() []string) func() []string {
	return func() []string {
		urls := []string{n.cfg.LocalURL()}
		own := n.addresses()
		return append(urls, slices.DeleteFunc(servers(), func(u string) bool {
			return slices.ContainsFunc(own, func(a netip.Addr) bool { return strings.HasPrefix(u, "https://"+net.JoinHostPort(a.String(), "")) })
		})...)
	}
}

// servers lists the members of the datastore for the status page.
func (s *siteServer) servers(ctx context.Context) []status.Server {
	if s.store == nil || !s.store.Status().Serving { // somebody else's datastore knows no servers, and an etcd is not even behind our socket
		return nil
	}
	list, err := s.members.Members(ctx)
	if err != nil {
		return nil
	}
	return membership.Servers(list, s.store.Status().Group)
}
