package robustness

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// load is one kind of traffic of etcd's.
type load struct {
	name    string
	traffic traffic.Traffic
}

func loads() []load {
	return []load{
		{"kubernetes", traffic.Kubernetes},
		{"kubernetes-create-delete", traffic.KubernetesCreateDelete},
		{"put", traffic.EtcdPut},
		{"put-delete-lease", traffic.EtcdPutDeleteLease},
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

func (g guarded) RunKeyValueLoop(ctx context.Context, c *client.RecordingClient, p traffic.RunTrafficLoopParam) {
	defer g.guard("traffic")
	g.Traffic.RunKeyValueLoop(ctx, c, p)
}

func (g guarded) RunWatchLoop(ctx context.Context, c *client.RecordingClient, p traffic.RunWatchLoopParam) {
	defer g.guard("watch")
	g.Traffic.RunWatchLoop(ctx, c, p)
}

func (g guarded) RunCompactLoop(ctx context.Context, c *client.RecordingClient, p traffic.RunCompactLoopParam) {
	defer g.guard("compaction")
	g.Traffic.RunCompactLoop(ctx, c, p)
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
}

// pace is gentle: the machine has few cores, and checking must end.
func (o Options) pace() pace {
	if o.Long {
		return pace{
			profile: traffic.Profile{
				KeyValue:   &traffic.KeyValue{MaximalQPS: 40, BurstableQPS: 40, MemberClientCount: 6, MaxNonUniqueRequestConcurrency: 2},
				Compaction: &traffic.Compaction{Period: 2 * time.Second},
			},
			atLeast: longRun, progressEvery: "250ms",
		}
	}
	return pace{
		profile: traffic.Profile{
			KeyValue:   &traffic.KeyValue{MaximalQPS: 200, BurstableQPS: 1000, MemberClientCount: 8, MaxNonUniqueRequestConcurrency: 3},
			Compaction: new(traffic.CompactionDefault),
		},
		progressEvery: "100ms",
	}
}

// clients are those that make the traffic of one run.
type clients struct {
	endpoints []string
	set       *client.ClientSet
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
	writes := traffic.RunTrafficLoopParam{
		QPSLimiter: rate.NewLimiter(rate.Limit(profile.KeyValue.MaximalQPS), profile.KeyValue.BurstableQPS),
		IDs:        all.set.IdentityProvider(), LeaseIDStorage: identity.NewLeaseIDStorage(), Finish: finish,
		KeyStore: traffic.NewKeyStore(10, "key"), Storage: traffic.NewKubernetesStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.KeyValue.MaxNonUniqueRequestConcurrency),
	}
	watches := traffic.RunWatchLoopParam{
		Config: traffic.WatchDefault, QPSLimiter: writes.QPSLimiter, KeyStore: writes.KeyStore, Storage: writes.Storage, Finish: finish, Logger: zap.NewNop(),
	}
	compactions := traffic.RunCompactLoopParam{Period: profile.Compaction.Period, Finish: finish}
	var loops sync.WaitGroup
	defer loops.Wait()
	return errors.Join(
		traffic.SimulateKeyValueTraffic(ctx, &loops, profile.KeyValue, all.endpoints, all.set, kind, writes),
		traffic.SimulateWatchTraffic(ctx, &loops, &watches.Config, all.endpoints, all.set, kind, watches),
		traffic.SimulateCompactionTraffic(ctx, &loops, profile.Compaction, all.endpoints, all.set, kind, compactions),
	)
}

func (all *clients) put(ctx context.Context, key string) error {
	c, err := all.set.NewClient(all.endpoints)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Put(ctx, key, "true"); err != nil {
		return fmt.Errorf("put %s, while nothing is wrong: %w", key, err)
	}
	return nil
}
