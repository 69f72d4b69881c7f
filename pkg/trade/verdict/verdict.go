// Package verdict gathers on a server the facts from which package trade decides whether the site can trade.
//
// It needs no quorum: the API's cache, the volumes' last reports and the other servers' check results are all read
// without one. Apart from the declared checks nothing runs in the background.
package verdict

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/settings"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/devices/ups"
	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

// gatherWithin bounds one assessment. A server that has not answered by then counts as down.
const gatherWithin = 3 * time.Second

// Site is what a server has once it belongs to a site.
type Site struct {
	Node     string
	Address  netip.Addr
	Config   config.Config
	Settings func() settings.Document
	// VirtualIP returns nil if the site has none.
	VirtualIP func() *status.Shared
	Addresses func() trade.VirtualIP
	Power     func() ups.State

	NetworkConflicts func() []trade.NetworkConflict
	PodNetwork       func() podprobe.Fault // this server's own
	Firewalls        func() []string       // that this server found when its probe failed

	// Sickness is nil with an external datastore.
	Sickness func(server string) trade.Sickness
	// Store is nil with an external datastore.
	Store *datastore.Store
	Peers *http.Client
	// TokenServers is the number of servers in the site's token. A server with a token for one, or that made the token
	// itself, as the file BeganAlone shows, is a complete site until another has joined, which the file HadPeers records.
	TokenServers         int
	BeganAlone, HadPeers string

	Admin       kubernetes.Interface
	Core        coreinformers.Interface
	CorrectPods func([]corev1.Pod)
	Needed      *needed.Index
	// Volumes and Backups are nil with an external datastore.
	Volumes func(context.Context) ([]volumeapi.Volume, error)
	Backups func(context.Context) (volumeapi.BackupStatus, error)
	// Local picks the claims that are local only by default. It is nil if the site has no class to move them to.
	Local    func(context.Context, []corev1.PersistentVolumeClaim) ([]corev1.PersistentVolumeClaim, error)
	Enrolled func() bool // nil with an external datastore
	Turn     func() operation.Turn
	Log      *slog.Logger
}

// Service answers for the site. The zero value says that the server is starting.
type Service struct {
	site     atomic.Pointer[member]
	breaches atomic.Pointer[Breaches]
	failures atomic.Pointer[Failures]
	released atomic.Pointer[Released]
	restarts atomic.Pointer[RestartRisk]
}

// Breaches returns trade.Facts.Breaches.
type Breaches = func(context.Context) map[string][]string

// UseBreaches adds the fleet agent's metric rules to the verdict.
func (s *Service) UseBreaches(read Breaches) { s.breaches.Store(&read) }

// Released returns trade.Facts.Released.
type Released = func(context.Context) []string

// UseReleased lets the remedies name the releases that the fleet agent has activated recently.
func (s *Service) UseReleased(read Released) { s.released.Store(&read) }

// RestartRisk returns the fields of trade.RestartRisk.
type RestartRisk = func(context.Context) (text, remedy string)

// UseRestartRisk adds the fleet agent's check for pods that could not start again to the verdict.
func (s *Service) UseRestartRisk(read RestartRisk) { s.restarts.Store(&read) }

// member is a Site with what the service keeps about it.
type member struct {
	Site
	checker *trade.Checker
	siteCA  atomic.Pointer[[]byte]
	synced  []func() bool

	expiring  expiring
	local     atomic.Pointer[localClaims]
	hurriedAt atomic.Pointer[time.Time] // by this server's own agent
}

// Join returns the component that runs the checks. It must be called before the informers start.
func (s *Service) Join(site Site) run.Component {
	m := &member{Site: site, synced: []func() bool{site.Core.Pods().Informer().HasSynced, site.Core.Nodes().Informer().HasSynced}}
	m.checker = &trade.Checker{Checks: m.checks, Target: m.target, Roots: m.roots, Log: site.Log.With("component", "trade-checks")}
	s.site.Store(m)
	return m.checker
}

// Verdict says whether the site can trade, within a few seconds.
func (s *Service) Verdict(ctx context.Context) status.Trade {
	var due []expiry.Certificate
	var reading sync.WaitGroup
	reading.Go(func() { due = s.Expiring(ctx) })
	verdict := trade.Decide(s.Facts(ctx))
	reading.Wait()
	verdict.Expiring = due
	return verdict
}

// Facts returns what Verdict is made from.
func (s *Service) Facts(ctx context.Context) trade.Facts {
	m := s.site.Load()
	if m == nil {
		return trade.Facts{Unlisted: "this server is starting"}
	}
	ctx, cancel := context.WithTimeout(ctx, gatherWithin)
	defer cancel()
	f := trade.Facts{Hardware: m.hardware(), ForwardingFaults: m.forwardingFaults(), VirtualIP: m.Addresses(), Networks: m.networks()}
	var listing sync.WaitGroup
	listing.Go(func() { m.listWorkloads(ctx, &f) })
	if read := s.breaches.Load(); read != nil {
		listing.Go(func() { f.Breaches = (*read)(ctx) })
	}
	if read := s.restarts.Load(); read != nil {
		listing.Go(func() { f.Restarts.Text, f.Restarts.Remedy = (*read)(ctx) })
	}
	listing.Go(func() { f.VirtualIP.Refused = s.refusedVirtualIP(ctx, m.Settings()) })
	m.askServers(ctx, &f)
	listing.Wait()
	if t := m.Turn(); t.Operation == operation.Migration || t.Operation == operation.Restore {
		f.MigratingOn, f.Restoring = t.Node, t.Operation == operation.Restore
	}
	f.PodNetwork, f.NodesDown = m.podNetwork(f), m.nodesDown(f)
	if read := s.released.Load(); read != nil && !f.NoQuorum && f.WantsReleases() {
		f.Released = (*read)(context.WithoutCancel(ctx)) // a silent server may have used up the time; read has its own limit
	}
	return f
}
