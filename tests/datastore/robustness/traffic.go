package robustness

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"golang.org/x/time/rate"
)

// load is one kind of traffic of etcd's.
type load struct {
	name     string
	traffic  traffic.Traffic
	progress bool // the watches that collect everything ask for progress after each message
}

func loads() []load {
	return []load{
		{"kubernetes", traffic.Kubernetes, false},
		{"kubernetes-create-delete", traffic.KubernetesCreateDelete, true},
		{"put", traffic.EtcdPut, true},
		{"put-delete-lease", traffic.EtcdPutDeleteLease, false},
	}
}

// guarded reports what makes the traffic itself panic, such as an answer that makes no sense, and lets the rest go on.
type guarded struct {
	traffic.Traffic
	t *testing.T
}

func (g guarded) guard(loop string) {
	if reason := recover(); reason != nil {
		g.t.Errorf("the %s can not go on: %v\n%s", loop, reason, debug.Stack())
	}
}

func (g guarded) RunTrafficLoop(ctx context.Context, c *client.RecordingClient, limiter *rate.Limiter, ids identity.Provider, lm identity.LeaseIDStorage, nonUnique traffic.ConcurrencyLimiter, finish <-chan struct{}) {
	defer g.guard("traffic")
	g.Traffic.RunTrafficLoop(ctx, c, limiter, ids, lm, nonUnique, finish)
}

func (g guarded) RunCompactLoop(ctx context.Context, c *client.RecordingClient, period time.Duration, finish <-chan struct{}) {
	defer g.guard("compaction")
	g.Traffic.RunCompactLoop(ctx, c, period, finish)
}

// Traffics are the kinds of traffic.
func Traffics() []string {
	var names []string
	for _, l := range loads() {
		names = append(names, l.name)
	}
	return names
}

// pace is how much a run asks of the members, and for how long.
type pace struct {
	profile       traffic.Profile
	atLeast       time.Duration
	progressEvery string // unasked
	askProgress   bool   // where the load does; each answer brings the next question, which takes all of a core
}

// pace is gentle: the machine has few cores, and checking must end.
func (o Options) pace() pace {
	if o.Long {
		return pace{
			profile: traffic.Profile{MaximalQPS: 40, BurstableQPS: 40, ClientCount: 6, MaxNonUniqueRequestConcurrency: 2, CompactPeriod: 2 * time.Second},
			atLeast: longRun, progressEvery: "250ms",
		}
	}
	return pace{
		profile:       traffic.Profile{MaximalQPS: 200, BurstableQPS: 1000, ClientCount: 8, MaxNonUniqueRequestConcurrency: 3, CompactPeriod: traffic.DefaultCompactionPeriod},
		progressEvery: "100ms", askProgress: true,
	}
}

// clients are those that make the traffic of one run.
type clients struct {
	endpoints []string
	ids       identity.Provider
	base      time.Time
	made      []*client.RecordingClient
}

// simulate runs etcd's loops until finish is closed, and ends with a write that is answered, as its checks want. etcd's SimulateTraffic does the same, but makes
// the last write over the connection of the first, which after ten idle seconds is given up unless a ping is answered in 100 ms.
func (all *clients) simulate(ctx context.Context, kind traffic.Traffic, profile traffic.Profile, finish <-chan struct{}) error {
	if err := all.loop(ctx, kind, profile, finish); err != nil {
		return err
	}
	time.Sleep(time.Second) // for writes that were given up and are still on their way
	return all.put(ctx, "tombstone")
}

func (all *clients) loop(ctx context.Context, kind traffic.Traffic, profile traffic.Profile, finish <-chan struct{}) error {
	limiter := rate.NewLimiter(rate.Limit(profile.MaximalQPS), profile.BurstableQPS)
	leases, nonUnique := identity.NewLeaseIDStorage(), traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency)
	var loops sync.WaitGroup
	defer loops.Wait()
	for i := range profile.ClientCount {
		c, err := all.connect(all.endpoints[i%len(all.endpoints)])
		if err != nil {
			return err
		}
		loops.Go(func() {
			defer c.Close()
			kind.RunTrafficLoop(ctx, c, limiter, all.ids, leases, nonUnique, finish)
		})
	}
	c, err := all.connect(all.endpoints...)
	if err != nil {
		return err
	}
	defer c.Close()
	kind.RunCompactLoop(ctx, c, profile.CompactPeriod, finish)
	return nil
}

func (all *clients) put(ctx context.Context, key string) error {
	c, err := all.connect(all.endpoints...)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Put(ctx, key, "true"); err != nil {
		return fmt.Errorf("put %s, while nothing is wrong: %w", key, err)
	}
	return nil
}

func (all *clients) connect(endpoints ...string) (*client.RecordingClient, error) {
	c, err := client.NewRecordingClient(endpoints, all.ids, all.base)
	if err == nil {
		all.made = append(all.made, c)
	}
	return c, err
}

func (all *clients) reports() []report.ClientReport {
	var reports []report.ClientReport
	for _, c := range all.made {
		reports = append(reports, c.Report())
	}
	return reports
}
