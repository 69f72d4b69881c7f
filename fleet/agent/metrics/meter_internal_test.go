package metrics

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func salesRule(onBreach wire.OnBreach) *wire.MetricRule {
	return &wire.MetricRule{
		Pods: "app=till", Ratio: &wire.MetricRatio{Bad: `sales_total{result="refused"}`, Total: "sales_total"}, Max: 0.05,
		Period: time.Minute, MinEvents: 50, OnBreach: onBreach,
	}
}

func sales(sold, refused int) string {
	return fmt.Sprintf("# TYPE sales_total counter\nsales_total{result=\"sold\"} %d\nsales_total{result=\"refused\"} %d\n", sold, refused)
}

// bench runs a Meter with one rule on a clock of its own.
type bench struct {
	t *testing.T
	*Meter
	spec     *wire.MetricRule
	now      time.Time
	restarts map[string]int32 // by pod
}

func newBench(t *testing.T, spec *wire.MetricRule) *bench {
	b := &bench{t: t, Meter: &Meter{}, spec: spec, now: time.Date(2026, 5, 4, 2, 0, 0, 0, time.UTC)}
	b.release("1")
	return b
}

func (b *bench) release(key string) {
	b.Follow(key, []wire.HealthRule{{Name: "sales", Metrics: b.spec}}, 5*time.Minute, b.now)
}

// after scrapes pods, given as names and answers, some time later.
func (b *bench) after(d time.Duration, pods ...string) {
	var readings []reading
	for i := 0; i < len(pods); i += 2 {
		page, err := b.rules[0].query.parse(&http.Response{Body: io.NopCloser(strings.NewReader(pods[i+1]))})
		readings = append(readings, reading{pod: types.UID(pods[i]), restarts: b.restarts[pods[i]], page: page, err: err})
	}
	b.now = b.now.Add(d)
	b.observe(b.rules[0], readings, nil, b.now)
}

func (b *bench) want(verdict wire.MetricsVerdict, figures string) Status {
	b.t.Helper()
	st := b.Status(b.now)
	if st.Verdict != verdict || !strings.Contains(st.Figures, figures) {
		b.t.Fatalf("got %+v, want %s with %q", st, verdict, figures)
	}
	return st
}

// period plays a whole period on a new pod.
func (b *bench) period(sold, refused int) {
	b.after(time.Second)
	b.after(time.Second, "pod", "")
	b.after(time.Second, "pod", sales(sold, refused))
	b.after(time.Minute, "pod", sales(sold, refused))
}

func TestANightIsNoEvidence(t *testing.T) {
	b := newBench(t, salesRule(wire.BreachRollback))
	b.after(0, "a", sales(9000, 3000)) // from before the release
	b.unsaved = false
	b.after(6*time.Hour, "a", sales(9000, 3000))
	if st := b.want(wire.MetricsPending, "waits for events, 0 of 50"); st.Failed || len(st.Warnings) > 0 || b.unsaved {
		t.Errorf("an idle shop: %+v, needs a write: %t", st, b.unsaved)
	}
	b.after(time.Second, "a", sales(9060, 3000))
	b.want(wire.MetricsPending, "counts until its period ends") // the night is no part of the period
	b.after(time.Minute, "a", sales(9095, 3005))
	if st := b.want(wire.MetricsPassed, "5 % of 100 events, within the limit of 5 %"); !st.Settled {
		t.Errorf("%+v", st)
	}
	b.period(70, 0)
	b.want(wire.MetricsPassed, "5 % of 100 events") // the same outcome causes no report
}

func TestResetsAndReplacedPods(t *testing.T) {
	b := newBench(t, salesRule(wire.BreachHalt))
	b.after(0, "a", sales(100, 10), "b", "sales_total{")
	b.after(time.Second, "a", sales(104, 11), "b", sales(500, 500)) // b's first answer is its baseline
	b.want(wire.MetricsPending, "5 of 50")
	b.restarts = map[string]int32{"a": 1}
	b.after(time.Second, "a", sales(3, 2), "b", sales(501, 500))
	b.after(time.Second, "a", sales(6, 4), "c", sales(9000, 0)) // c has replaced b, and has loaded its counters
	b.want(wire.MetricsPending, "11 of 50")
	b.after(time.Minute, "a", sales(6, 4), "c", sales(9032, 7))
	if st := b.want(wire.MetricsBreached, "20 % of 50 events, above"); !st.Failed || st.RollBack {
		t.Errorf("%+v", st)
	}
}

