package liveness

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/trade"
	"github.com/atollhq/atoll/pkg/volume/controller"
)

// mostDoubts bounds the lines of one spell, since a dead server does worse for days.
const mostDoubts = 8

// FitnessConfig is what a server's Fitness needs.
type FitnessConfig struct {
	Node      string
	Address   netip.Addr
	Store     *datastore.Store
	Nodes     corelisters.NodeLister
	Peers     *http.Client // of its own, so that no transfer delays an answer
	Fence     *failover.Fence
	Heartbeat *Heartbeat // for Heartbeats
	Volumes   *controller.Controller
	Movable   func(node string) ([]types.UID, error)
	Relieving func() bool // see fitness.Config
	Log       *slog.Logger

	DataDir, VolumeDir, RuntimeSocket string
}

// Fitness connects a fitness.Monitor with the server's components.
type Fitness struct {
	*fitness.Monitor
	cfg     FitnessConfig
	address addressWatch
	members atomic.Pointer[map[string]member]
}

// member is a voter of the datastore.
type member struct {
	id  uint64
	url string // of its report
}

// NewFitness returns the component.
func NewFitness(cfg FitnessConfig) *Fitness {
	f := &Fitness{cfg: cfg}
	f.members.Store(&map[string]member{})
	disks := []*fitness.Check{fitness.Disk(cfg.DataDir)}
	if onOtherDisk(cfg.VolumeDir, cfg.DataDir) {
		disks = append(disks, fitness.Disk(cfg.VolumeDir))
	}
	f.Monitor = fitness.NewMonitor(fitness.Config{
		Self: cfg.Node, Servers: f.servers, Quorum: func() bool { return cfg.Store.LeaderID() != 0 },
		Ask: func(ctx context.Context, server string) (fitness.Answer, error) {
			return fitness.Fetch(ctx, cfg.Peers, (*f.members.Load())[server].url)
		},
		StatefulPods: func(server string) int {
			pods, _ := cfg.Movable(server) // listers do not fail
			return len(pods)
		},
		AskReplicator: cfg.Volumes.AskReplicator, Stop: cfg.Fence.Stop, Suspicion: f.address.suspicion, Compute: fitness.Compute,
		Relieving: cfg.Relieving, Disks: disks, Services: []*fitness.Check{runtimeCheck(cfg.RuntimeSocket), cfg.Fence.Check(), cfg.Volumes.Check()},
	})
	return f
}

func onOtherDisk(dir, other string) bool {
	var a, b syscall.Stat_t
	return syscall.Stat(dir, &a) == nil && syscall.Stat(other, &b) == nil && a.Dev != b.Dev
}

// runtimeCheck waits for the frame with which a gRPC server opens each connection. The kernel alone would accept the
// connection for a process that hangs.
func runtimeCheck(socket string) *fitness.Check {
	trouble := fitness.Trouble{
		Cause: "its container runtime does not answer", Symptom: true,
		Remedy: "restart atoll there, and read containerd.log in its data directory",
	}
	work := func(ctx context.Context) fitness.Trouble {
		conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
		if err != nil {
			return trouble
		}
		defer func() { _ = conn.Close() }()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		_, err = conn.Read(make([]byte, 64))
		if err != nil {
			return trouble
		}
		return fitness.Trouble{}
	}
	return &fitness.Check{Work: work, Late: trouble, Within: fitness.SlowService}
}

// servers implements fitness.Config.Servers.
func (f *Fitness) servers() (servers []fitness.Server) {
	members := map[string]member{}
	for _, m := range f.cfg.Store.Members() {
		if m.Name != "" && !m.IsLearner {
			members[m.Name] = member{m.ID, formation.PathOn(formation.BoxOf(m.PeerURLs), fitness.Path)}
		}
	}
	if len(members) == 0 { // a disk error has stopped the datastore, and the peers still need this server's answers
		members = *f.members.Load()
	}
	f.members.Store(&members)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		s := fitness.Server{Name: name, Leads: members[name].id == f.cfg.Store.LeaderID()}
		node, err := f.cfg.Nodes.Get(name)
		if err == nil {
			s.Spare, s.Aside, s.Order = unfit.Spare(node), unfit.Aside(node), unfit.Of(node).Order
		}
		servers = append(servers, s)
	}
	return servers
}

