package collect

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// maxRoutes keeps three nodes that all serve that many routes within the default budget.
	maxRoutes = 75
	// reportLag bounds the time from the proxy's report of its counts until Config.Requests returns them.
	reportLag = 10 * time.Second
)

// routes turns the ingress's counts into series.
type routes struct {
	scraped time.Time              // zero before the first scrape
	sent    map[traffic.Route]bool // by that scrape
}

// series also returns an error if routes are left out. The oldest are kept, so that no series has gaps.
func (r *routes) series(counts []traffic.Counts, now time.Time) (all []telemetry.Series, err error) {
	counts = slices.SortedFunc(slices.Values(counts), func(a, b traffic.Counts) int {
		x, y := a.Route, b.Route
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name),
			cmp.Compare(x.Path, y.Path), cmp.Compare(x.Backend, y.Backend), cmp.Compare(x.Kind, y.Kind))
	})
	if omitted := len(counts) - maxRoutes; omitted > 0 {
		all = seriesOf([]Metric{{"atoll_ingress_routes_omitted", nil, float64(omitted)}}, now.UnixMilli())
		err = remedy.Wrap(fmt.Errorf("telemetry: %d routes have had requests, and only the figures of the first %d are sent", len(counts), maxRoutes),
			"join paths that lead to the same Service")
		counts = counts[:maxRoutes]
	}
	sent := make(map[traffic.Route]bool, len(counts))
	for _, c := range counts {
		var metrics []Metric
		for _, s := range c.Samples() {
			metrics = append(metrics, Metric(s))
		}
		series := seriesOf(metrics, now.UnixMilli())
		// Without a zero before it, Prometheus would not see the requests in a first sample, or in the first after a reboot.
		if r.beganSinceLastScrape(c, now) {
			for i := range series {
				series[i].Samples = slices.Insert(series[i].Samples, 0, telemetry.Sample{Millis: r.scraped.UnixMilli()})
			}
		}
		all, sent[c.Route] = append(all, series...), true
	}
	r.scraped, r.sent = now, sent
	return all, err
}

// beganSinceLastScrape is false for counts that have outlasted a restart of atoll, which would look like a sudden peak.
// A last scrape that is not recent, as after a step of the clock, could make the receiver refuse the whole batch.
func (r *routes) beganSinceLastScrape(c traffic.Counts, now time.Time) bool {
	return !r.sent[c.Route] && c.Since.After(r.scraped.Add(-reportLag)) && r.scraped.Before(now) && now.Sub(r.scraped) < 5*time.Minute
}