func TestOnlyAnUnprovenReleaseRollsBack(t *testing.T) {
	b := newBench(t, salesRule(wire.BreachRollback))
	b.period(100, 0)
	b.period(0, 100)
	if st := b.want(wire.MetricsBreached, "100 % of 100"); st.Failed || st.RollBack || len(st.Warnings) != 1 {
		t.Errorf("an outage after the release has passed: %+v", st)
	}
	b.period(99, 1)
	b.release("replaced in the same night")
	b.release("2")
	b.period(80, 20)
	if st := b.want(wire.MetricsBreached, "20 % of 100 events, above the limit of 5 % (before: 1 % of 100 events)"); !st.RollBack {
		t.Errorf("a new release: %+v", st)
	}
	if st := b.Status(b.now.Add(8 * 24 * time.Hour)); !st.Failed || st.RollBack {
		t.Errorf("after a week: %+v", st)
	}
	b.release("1")
	b.want(wire.MetricsPassed, "passed when this release last ran here")
}

func TestObserveOnly(t *testing.T) {
	b := newBench(t, salesRule(wire.BreachObserve))
	b.want(wire.MetricsObserved, "waits for events")
	b.period(0, 100)
	if st := b.want(wire.MetricsObserved, "(observed): 100 % of 100 events, above"); st.Failed || len(st.Warnings) > 0 {
		t.Errorf("%+v", st)
	}
}

func TestMistakesDoNotPass(t *testing.T) {
	ratio := func(bad, total string) *wire.MetricRule {
		r := salesRule(wire.BreachRollback)
		r.Ratio = &wire.MetricRatio{Bad: bad, Total: total}
		return r
	}
	quantile := salesRule(wire.BreachRollback)
	quantile.Ratio, quantile.Quantile, quantile.Max = nil, &wire.MetricQuantile{Histogram: "wait", Q: 0.9}, 2
	for want, row := range map[string]struct {
		rule   *wire.MetricRule
		answer string
	}{
		"sales_total has no label reslt":  {ratio(`sales_total{reslt="refused"}`, "sales_total"), sales(100, 50)},
		"expose no erors_total":           {ratio("erors_total", "sales_total"), sales(100, 50)},
		"queue is a gauge":                {ratio("queue", "sales_total"), "# TYPE queue gauge\nqueue 3\n"},
		"is not a count":                  {ratio("a", "sales_total"), "sales_total NaN\n"},
		"not in Prometheus's text format": {ratio("a", "sales_total"), "sales_total is secret\n"},
		"larger than 16 MiB":              {ratio("bad", "sales_total"), strings.Repeat(strings.Repeat("x", 1<<10)+" 1\n", 16<<10)},
		"take more than 1 MiB":            {ratio("bad", "sales_total"), strings.Repeat("sales_total 1\n", 1<<17)},
		"needs a histogram":               {quantile, "# TYPE wait summary\nwait_count 1\n"},
		"no bound above the limit of 2":   {quantile, "# TYPE wait histogram\nwait_bucket{le=\"2\"} 0\nwait_count 90\n"},
	} {
		b := newBench(t, row.rule)
		b.after(0)
		b.after(time.Second, "a", row.answer)
		b.want(wire.MetricsPending, want)
		b.after(5*time.Minute, "a", row.answer)
		if st := b.want(wire.MetricsUnreadable, want); st.RollBack || len(st.Warnings) != 1 || strings.Contains(st.Figures, "secret") {
			t.Errorf("%s: %+v", want, st)
		}
	}

	b := newBench(t, ratio("erors_total", "sale_total"))
	b.period(100, 0)
	b.want(wire.MetricsPending, "the pods expose no matching series of sale_total")
	if st := b.Status(b.now.Add(25 * time.Hour)); len(st.Warnings) != 1 {
		t.Errorf("a day without the metric: %+v", st)
	}
	b = newBench(t, ratio(`sales_total{result="failed"}`, "sales_total"))
	b.period(80, 20)
	b.want(wire.MetricsPassed, "no series matches bad")
	b = newBench(t, ratio(`sales_total{result="refused"}`, `sales_total{result="sold"}`))
	b.period(0, 80)
	b.want(wire.MetricsBreached, "100 % of 80 events")
}

