package metrics

import (
	"cmp"
	"math"
	"slices"

	"github.com/prometheus/common/model"
)

// tally is the increase of a rule's series during a period, summed over all pods.
type tally struct {
	Events  float64            `json:"events,omitempty"`
	Bad     float64            `json:"bad,omitempty"`
	Buckets map[string]float64 `json:"buckets,omitempty"` // cumulative, by the label le
}

// add counts what one pod's series have gained since its last scrape.
func (t *tally) add(q query, gains model.Vector) {
	for _, s := range gains {
		gain := float64(s.Value)
		if matches(s, q.bad) {
			t.Bad += gain
		}
		if !matches(s, q.total) {
			continue
		}
		le := string(s.Metric[model.BucketLabel])
		if q.rule.Quantile != nil {
			if t.Buckets == nil {
				t.Buckets = map[string]float64{}
			}
			t.Buckets[le] += gain
		}
		if q.rule.Ratio != nil || math.IsInf(boundOf(le), 1) {
			t.Events += gain
		}
	}
}

// events counts failures that the total leaves out, or an app that fails every request could look idle.
func (t *tally) events() float64 { return max(t.Events, t.Bad) }

// value is the ratio or the quantile. The tally has events.
func (t *tally) value(q query) float64 {
	if q.rule.Ratio != nil {
		return t.Bad / t.events()
	}
	return t.quantile(q.rule.Quantile.Q)
}

// quantile estimates as PromQL's histogram_quantile does: linearly within the bucket that holds the rank, from zero in
// the first bucket, and as the highest finite bound in the last.
func (t *tally) quantile(q float64) float64 {
	type bucket struct{ bound, count float64 }
	var buckets []bucket
	for le, count := range t.Buckets {
		if bound := boundOf(le); !math.IsInf(bound, 0) && !math.IsNaN(bound) {
			buckets = append(buckets, bucket{bound, count})
		}
	}
	slices.SortFunc(buckets, func(a, b bucket) int { return cmp.Compare(a.bound, b.bound) })
	rank, below := q*t.Events, bucket{}
	for i, b := range buckets {
		b.count = max(b.count, below.count) // a reset between two scrapes may go unnoticed in some buckets
		switch {
		case b.count < rank:
			below = b
		case i == 0 && b.bound <= 0:
			return b.bound
		default:
			return below.bound + (b.bound-below.bound)*((rank-below.count)/(b.count-below.count))
		}
	}
	return below.bound
}
