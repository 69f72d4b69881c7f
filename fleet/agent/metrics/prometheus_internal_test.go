package metrics

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/exposition/expositiontest"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
)

// Prometheus and the rules scrape the same two instrumented servers.
func TestSameFiguresAsPrometheus(t *testing.T) {
	telemetrytest.Binary(t, "prometheus")
	var targets []string
	var histograms []*prometheus.HistogramVec
	for range 2 {
		registry := prometheus.NewRegistry()
		h := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "sale_seconds"}, []string{"code"})
		registry.MustRegister(h)
		server := httptest.NewServer(promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
		t.Cleanup(server.Close)
		targets, histograms = append(targets, server.Listener.Addr().String()), append(histograms, h)
	}
	rules := map[string]*rule{}
	add := func(promQL string, spec *wire.MetricRule) {
		spec.Path, spec.Period, spec.MinEvents = "/metrics", time.Second, 1
		rules[promQL] = &rule{progress: &progress{}, query: checktest.Must(newQuery(spec))}
	}
	add(`sum(sale_seconds_count{code=~"5.."}) / sum(sale_seconds_count{code!="404"})`,
		&wire.MetricRule{Ratio: &wire.MetricRatio{Bad: `sale_seconds_count{code=~"5.."}`, Total: `sale_seconds_count{code!="404"}`}})
	for _, q := range []float64{0.001, 0.5, 0.9, 0.95, 0.9999} { // from the first bucket to beyond the last bound
		add(fmt.Sprintf(`histogram_quantile(%g, sum by (le) (sale_seconds_bucket{code="200"}))`, q),
			&wire.MetricRule{Quantile: &wire.MetricQuantile{Histogram: `sale_seconds{code="200"}`, Q: q}})
	}
	now := time.Now()
	scrapeAll := func() {
		now = now.Add(time.Second)
		for _, r := range rules {
			var readings []reading
			for _, target := range targets {
				pod := &corev1.Pod{}
				pod.Status.PodIP, r.query.rule.Port, _ = net.SplitHostPort(target) // a listener's address has a port
				page, err := scrapePod(t.Context(), nil, r.query, pod)
				readings = append(readings, reading{pod: types.UID(target), page: page, err: err})
			}
			r.observe(readings, nil, now)
			checktest.NoError(t, r.problem)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	scrapeAll()
	for range 2 {
		for range 1500 {
			code := []string{"200", "200", "200", "200", "404", "500", "503"}[random.IntN(7)]
			histograms[random.IntN(2)].WithLabelValues(code).Observe(math.Exp(2*random.NormFloat64() - 2))
		}
		scrapeAll()
	}

	p := prometheusFor(t, targets)
	checktest.Eventually(t, "both targets", func() bool { return p.Value("sum(sale_seconds_count)", time.Now()) == "3000" })
	for promQL, r := range rules {
		want := checktest.Must(strconv.ParseFloat(p.Value(promQL, time.Now()), 64))
		if t.Logf("%s: Prometheus %v, the rule %v", promQL, want, r.Last.Value); !(math.Abs(r.Last.Value-want) <= 1e-12*want) {
			t.Error("they differ")
		}
	}
}

func prometheusFor(t *testing.T, targets []string) *telemetrytest.Prometheus {
	free := checktest.Must(net.Listen("tcp", "127.0.0.1:0"))
	checktest.NoError(t, free.Close())
	return telemetrytest.StartPrometheus(t, telemetrytest.Network{}, free.Addr().String(), fmt.Sprintf(
		"scrape_configs: [{job_name: tills, scrape_interval: 1s, static_configs: [{targets: ['%s']}]}]\n", strings.Join(targets, "', '")))
}

func TestRulesReadWhatPrometheusReads(t *testing.T) {
	for _, row := range expositiontest.Pages() {
		address, spec := row.Serve(t), salesRule(wire.BreachHalt)
		spec.Path, spec.Port = "/metrics", fmt.Sprint(address.Port())
		q, sum := checktest.Must(newQuery(spec)), tally{}
		page, err := scrapePod(t.Context(), nil, q, &corev1.Pod{Status: corev1.PodStatus{PodIP: address.Addr().String()}})
		if err == nil {
			sum.add(q, page.Samples)
		}
		if (err != nil) != row.Unreadable || (err == nil && sum.Events != expositiontest.Sales) || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%s: %v sales, %v", row.Name, sum.Events, err)
		}
	}
}

func TestPrometheusAgreesWithTheTable(t *testing.T) {
	telemetrytest.Binary(t, "prometheus")
	var targets []string
	for _, row := range expositiontest.Pages() {
		targets = append(targets, row.Serve(t).String())
	}
	p := prometheusFor(t, targets)
	for i, row := range expositiontest.Pages() {
		query, want := fmt.Sprintf("sum(sales_total{instance=%q})", targets[i]), fmt.Sprint(expositiontest.Sales)
		if row.Unreadable || row.Lenient {
			query, want = fmt.Sprintf("up{instance=%q}", targets[i]), "0"
		}
		checktest.Eventually(t, row.Name, func() bool { return len(p.Query(query, time.Now())) > 0 })
		if got := p.Value(query, time.Now()); got != want {
			t.Errorf("%s: %s is %s, want %s", row.Name, query, got, want)
		}
	}
}
