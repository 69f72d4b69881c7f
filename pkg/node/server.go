package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/heartbeat"
	"github.com/atollhq/atoll/pkg/failover/liveness"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/kube/controllers"
	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/kube/metrics"
	"github.com/atollhq/atoll/pkg/network/networks"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/network/servicelb"
	"github.com/atollhq/atoll/pkg/node/apiservers"
	"github.com/atollhq/atoll/pkg/node/backup"
	"github.com/atollhq/atoll/pkg/node/credentials"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/recovery"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/security/auditfilter"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/trade/verdict"
)

// RunServer runs a server until ctx ends or a part fails that cannot be started again.
func (n *Node) RunServer(ctx context.Context) error {
	began := time.Now()
	plan, err := backup.NewPlan(n.cfg, n.egress)
	if err != nil {
		return err
	}
	if err := n.prepare(ctx, began); err != nil {
		return err
	}
	if err := n.openKeys(); err != nil {
		return err
	}
	site, err := n.openSite(ctx)
	if err == nil && site.box.Decided() { // nobody else's authorities will come: make ours while the machine is checked
		err = n.ensureFiles()
	}
	if cause := n.machine(); cause != nil { // such as a data folder that cannot be written; and the port is among the checks
		return cause
	}
	if err != nil {
		return err
	}
	if err := networks.Close(ctx, n.furtherNetworks(), n.addr); err != nil { // the filter tries again, and reports it
		n.log.Warn("the further networks are not closed yet", "err", err)
	}
	listener, err := n.listen(ctx)
	if err != nil {
		return err
	}
	mux := formation.NewMux(listener, n.log)
	site.box.Listener, site.box.Peers = mux.Boxes(), mux.Peers()

	n.group.Log = n.log
	n.group.Add(n.statusPage(began))
	n.addLANWatch()
	n.trouble(n.rangesTrouble)
	n.group.Add(lean.New(n.log))
	n.group.Add(lean.NewSlack(n.log))
	n.group.Add(lean.NewIdle(n.log))
	n.group.Add(lean.NewPriority(n.log))
	n.blank.Store(!site.box.Decided())
	clock := n.timeWatch(site.box)
	for pattern, handler := range backup.Routes(snapshot.Folder{Dir: n.cfg.SnapshotPath()}) {
		n.peers.Handle(pattern, peers.LANMembers, handler)
	}
	n.peers.Handle("GET "+volumeReportPath, peers.LANMembers, http.HandlerFunc(n.serveVolumeReport))
	n.peers.Handle("GET "+verdict.PeerPath, peers.LANMembers, &n.verdict)
	// For all nodes, because telling a member from an agent needs the datastore, whose disk may hang.
	n.peers.Handle("GET "+fitness.Path, peers.LANNodes, liveness.Reports(n.fitness.Load))
	n.peers.Handle("GET "+heartbeat.Path, peers.LANNodes, liveness.Heartbeats(n.fitness.Load))
	n.serveBackupPeers()
	n.addStaffPage(site, mux)
	if err := n.addSessions(ctx, site.box); err != nil {
		return err
	}
	n.group.Add(mux)
	for _, part := range site.box.Parts() {
		n.group.Add(part)
	}
	n.group.Add(site.peers)
	n.group.Add(clock)
	n.upgrades.Offer(n.peers, site.box, n.siteServers)
	n.peers.UseLAN(site.box)
	n.group.Add(n.upgrades.Component(n.trying))
	// The rest can only be made when this box belongs to a site, so this part runs a group of its own.
	n.group.Add(run.Func("server", func(ctx context.Context, ready func()) error {
		membership, err := site.box.Await(ctx)
		if err != nil {
			return nil //nolint:nilerr // asked to stop before
		}
		if err := site.box.Fence(ctx); ctx.Err() != nil {
			return nil //nolint:nilerr // asked to stop before
		} else if err != nil {
			return err
		}
		n.time.AwaitPlausible(ctx) // by now the others are known, who may know the time
		if n.blank.Load() && membership.Joined {
			n.time.AwaitSite(ctx)
		}
		n.blank.Store(false)
		ready()
		return n.runServer(ctx, site, membership, plan, mux, began)
	}), run.StopWithin(26*time.Second))
	return n.again(ctx, n.group.Run(ctx))
}