func TestOnlyRealEventsAndErrorsCount(t *testing.T) {
	const refused, passed, pending, unreadable = `sales_total{result="refused"}`, wire.MetricsPassed, wire.MetricsPending, wire.MetricsUnreadable
	trade := func(more string) func(int) string { return func(n int) string { return sales(100*n, 0) + more } }
	inTurn := func(pages ...string) func(int) string { return func(n int) string { return pages[n%len(pages)] } }
	for name, row := range map[string]struct {
		bad     string
		page    func(scrape int) string
		verdict wire.MetricsVerdict
		figures string
	}{
		"no error yet":                  {"errors_total", trade("# TYPE errors_total counter\n"), passed, "0 % of"},
		"no error yet in OpenMetrics":   {"errors_total", trade("# TYPE errors counter\n# EOF\n"), passed, "0 % of"},
		"no error yet in a histogram":   {"errors_count", trade("# TYPE errors histogram\n"), passed, "0 % of"},
		"_total is missing":             {"errors", trade("# TYPE errors counter\nerrors_total 9\n# EOF\n"), unreadable, "expose no errors"},
		"_total is too much":            {"errors_total", trade("# TYPE errors counter\nerrors 9\n"), unreadable, "expose no errors_total"},
		"another metric is broken":      {refused, trade("sales_total_eur 1,5\n"), passed, "0 % of"},
		"a misspelt value":              {`sales_total{result="refusd"}`, trade(""), unreadable, `the pods write "refused"`},
		"a misspelt alternative":        {`sales_total{result=~"lost|Refused"}`, trade(""), unreadable, `the pods write "refused"`},
		"a value that has not occurred": {`sales_total{result="unsold"}`, trade(""), passed, "no series matches bad"},
		"two idle workers":              {refused, inTurn(sales(7, 0), sales(4, 0)), unreadable, "sales_total keeps falling"},
		"three that are far apart":      {refused, inTurn(sales(1000, 0), sales(4000, 0), sales(7000, 0)), unreadable, "keeps falling"},
		"a worker without the series":   {refused, inTurn(sales(70, 0), ""), pending, " 0 of 50"},
		"a worker that seldom answers":  {refused, func(n int) string { return sales(700*min((n+1)%30, 1), 0) }, pending, " 0 of 50"},
		"a series twice":                {refused, inTurn(sales(7, 0) + sales(4, 0)), pending, " 0 of 50"},
		"one reload in the container":   {refused, func(n int) string { return sales((n+195)%200, 0) }, passed, "0 % of 50 events"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := salesRule(wire.BreachHalt)
			spec.Ratio.Bad = row.bad
			b := newBench(t, spec)
			for n := range 100 {
				b.after(spec.Period/10, "a", row.page(n))
			}
			b.want(row.verdict, row.figures)
		})
	}
}

func TestMisspelt(t *testing.T) {
	for want, pairs := range map[bool]string{
		true:  "refusd/refused eror/error fialed/failed refuzed/refused ERROR/error timed-out/timed_out canceled/cancelled",
		false: "500/200 5xx/2xx nok/ok ko/ok unpaid/paid async/sync https/http lane_a/lane_b http5xx/http2xx a_b_c/a_d_c error/",
	} {
		for pair := range strings.FieldsSeq(pairs) {
			if a, b, _ := strings.Cut(pair, "/"); misspelt(a, b) != want || misspelt(b, a) != want {
				t.Errorf("%s: want %t", pair, want)
			}
		}
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add("# TYPE wait histogram\nwait_bucket{le=\"3\"} 70\nwait_bucket{le=\"+Inf\"} 90\nwait_count 90\n" + sales(80, 20))
	f.Fuzz(func(t *testing.T, answer string) {
		quantile := salesRule(wire.BreachHalt)
		quantile.Ratio, quantile.Quantile = nil, &wire.MetricQuantile{Histogram: "wait", Q: 0.5}
		for _, spec := range []*wire.MetricRule{salesRule(wire.BreachHalt), quantile} {
			b := newBench(t, spec)
			b.after(0, "a", "")
			b.after(time.Second, "a", answer)
			b.after(time.Minute, "a", answer)
			if _, err := recordFormat.Marshal(b.record); err != nil || b.Status(b.now).Figures == "" {
				t.Errorf("%+v: %v", b.record, err)
			}
		}
	})
}

func TestSalesRefusedInAPauseDoNotCount(t *testing.T) {
	b := newBench(t, salesRule(wire.BreachRollback))
	b.after(0, "a", sales(0, 0))
	b.after(time.Second, "a", sales(60, 0))
	b.Pause()
	b.after(10*time.Minute, "a", sales(60, 500), "moved", sales(0, 500))
	b.want(wire.MetricsPending, "counts until its period ends")
	b.after(time.Minute, "a", sales(100, 500), "moved", sales(0, 500))
	b.want(wire.MetricsPassed, "0 % of 100 events")
}
