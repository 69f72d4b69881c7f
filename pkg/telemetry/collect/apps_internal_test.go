package collect

import (
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/traffic"
)

func TestOnlyNewCountsBeginWithAZero(t *testing.T) {
	first := time.Unix(1_800_000_000, 0)
	for name, row := range map[string]struct {
		since, next time.Duration // after the first scrape
		want        string
	}{
		"a route's first requests":          {30 * time.Second, time.Minute, "[0 7]"},
		"those just before the last scrape": {-time.Second, time.Minute, "[0 7]"},
		"counts from before a restart":      {-time.Hour, time.Minute, "[7]"},
		"the clock has stepped forward":     {time.Hour, time.Hour, "[7]"},
		"the clock has stepped back":        {time.Second, -time.Minute, "[7]"},
	} {
		var r routes
		values := func(counts []traffic.Counts, at time.Time) string {
			all, err := r.series(counts, at)
			var values []float64
			for _, s := range all[:min(len(all), 1)] {
				for _, sample := range s.Samples {
					values = append(values, sample.Value)
				}
			}
			if err != nil {
				t.Error(err)
			}
			return fmt.Sprint(values)
		}
		counts := []traffic.Counts{{Since: first.Add(row.since), Requests: [traffic.Statuses]uint64{7}}}
		values(nil, first)
		if got, again := values(counts, first.Add(row.next)), values(counts, first.Add(row.next+time.Second)); got != row.want || again != "[7]" {
			t.Errorf("%s: got %s and then %s", name, got, again)
		}
	}
}

func TestTheNewestRoutesAreLeftOut(t *testing.T) {
	var counts []traffic.Counts
	for i := range maxRoutes + 3 {
		counts = append(counts, traffic.Counts{Route: traffic.Route{Name: fmt.Sprint(i)}, Since: time.Unix(int64(1000-i), 0)})
	}
	var r routes
	all, err := r.series(counts, time.Now())
	if err == nil || len(all) != 1+16*maxRoutes || all[0].Samples[0].Value != 3 || r.sent[counts[2].Route] || !r.sent[counts[3].Route] {
		t.Errorf("%d series, beginning with %v; %v", len(all), all[0], err)
	}
}

func TestAWorkloadOutlastsItsPods(t *testing.T) {
	pod := func(uid string) Pod { return Pod{Namespace: "shop", OwnerKind: "Deployment", Owner: "till", UID: uid} }
	var w workloads
	for _, step := range []struct {
		name        string
		pods        []Pod
		usage       []Usage
		cpu, memory float64
	}{
		{"a baseline", []Pod{pod("a")}, []Usage{{"a1", "a", time.Hour, 10}, {"x1", "unknown", time.Hour, 5}}, 0, 10},
		{"a second pod", []Pod{pod("a"), pod("b")}, []Usage{{"a1", "a", time.Hour + time.Second, 10}, {"b1", "b", 2 * time.Second, 20}}, 3, 30},
		{"a crash", []Pod{pod("b")}, nil, 3, 0},
		{"a restart", []Pod{pod("b")}, []Usage{{"b2", "b", time.Second, 20}}, 4, 20},
	} {
		if got := w.metrics(step.pods, step.usage); len(got) != 2 || got[0].Value != step.cpu || got[1].Value != step.memory {
			t.Errorf("%s: %v", step.name, got)
		}
	}
	if got := w.metrics([]Pod{{Ended: true}}, nil); len(got)+len(w.cpu) > 0 {
		t.Errorf("without running pods: %v", got)
	}
}