// ensureFiles makes what a server reads from its disk: certificates, tokens, files of the API server, the kubeconfig for people.
func (n *Node) ensureFiles() error {
	if err := datastore.UseReserve(n.paths.Datastore, n.log); err != nil { // after a change of address this writes much
		return err
	}
	set, err := pki.Ensure(n.cfg.DataDir, n.subject(), n.clock, n.log)
	if err != nil {
		return err
	}
	n.notePKI(set)
	if set.Late != nil { // the renewer tries again in some minutes, and has it on the status page then
		n.log.Warn("certificates are not renewed, and good for now", "err", set.Late)
	}
	if err := n.credentials().EnsureTokens(set.CAHash); err != nil {
		return err
	}
	if err := kubeargs.WriteServerFiles(n.cfg, n.paths); err != nil {
		return err
	}
	err = kubeargs.WriteProfileFiles(n.cfg, n.paths)
	if err != nil {
		return err
	}
	err = credentials.WriteAdminKubeconfig(n.cfg, n.paths)
	if errors.Is(err, syscall.ENOSPC) && exists(n.cfg.Kubeconfig) { // the renewer tries again
		n.log.Warn("the administrator's kubeconfig keeps its old certificate", "err", err)
		return nil
	}
	return err
}

// runServer runs the parts of a server that belongs to a site.
func (n *Node) runServer(ctx context.Context, site *siteServer, membership formation.Membership, plan backup.Plan, mux *formation.Mux, began time.Time) error {
	if err := n.ensureFiles(); err != nil {
		return err
	}
	membership, err := recovery.Restore(ctx, n.paths, n.cfg.NodeName, site.box, membership, n.log)
	if err != nil {
		return err
	}
	if err := n.connectNode(); err != nil {
		return err
	}
	controller, err := connect(n.paths.ControllerKubeconfig)
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.asController = controller
	n.mu.Unlock()

	parts := &run.Group{Log: n.log}
	parts.Add(n.renewer(), run.Restartable())
	parts.Add(health.ClockWatch(time.Now, clockWatchEvery))
	supervisor, err := n.supervisor(mux, site)
	if err != nil {
		return err
	}
	parts.Add(supervisor)
	unpacked, loader := n.addRuntime(parts)
	store := parts.Add(n.datastorePart(site, membership))
	if err := site.connect(n.paths.DatastoreSocket); err != nil {
		return err
	}
	defer site.client.Close()
	parts.Add(site.members, run.Needs())
	site.box.SetSeats(site.members)
	proxy := n.apiProxy(func() []string { return apiservers.LocalFirst(n.cfg.LocalURL(), n.addresses(), site.box.Servers()) })
	mux.OrAnother(proxy.Instead) // the kubeconfig for people names the port of this server, see WriteAdminKubeconfig
	parts.Add(proxy)
	minor := parts.Add(n.serverMinor(site), run.Needs(store))
	failoverMode := n.addFailoverMode(parts, site, store)
	runsDropped := parts.Add(recovery.DropRuns(n.paths.Restored, site.client, n.log), run.Needs(store))
	api := parts.Add(apiserver.New(apiserver.Config{
		Args: kubeargs.APIServer(n.cfg, n.paths, n.addr, site.store.Servers()), UserArgs: kubeargs.APIServerUserArgs(n.cfg), Listener: mux.API(),
		Stale: site.store.Degraded, IsOut: registration.IsRevoked, WrapAudit: auditfilter.ForPolicy(n.paths.AuditPolicy, site.box.Servers),
		Ports: n.portAdmission,
	}, n.log), run.Needs(store, minor, failoverMode, runsDropped), run.StopWithin(8*time.Second))
	manifests, err := n.manifestsPart()
	if err != nil {
		return err
	}
	n.trouble(manifests.Problems)
	n.advise(manifests.Kept)
	n.mu.Lock()
	n.site, n.member, n.servers = manifests, parts, site.servers
	n.mu.Unlock()
	// The rights of our own parts are among the manifests, so those parts wait for them.
	own := parts.Add(manifests, run.Needs(api), run.Restartable())
	if err := n.addControllers(parts, site, api); err != nil {
		return err
	}
	claimed := parts.Add(registration.Claim(n.asKubelet, n.cfg.NodeName, membership.Self.Box, n.log), run.Needs(api, loader)) // before the kubelet
	n.devices.OnServer(site.store, site.leads, controller, n.externalDatastore())
	if err := n.addWorkload(parts, unpacked, claimed, api, own); err != nil {
		return err
	}
	n.addServices(parts, own)
	n.addAppCertificates(parts, site, own)
	if err := n.addIngress(parts, unpacked, own, site); err != nil {
		return err
	}
	if err := n.addSiteSettingsController(parts, site, own); err != nil {
		return err
	}
	parts.Add(n.runtimeClass(), run.Needs(own), run.Restartable())
	parts.Add(n.forgetFormerBoxes(site), run.Needs(own))
	parts.Add(registration.RevokeDeleted(n.informers, n.asController, n.log), run.Needs(own))
	turns, err := n.addMigrationOrders(parts, site, own)
	if err != nil {
		return err
	}
	if !n.externalDatastore() { // without a group of our own nobody knows who is cut off
		if err := n.addVolumes(parts, site, turns, unpacked, store, own); err != nil {
			return err
		}
		n.addFailover(parts, site, own)
		n.addSnapshots(parts, site, plan, store)
		n.addBackups(parts, site, plan, own)
		if err := n.addRekey(parts, site, plan, store); err != nil {
			return err
		}
		if err := n.addClusterVersion(parts, site, plan, own); err != nil {
			return err
		}
	}
	if err := n.addTrade(parts, site); err != nil {
		return err
	}
	parts.Add(n.sharedInformers(), run.Needs(own))
	parts.Add(n.sessions.site, run.Needs(api), run.Restartable())
	if err := n.addGuests(parts, site, api); err != nil {
		return err
	}
	// Late in the list, so that it stops before the API does: an API that is going down would make it give up the address.
	if err := n.addVIP(parts, site, store); err != nil {
		return err
	}
	started := parts.Add(n.readiness(parts, began, membership.Self.Box), run.Needs(api))
	n.addDNSDrain(parts)
	if site.fitness != nil { // stops first, so that the peers learn of the restart while the rest stops
		parts.Add(site.fitness.Announcer(), run.Needs(started))
	}
	return parts.Run(ctx)
}

