package hostnet

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/network/hostnet/firewall"
	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

const (
	// settle lets a burst of changes end, and bounds the cost of a program that undoes every repair.
	settle       = 500 * time.Millisecond
	retryAfter   = time.Second
	pollEvery    = 5 * time.Second
	sweepEvery   = time.Minute
	checkTimeout = 30 * time.Second
)

// Config is what the Keeper needs from the node.
type Config struct {
	Ledger   *Ledger
	Firewall firewall.Config
	Needs    func(firewall.Need) bool
	Tables   map[ID]Table
	Pods     Pods
	// Ready reports whether a component runs. Until then its objects are missing without being damaged.
	Ready func(component string) bool
	// Links repair what a component has set up once. They run after each change of links, addresses or routes.
	Links map[ID]func() (repaired []string, fault error)
	// LinksChanged is told of each such change at once, and must not wait. It may be nil.
	LinksChanged func()
	// FurtherAddresses returns the node's addresses in further networks.
	FurtherAddresses func() []netip.Addr
	// VirtualIPs returns the addresses that this node holds, and since when.
	VirtualIPs    func() map[netip.Addr]time.Time
	KubeProxyArgs []string
	ServiceRange  netip.Prefix
}

// NewConfig returns a Config to which the node adds each component's tables and links.
func NewConfig(log *slog.Logger) Config {
	return Config{Ledger: NewLedger(log), Tables: map[ID]Table{}, Links: map[ID]func() ([]string, error){}}
}

// trigger is a set of reasons to run a check.
type trigger uint8

const (
	onOwnTables trigger = 1 << iota
	onHostTables
	onLinks // and addresses, routes and forwarding
	onPoll  // for what the kernel does not announce
)

// errLater asks for another check without reporting a fault.
var errLater = errors.New("check again")

type repairFunc func(context.Context) (repaired []string, fault error)

type check struct {
	id  ID
	on  trigger
	run repairFunc
}

// Keeper is the component that checks and repairs the entries.
type Keeper struct {
	cfg         Config
	wake        chan struct{}
	due         atomic.Uint32 // triggers
	linkChanges atomic.Uint64

	mu      sync.Mutex
	ownNFT  string // the process name of the nft that atoll's components run
	writes  map[ruleset.Table]writes
	lost    time.Time                // when nftables' notifications last overflowed
	removed map[netip.Addr]removal   // local addresses
	lapsed  map[netip.Addr]time.Time // virtual IPs that expired while this node held them
	blocks  map[ID][]firewall.Block
}

// New returns the component. It runs nothing.
func New(cfg Config) *Keeper {
	return &Keeper{
		cfg: cfg, wake: make(chan struct{}, 1),
		writes: map[ruleset.Table]writes{}, blocks: map[ID][]firewall.Block{},
		removed: map[netip.Addr]removal{}, lapsed: map[netip.Addr]time.Time{},
	}
}

// Name implements run.Component.
func (*Keeper) Name() string { return "host-network" }

// Run implements run.Component. All checks run in the calling goroutine.
func (k *Keeper) Run(ctx context.Context, ready func()) error {
	rules, err := ruleset.Open()
	if err != nil {
		return err
	}
	defer rules.Close()
	running, stop := context.WithCancel(ctx)
	watchers, running := errgroup.WithContext(running)
	err = errors.Join(k.watchTables(running, watchers), k.watchLinks(running, watchers))
	if err == nil {
		ready()
		k.reconcile(running, k.checks(rules))
	}
	stop()
	ended := watchers.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return cmp.Or(err, ended)
}

// checks puts the quick repairs first, and last those that start processes for each pod.
func (k *Keeper) checks(rules *ruleset.Conn) []check {
	pods := &podKeeper{Pods: k.cfg.Pods, podRange: k.cfg.Firewall.PodRange, rules: rules, writes: k.takeWrites}
	all := []check{
		{Loopback, onLinks, repairLoopback},
		{LANRoute, onLinks, lanRoute(k.cfg.Firewall.NodeIP)},
		{ServiceRoute, onLinks, serviceRoute(k.cfg.ServiceRange, k.cfg.Firewall.NodeIP)},
	}
	for id, repair := range k.cfg.Links {
		all = append(all, check{id, onLinks, func(context.Context) ([]string, error) { return repair() }})
	}
	for id, table := range k.cfg.Tables {
		t := &tableKeeper{Table: table, rules: rules, writes: k.takeWrites}
		all = append(all, check{id, onOwnTables, k.after(table.Component, t.repair)})
	}
	return append(all,
		check{Forwarding, onLinks, k.after("masquerade", k.repairForwarding)},
		check{Conntrack, onPoll, k.after("kube-proxy", k.repairConntrack)},
		check{VirtualIP, onLinks, k.checkVirtualIPs},
		check{Firewall, onHostTables, k.admit(Firewall, func(context.Context) ([]string, []firewall.Block, error) {
			return k.cfg.Firewall.Reconcile(rules)
		})},
		check{LegacyFirewall, onPoll, k.admit(LegacyFirewall, k.cfg.Firewall.ReconcileLegacy)},
		check{PodLinks, onLinks | onPoll, k.after("containerd", func(ctx context.Context) ([]string, error) {
			return pods.repairLinks(ctx, k.linkChanges.Load())
		})},
		check{HostPortTable, onOwnTables | onLinks, k.after("containerd", pods.repairHostPorts)},
	)
}

func (k *Keeper) after(component string, repair repairFunc) repairFunc {
	return func(ctx context.Context) ([]string, error) {
		if !k.cfg.Ready(component) {
			return nil, errLater
		}
		return repair(ctx)
	}
}

func (k *Keeper) notify(t trigger) {
	k.due.Or(uint32(t))
	loop.Wake(k.wake)
}

func (k *Keeper) reconcile(ctx context.Context, checks []check) {
	unfinished := map[ID]bool{}
	var swept time.Time
	for {
		due, pause := trigger(k.due.Swap(0))|onPoll, pollEvery
		sweep := time.Since(swept) >= sweepEvery
		if sweep {
			swept = time.Now()
		}
		for _, c := range checks {
			if !sweep && c.on&due == 0 && !unfinished[c.id] {
				continue
			}
			limited, cancel := context.WithTimeout(ctx, checkTimeout)
			repaired, err := c.run(limited)
			cancel()
			unfinished[c.id] = err != nil
			if err != nil {
				pause = retryAfter
			}
			if errors.Is(err, errLater) || ctx.Err() != nil {
				err = nil
			}
			k.cfg.Ledger.Reporter(c.id)(repaired, err)
		}
		if !loop.WaitUntil(ctx, k.wake, time.After(pause)) || (k.due.Load() != 0 && !retry.Sleep(ctx, settle)) {
			return
		}
	}
}
