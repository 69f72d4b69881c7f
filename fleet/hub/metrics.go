package hub

import (
	"context"
	"time"

	"k8s.io/component-base/metrics"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/gateway"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/release"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutctl"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/source"
)

// collector adds the fleet's numbers to /metrics of the API server. Numbers of the database are read when somebody asks.
type collector struct {
	metrics.BaseStableCollector
	sites    *sites.Store
	sources  *source.Sources
	releases *release.Publisher
	rollouts *rolloutctl.Controller
	gateway  *gateway.Gateway
	images   *imagestore.Store
	relayed  func() int
}

func describe(name, help string, labels ...string) *metrics.Desc {
	return metrics.NewDesc("atoll_hub_"+name, help, labels, nil, metrics.ALPHA, "")
}

// What is measured.
var (
	descSites    = describe("sites", "Sites by phase.", "phase")
	descTrade    = describe("sites_by_verdict", "Enrolled sites by whether they can trade: CanTrade, AtRisk, CannotTrade or Unknown.", "verdict")
	descSessions = describe("sessions", "Sites that are connected to this process.")
	descNewest   = describe("newest_release_sites", "Sites that are assigned the newest release, by state.", "state")
	descPushes   = describe("pushes_total", "Pushes to branches that become releases, by result.", "result")
	descReleases = describe("releases_total", "Releases that this process created.")
	descReports  = describe("reports_total", "Site reports that this process stored.")
	descLooks    = describe("rollout_seconds_total", "Time spent in rollout reconciles (label value look), and within them in decisions.", "of")
	descLongest  = describe("rollout_seconds_longest", "Duration of the longest rollout reconcile (label value look) and of the longest decision.", "of")
	descCount    = describe("rollout_looks_total", "Rollout reconciles (label value look) and decisions.", "of")
	descBytes    = describe("channel_bytes", "Bytes over the sessions that are open now, without TLS and TCP.", "direction")

	descRelayed = describe("service_connections", "Open connections to exported Services whose clients came to this process.")

	descImageBytes    = describe("image_bytes", "Size of the image store after the last collection.")
	descImagesMissing = describe("images_missing", "Images that releases name and the hub lacked at the last collection.")
)

// DescribeWithStability implements metrics.StableCollector.
func (c *collector) DescribeWithStability(ch chan<- *metrics.Desc) {
	for _, d := range []*metrics.Desc{descSites, descTrade, descSessions, descNewest, descPushes, descReleases, descReports, descBytes, descLooks, descLongest, descCount, descImageBytes, descImagesMissing, descRelayed} {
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
	if phases, err := c.sites.CountPhases(ctx); err == nil {
		for _, phase := range []api.Phase{api.PhasePending, api.PhaseConnected, api.PhaseAway, api.PhaseRevoked, sites.PhaseUnknown} {
			gauge(descSites, float64(phases[phase]), string(phase))
		}
	}
	all, _ := c.sites.AllRemembered()
	for verdict, n := range sites.CountVerdicts(all, time.Now()) {
		gauge(descTrade, float64(n), string(verdict))
	}
	if releases, err := c.sites.CountReleases(ctx); err == nil {
		n := releases[c.releases.Newest()]
		for state, v := range map[string]int{"all": n.Sites, "active": n.Active, "failed": n.Failed, "away": n.Away} {
			gauge(descNewest, float64(v), state)
		}
	}
	reconciles, decisions := c.rollouts.Timings()
	for of, d := range map[string]rolloutctl.Timing{"look": reconciles, "decision": decisions} {
		ch <- metrics.NewLazyConstMetric(descLooks, metrics.CounterValue, d.Sum.Seconds(), of)
		gauge(descLongest, d.Longest.Seconds(), of)
		count(descCount, d.Count, of)
	}
	sessions := c.gateway.Channel().Sessions()
	gauge(descSessions, float64(len(sessions)))
	gauge(descRelayed, float64(c.relayed()))
	var in, out int64
	for i := range sessions {
		in, out = in+sessions[i].In, out+sessions[i].Out
	}
	gauge(descBytes, float64(in), "in")
	gauge(descBytes, float64(out), "out")
	accepted, refused := c.sources.Pushes()
	count(descPushes, accepted, "accepted")
	count(descPushes, refused, "refused")
	count(descReleases, c.releases.Published())
	count(descReports, c.gateway.Reports())
	if usage := c.images.Usage(); usage != nil {
		gauge(descImageBytes, float64(usage.Bytes))
		gauge(descImagesMissing, float64(len(usage.Missing)))
	}
}

// register puts the numbers into the process's registry, which the API server serves.
func (c *collector) register() error { return legacyregistry.CustomRegister(c) }
