package metrics

import (
	"maps"

	"github.com/prometheus/common/model"

	"github.com/atollhq/atoll/internal/exposition"
)

const (
	// calmScrapes is how long a fall is remembered. Workers that answer at random cause another one well within that.
	calmScrapes = 20
	// maxVanished bounds the series that are remembered although a pod no longer exposes them.
	maxVanished = 1000
)

// counters follows one pod's series from scrape to scrape, until one of its containers restarts.
//
// Prometheus takes every fall for a restart from zero. But workers with counters of their own may answer in turn, and
// each turn would then add events that never happened.
type counters struct {
	restarts int32
	scrapes  int
	series   map[model.Fingerprint]counter
	fellAt   int    // the last scrape with a fall, or 0
	erratic  string // the metric that keeps falling, or ""
}

type counter struct {
	value  float64
	peak   float64 // the highest value so far
	seenAt int     // the scrape
}

// advance returns what each series has gained since the last scrape, and whether the gains can be trusted. The first
// scrape is only a baseline: a pod may have counted under an earlier release, or have loaded its counters from disk.
// A series that appears later counts from zero, or the first failure of each kind would be lost.
func (c *counters) advance(samples model.Vector) (gains model.Vector, trusted bool) {
	c.scrapes++
	var fallen string
	for _, s := range samples {
		key, value := s.Metric.Fingerprint(), float64(s.Value)
		last := c.series[key]
		c.series[key] = counter{value: value, peak: max(value, last.peak), seenAt: c.scrapes}
		gain := value // of a series that has expired, and begins again
		switch {
		case value >= last.peak: // the return to a value from before a fall is no gain
			gain = value - last.peak
		case value >= last.value:
			gain = value - last.value
		case last.seenAt == c.scrapes-1:
			fallen = exposition.Name(s)
		}
		if c.scrapes > 1 {
			gains = append(gains, &model.Sample{Metric: s.Metric, Value: model.SampleValue(gain)})
		}
	}
	if len(c.series) > len(samples)+maxVanished {
		maps.DeleteFunc(c.series, func(_ model.Fingerprint, s counter) bool { return s.seenAt < c.scrapes })
	}
	if c.fellAt == 0 || c.scrapes-c.fellAt > calmScrapes {
		c.erratic = ""
	} else if c.erratic == "" {
		c.erratic = fallen
	}
	if fallen != "" {
		c.fellAt = c.scrapes
	}
	return gains, fallen == "" && c.erratic == ""
}