// notePKI keeps what certificates and clock need of a person for the status page.
func (n *Node) notePKI(set pki.Set) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range set.Problems {
		n.log.Warn(p.Text, "try", p.Remedy)
	}
	n.pkiNow = set.Problems
}

// renewer keeps the certificates valid while the process runs. Their readers watch the files; only the kubeconfig that people
// use holds copies.
func (n *Node) renewer() run.Component {
	keeper := pki.NewRenewer(n.cfg.DataDir, n.subject, func(set pki.Set) {
		n.notePKI(set)
		if err := credentials.WriteAdminKubeconfig(n.cfg, n.paths); err != nil {
			n.log.Warn("the administrator's kubeconfig keeps its old certificate", "err", err)
		}
	}, n.clock, n.log)
	n.trouble(asTrouble(keeper.Problem), asTrouble(n.clock.Problem))
	return keeper
}

// asTrouble shows what a part has to say on the status page.
func asTrouble(problem func() (pki.Problem, bool)) func() []error {
	return func() []error {
		if p, bad := problem(); bad {
			return []error{remedy.Wrap(errors.New(p.Text), "%s", p.Remedy)}
		}
		return nil
	}
}

// supervisor lets agents join this server.
func (n *Node) supervisor(mux *formation.Mux, site *siteServer) (run.Component, error) {
	password, err := pki.EnsureNodePassword(n.cfg.DataDir, n.log)
	if err != nil {
		return nil, err
	}
	secrets := formation.NewSecrets(n.asController.CoreV1())
	facts := formation.Cluster{
		ClusterCIDRs: []netip.Prefix{n.cfg.ClusterCIDR}, ServiceCIDRs: []netip.Prefix{n.cfg.ServiceCIDR},
		ClusterDNS: []netip.Addr{n.cfg.DNSAddress()}, Domain: n.cfg.ClusterDomain, FlannelBackend: n.cfg.FlannelBackend, Disable: n.cfg.Disable,
	}
	if n.cfg.DisableNetworkPolicy {
		facts.Disable = append(slices.Clip(facts.Disable), string(config.NetworkPolicy))
	}
	// Others of the site are as good as this one.
	self := "https://" + net.JoinHostPort(n.cfg.AdvertisedAddress(n.addr).String(), strconv.Itoa(n.cfg.AdvertisedPort()))
	cluster := func() formation.Cluster {
		now := facts
		now.APIServers = apiservers.ForAgents(self, site.box.Servers(), n.vip.URL(n.cfg.HTTPSPort))
		return now
	}
	return formation.NewSupervisor(formation.SupervisorConfig{
		DataDir: n.cfg.DataDir, Listener: mux.Supervisor(), NodeName: n.cfg.NodeName, Password: password,
		Cluster: cluster, Tokens: secrets, Passwords: secrets, Clock: n.clock, Release: secrets.Release, Vacate: site.local.Vacate(members.KubeNodes{Client: n.asController, Log: n.log}),
		Time:    n.time.Handler(),
		Program: n.upgrades.OpenBinary,
	}, n.log), nil
}

