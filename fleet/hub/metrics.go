package hub

import (
	"context"
	"sync/atomic"
	"time"

	"k8s.io/component-base/metrics"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/atollhq/atoll/fleet/api"
)

// collector adds the fleet's numbers to /metrics of the API server. Numbers of the database are read when somebody asks.
type collector struct {
	metrics.BaseStableCollector
	p *parts

	released atomic.Int64
}

func describe(name, help string, labels ...string) *metrics.Desc {
	return metrics.NewDesc("atoll_hub_"+name, help, labels, nil, metrics.ALPHA, "")
}

// What is measured.
var (
	descSites    = describe("sites", "Sites by phase.", "phase")
	descSessions = describe("sessions", "Sites that are connected to this process.")
	descNewest   = describe("newest_release_sites", "Sites that are to run the newest release, by how far they are.", "state")
	descPushes   = describe("pushes_total", "Pushes to branches that become releases, by result.", "result")
	descReleases = describe("releases_total", "Releases that this process made.")
	descReports  = describe("reports_total", "Reports of sites that this process took.")
	descLooks    = describe("rollout_seconds_total", "Time that looks at rollouts took, and of it deciding alone.", "of")
	descLongest  = describe("rollout_seconds_longest", "The longest look at rollouts, and the longest decision.", "of")
	descCount    = describe("rollout_looks_total", "Looks at rollouts, and decisions.", "of")
	descBytes    = describe("channel_bytes", "Bytes over the sessions that are open now, without TLS and TCP.", "direction")
)

// DescribeWithStability implements metrics.StableCollector.
func (c *collector) DescribeWithStability(ch chan<- *metrics.Desc) {
	for _, d := range []*metrics.Desc{descSites, descSessions, descNewest, descPushes, descReleases, descReports, descBytes, descLooks, descLongest, descCount} {
		ch <- d
	}
}

// CollectWithStability implements metrics.StableCollector.
func (c *collector) CollectWithStability(ch chan<- metrics.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	gauge := func(d *metrics.Desc, v float64, labels ...string) {
		ch <- metrics.NewLazyConstMetric(d, metrics.GaugeValue, v, labels...)
	}
	count := func(d *metrics.Desc, v int64, labels ...string) {
		ch <- metrics.NewLazyConstMetric(d, metrics.CounterValue, float64(v), labels...)
	}
	if phases, err := c.p.sites.CountPhases(ctx); err == nil {
		for _, phase := range []api.Phase{api.PhasePending, api.PhaseConnected, api.PhaseAway, api.PhaseRevoked} {
			gauge(descSites, float64(phases[phase]), string(phase))
		}
	}
	if releases, err := c.p.sites.CountReleases(ctx); err == nil {
		n := releases[c.p.releases.newest()]
		for state, v := range map[string]int{"all": n.Sites, "active": n.Active, "failed": n.Failed, "away": n.Away} {
			gauge(descNewest, float64(v), state)
		}
	}
	c.p.rollouts.mu.Lock()
	looks := map[string]duration{"look": c.p.rollouts.looks, "decision": c.p.rollouts.decided}
	c.p.rollouts.mu.Unlock()
	for of, d := range looks {
		ch <- metrics.NewLazyConstMetric(descLooks, metrics.CounterValue, d.sum.Seconds(), of)
		gauge(descLongest, d.longest.Seconds(), of)
		count(descCount, d.count, of)
	}
	sessions := c.p.gateway.Channel().Sessions()
	gauge(descSessions, float64(len(sessions)))
	var in, out int64
	for i := range sessions {
		in, out = in+sessions[i].In, out+sessions[i].Out
	}
	gauge(descBytes, float64(in), "in")
	gauge(descBytes, float64(out), "out")
	accepted, refused := c.p.sources.Pushes()
	count(descPushes, accepted, "accepted")
	count(descPushes, refused, "refused")
	count(descReleases, c.released.Load())
	count(descReports, c.p.gateway.Reports())
}

// register puts the numbers into the process's registry, which the API server serves.
func (c *collector) register() error { return legacyregistry.CustomRegister(c) }
