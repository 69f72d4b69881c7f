package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/failover/liveness"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/network/apiproxy"
	"github.com/atollhq/atoll/pkg/node/apiservers"
	"github.com/atollhq/atoll/pkg/node/credentials"
	"github.com/atollhq/atoll/pkg/node/membership"
	"github.com/atollhq/atoll/pkg/node/recovery"
	"github.com/atollhq/atoll/pkg/security/appcerts"
	"github.com/atollhq/atoll/pkg/status"
)

// siteServer is what a server has to do with the other servers of its site.
type siteServer struct {
	box     *formation.Box
	token   sitetoken.Token
	peers   *formation.PeerNet
	members *members.Keeper
	store   *datastore.Store
	local   membership.Local
	leads   *membership.Leadership
	client  *clientv3.Client // of the datastore on this server

	fitness *liveness.Fitness // nil with an external datastore

	settingsUnusable func(error) // see Host.SettingsUnusable
	shedConnections  func()      // of the ingress proxy
	quickFailover    func() bool
	certificates     *appcerts.Controller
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
		Addresses: n.addresses, Hints: n.cfg.ServerAddresses(), Clock: n.clock, SkipLink: n.ip.NotMainLAN,
		Shared: n.credentials().Shared, Install: n.credentials().InstallShared, Wipe: n.wipeSite, Alike: alike(n.cfg),
		Committed: func(ctx context.Context) (forming.Entry, error) { return recovery.LastKept(ctx, n.paths.Datastore) },
	}, n.log)
	if err != nil {
		return nil, err
	}
	s := &siteServer{box: box, token: token}
	s.local.Store = func() *datastore.Store { return s.store }
	nodes := membership.Nodes{Client: func() kubernetes.Interface { return n.cluster().Controller }, Log: n.log}
	s.members, err = members.NewKeeper(members.Config{
		Name: n.cfg.NodeName, Socket: n.paths.DatastoreSocket, View: s.local.View, Lived: box.Lived,
		Policy: members.DefaultPolicy(membership.Voters(token.Servers())),
		Nodes:  nodes, InsteadOf: datastore.InsteadOf, Confirm: func(ctx context.Context) error { return s.store.Confirm(ctx) },
	}, n.log)
	if err != nil {
		return nil, err
	}
	s.peers = box.PeerNet(s.local.Fingerprints)
	s.peers.Farewell = s.local.Farewell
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
		"flannel-backend": cfg.FlannelBackend,
	}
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
		PeerURL: formation.PeerURL(m.Self.Box), Bootstrap: membership.Bootstrap(m, s.box.Boxes()), DiskBusy: n.diskLoad.busy,
		Peers: &datastore.Peers{Listener: s.peers, Verify: s.peers.Verify, Dial: func(ctx context.Context, to *etcdserverpb.Member) (net.Conn, error) {
			return s.peers.Dial(ctx, formation.BoxOf(to.PeerURLs))
		}},
	}
	// A server that is alone must start its pods, from what it knows. Its status says that this may be old.
	cfg.DegradedAfter, cfg.Fresh = 10*time.Second, !m.Lived
	cfg.RestoreCommand = "atoll snapshot restore --replace FILE"
	s.store = datastore.New(cfg, n.log)
	n.sessions.store.Store(s.store)
	s.leads = membership.NewLeadership(s.store)
	n.trouble(s.store.Trouble)
	return run.Func("datastore", func(ctx context.Context, ready func()) error {
		return s.local.Run(ctx, ready, s.peers.Reopen, s.box.StartOver, n.log)
	})
}

// proxyURL is the address of the API for everything on this node: it works as long as any API server of the site does.
func (n *Node) proxyURL() string { return config.ProxyURL(n.cfg.HTTPSPort) }

// apiProxy is the component behind proxyURL. servers lists the URLs of all API servers, the best first.
func (n *Node) apiProxy(servers func() []string) *apiproxy.Proxy {
	return apiproxy.New(apiproxy.Config{
		Listen: strings.TrimPrefix(n.proxyURL(), "https://"), Authority: n.paths.AgentServerCA, Client: n.paths.AgentClient,
		Servers: func() []string { return apiservers.HostPorts(servers()) },
	}, n.log)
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
