package hub

import (
	"context"
	"errors"
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/component-base/metrics"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/telemetry/relay"
	"github.com/atollhq/atoll/fleet/hub/telemetry/sitemetrics"
	"github.com/atollhq/atoll/fleet/link/reach"
)

// Telemetry says where the sites' metrics, logs and MQTT messages go. Without a URL that signal stays in the sites' spools.
type Telemetry struct {
	// MetricsURL takes Prometheus remote write 1.0, and LogsURL takes OTLP over HTTP.
	MetricsURL, LogsURL string
	// The files hold HTTP headers for those, one a line.
	MetricsHeadersFile, LogsHeadersFile string
	// MQTTURL is the broker for the messages that sites forward. The other fields are optional.
	MQTTURL, MQTTUsername, MQTTPasswordFile, MQTTCAFile string
}

func (h *Hub) newRelay(t Telemetry) (*relay.Relay, error) {
	toMetrics, metricsErr := relay.NewReceiver("metrics", t.MetricsURL, t.MetricsHeadersFile)
	toLogs, logsErr := relay.NewReceiver("logs", t.LogsURL, t.LogsHeadersFile)
	broker, brokerErr := relay.NewBroker(relay.BrokerFlags{
		URL: t.MQTTURL, Username: t.MQTTUsername, PasswordFile: t.MQTTPasswordFile, CAFile: t.MQTTCAFile,
	})
	if err := errors.Join(metricsErr, logsErr, brokerErr); err != nil {
		return nil, err
	}
	r := relay.New(relay.Config{
		Metrics: toMetrics, Logs: toLogs, Broker: broker, Marks: telemetryMarks{h.sites}, Now: time.Now, Log: h.log.With("component", "telemetry"),
	})
	return r, legacyregistry.CustomRegister(&relayCollector{relay: r})
}

// telemetryMarks implements relay.MarkStore.
type telemetryMarks struct{ sites *sites.Store }

func (m telemetryMarks) Load(ctx context.Context, site string) ([]byte, error) {
	data, err := m.sites.Object(ctx, sites.KindTelemetryMarks, site)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	return data, err
}

func (m telemetryMarks) Save(ctx context.Context, site string, data []byte) error {
	return m.sites.ChangeObject(ctx, sites.KindTelemetryMarks, site, func([]byte) ([]byte, error) { return data, nil })
}

var descTelemetry = describe("telemetry_total",
	"Samples, log lines and MQTT messages of sites, by result: forwarded, refused and so dropped, or postponed and so sent again.", "signal", "result")

type relayCollector struct {
	metrics.BaseStableCollector
	relay *relay.Relay
}

// DescribeWithStability implements metrics.StableCollector.
func (c *relayCollector) DescribeWithStability(ch chan<- *metrics.Desc) { ch <- descTelemetry }

// CollectWithStability implements metrics.StableCollector.
func (c *relayCollector) CollectWithStability(ch chan<- metrics.Metric) {
	for signal, counts := range c.relay.Counts() {
		for result, n := range map[string]int64{"forwarded": counts.Forwarded, "refused": counts.Refused, "postponed": counts.Postponed} {
			ch <- metrics.NewLazyConstMetric(descTelemetry, metrics.CounterValue, float64(n), signal, result)
		}
	}
}

// siteMetricsRoutes lets Prometheus scrape the health of the sites that its user may see, and find their own endpoints.
func (h *Hub) siteMetricsRoutes() []route.Route {
	targets := sitemetrics.Targets{Host: h.url.Host, APIPath: func(site string) string { return reach.URL("", site) }}
	selector := route.Param{Name: "selector", Summary: "Only the sites that match this label selector"}
	return []route.Route{{
		Pattern: "GET /v1/metrics/sites", Name: "getSiteMetrics",
		Summary: "Show the sites' health as Prometheus metrics",
		Query:   []route.Param{selector},
		Caller:  route.RBAC("list", "sites"), Scope: route.Filtered,
		Handler: route.Text(h.withVisibleSites(sitemetrics.ServeHealth)),
	}, {
		Pattern: "GET /v1/metrics/targets", Name: "listMetricsTargets",
		Summary: "List an endpoint at each site for Prometheus's HTTP service discovery",
		Query: []route.Param{
			selector,
			{Name: "path", Summary: "The endpoint's path in a site's Kubernetes API", Required: true},
		},
		Caller: route.RBAC("list", "sites"), Scope: route.Filtered,
		Handler: route.Writes[[]sitemetrics.TargetGroup](http.StatusOK, h.withVisibleSites(targets.Serve)),
	}}
}

func (h *Hub) withVisibleSites(serve func(http.ResponseWriter, *http.Request, []*api.Site)) route.WriterFunc {
	return func(w http.ResponseWriter, r *http.Request, who user.Info) {
		all, _ := h.sites.AllRemembered()
		scope := h.parts.gate.Scope(who)
		var visible []*api.Site
		for _, site := range all {
			if !scope.Bounded() || scope.Allows(access.View, labels.Set(site.Labels)) {
				visible = append(visible, site)
			}
		}
		serve(w, r, visible)
	}
}