// Run implements run.Component.
func (f *Fitness) Run(ctx context.Context, ready func()) error {
	defer f.cfg.Peers.CloseIdleConnections()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { f.logDoubts(ctx) })
	wg.Go(func() { f.address.run(ctx, f.cfg.Address) })
	return f.Monitor.Run(ctx, ready)
}

// logDoubts records, on the leader, why a server that fails is not set aside yet.
func (f *Fitness) logDoubts(ctx context.Context) {
	logged := map[string]int{}
	for range loop.Every(ctx, 5*time.Second) {
		_, leading := f.cfg.Store.Leading()
		for server, s := range f.Standings() {
			if !leading || s.Figures == "" || f.aside(server) {
				delete(logged, server)
				continue
			}
			logged[server]++
			if logged[server] <= mostDoubts {
				f.cfg.Log.Info("a server does worse than its peers", "node", server, "cause", s.Trouble.Cause, "figures", s.Figures)
			}
		}
	}
}

// Announcer returns the component that runs for as long as the server is neither starting nor stopping.
func (f *Fitness) Announcer() run.Component {
	return run.Func("fitness-announcer", func(ctx context.Context, ready func()) error {
		f.Started()
		ready()
		<-ctx.Done()
		f.Stopping(context.WithoutCancel(ctx))
		return nil
	})
}

// Reports serves the reports of the Fitness that current returns, which is nil while the server starts.
func Reports(current func() *Fitness) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		report := fitness.Report{Starting: true}
		f := current()
		if f != nil {
			report = f.Report()
		}
		_ = json.NewEncoder(w).Encode(report) // the caller notices a short answer
	})
}

func (f *Fitness) aside(server string) bool {
	node, err := f.cfg.Nodes.Get(server)
	return err == nil && unfit.Aside(node)
}

// Unfit reports whether this server should leave the lead and the virtual IP to another.
func (f *Fitness) Unfit() bool {
	return f.Trouble().Definite() || f.aside(f.cfg.Node) || f.Standings()[f.cfg.Node].Unfit
}

// QuorumInReach also counts heartbeats, which are small enough for a link that drops large frames.
func (f *Fitness) QuorumInReach() bool {
	return f.Monitor.QuorumInReach() || (len(*f.members.Load()) > 1 && f.cfg.Fence.Heard())
}

// Sickness says what ails a server. A server that is dead has none.
func (f *Fitness) Sickness(server string) trade.Sickness {
	standing := f.Standings()[server]
	node, err := f.cfg.Nodes.Get(server)
	switch {
	case err == nil && unfit.Aside(node):
		mark := unfit.Of(node)
		return trade.Sickness{
			Cause: mark.Cause, Remedy: mark.Remedy, Held: mark.Held,
			Aside: true, Moved: mark.Order.ID != "", Silent: peers.Dead(node), Recovering: standing.Sound,
		}
	case standing.Troubled || standing.Impaired:
		return trade.Sickness{Cause: standing.Trouble.Cause, Remedy: standing.Trouble.Remedy}
	}
	return trade.Sickness{}
}

// Problems names the sick servers. It waits for no disk.
func (f *Fitness) Problems() (out []error) {
	for _, server := range slices.Sorted(maps.Keys(*f.members.Load())) {
		sickness := f.Sickness(server)
		if sickness.Cause != "" {
			text, try := sickness.Describe(server)
			out = append(out, remedy.Wrap(fmt.Errorf("server %s", text), "%s", try))
		}
	}
	return out
}