// listen takes the port before anything else starts: a port that is held is the commonest mistake and should cost no wait.
func (n *Node) listen(ctx context.Context) (net.Listener, error) {
	addr := net.JoinHostPort(n.cfg.BindAddress.String(), strconv.Itoa(n.cfg.HTTPSPort))
	l, err := (&net.ListenConfig{KeepAlive: 30 * time.Second}).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("listen on %s: %w", addr, err), "stop the process that holds port %d (`ss -ltnp` names it), or set --https-listen-port", n.cfg.HTTPSPort)
	}
	return l, nil
}

// subject is what the certificates of this server say about it.
func (n *Node) subject() pki.Subject {
	addrs := append([]netip.Addr{n.addr}, n.cfg.NodeIP...)
	addrs = append(addrs, n.cfg.NodeExternalIP...)
	if n.cfg.AdvertiseAddress.IsValid() {
		addrs = append(addrs, n.cfg.AdvertiseAddress)
	}
	addrs = append(addrs, n.vip.All()...)
	return pki.Subject{
		NodeName: n.cfg.NodeName, Addresses: addrs, ServiceIPs: []netip.Addr{n.cfg.APIServiceIP()},
		Domain: n.cfg.ClusterDomain, ExtraNames: n.cfg.TLSSAN, APIServer: n.proxyURL(),
	}
}

// addControllers adds what runs on one server of the site at a time: on the leader of the datastore. With somebody else's datastore
// each stands for election with the identity of its work, to which upstream's roles give the lease of its name.
func (n *Node) addControllers(g *run.Group, site *siteServer, api *run.Handle) error {
	again := run.RestartableAfter(func(err error) bool { return !controllers.Stuck(err) })
	for _, part := range []struct {
		name, kubeconfig string
		work             election.Work
	}{
		{"kube-controller-manager", n.paths.ControllerManagerKubeconfig, controllers.Manager(kubeargs.ControllerManager(n.cfg, n.paths), n.cfg.ControllerManagerArgs)},
		{"kube-scheduler", n.paths.SchedulerKubeconfig, controllers.Scheduler(kubeargs.Scheduler(n.cfg, n.paths), n.cfg.SchedulerArgs)},
	} {
		if !n.externalDatastore() {
			g.Add(election.Follow(election.FollowConfig{
				Name: part.name, Leads: site.leads.SoleWriter, Confirm: site.leads.Confirm, Fatal: controllers.Stuck,
			}, part.work, n.log), run.Needs(api), again)
			continue
		}
		client, err := connect(part.kubeconfig)
		if err != nil {
			return err
		}
		g.Add(election.New(election.Config{Name: part.name, Identity: n.cfg.NodeName, Client: client, Fatal: controllers.Stuck}, part.work, n.log), run.Needs(api), again)
	}
	return nil
}

// externalDatastore tells whether the objects are kept by somebody else's database.
func (n *Node) externalDatastore() bool { return n.cfg.DatastoreEndpoint.Reveal() != "" }

// addServices adds what a server offers beyond upstream's components.
func (n *Node) addServices(g *run.Group, site *run.Handle) {
	if !n.cfg.Disabled(config.MetricsServer) {
		g.Add(metrics.New(metrics.Config{
			Kubeconfig: n.paths.MetricsKubeconfig, CertFile: n.paths.Local, KeyFile: n.paths.Local, KubeletCA: n.paths.KubeletCA.Cert,
			ClientCA: n.paths.ClientCA.Cert, RequestHeaderCA: n.paths.RequestHeaderCA.Cert, RequestHeaderName: pki.UserFrontProxy,
			CipherSuites: kubeargs.CipherSuites(n.cfg),
		}, n.log), run.Needs(site), run.Restartable())
	}
	if !n.cfg.Disabled(config.ServiceLB) {
		// Every server computes the same; one would do, but the second changes nothing and an election costs writes.
		balancer := servicelb.New(servicelb.Config{
			Client: n.asController, Factory: n.informers, Reserved: servicelb.Reserved(n.cfg), Log: n.log,
			Shared: n.vip.Get, Former: n.vip.Secondary, Networks: n.servedNetworks,
		})
		n.vip.OnChange(balancer.Look)
		n.settings.OnChange(balancer.Look)
		g.Add(balancer, run.Needs(site), run.Restartable())
	}
}
