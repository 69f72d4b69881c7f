// Package metrics exports the state of replicated volumes to Prometheus. Only a volume's owner exports its series, so
// a sum over the nodes counts it once. The kubelet's own kubelet_volume_stats series have the file system's usage.
package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

// Family describes one gauge.
type Family struct {
	Name, Help string
	Labels     []string
}

// Families lists what is exported.
func Families() []Family {
	labels := func(more ...string) []string {
		return append([]string{"volume", "namespace", "persistentvolumeclaim"}, more...)
	}
	return []Family{
		{"atoll_volume_state", "1 for the state that the volume is in: healthy, degraded, filling or unavailable.", labels("state")},
		{"atoll_volume_size_bytes", "Size of the volume.", labels()},
		{"atoll_volume_used_bytes", "Space that the file system uses or, if that is not known, that a copy occupies.", labels()},
		{"atoll_volume_copies", "Placed copies by state: current, syncing, stale or unreachable.", labels("state")},
		{"atoll_volume_resync_remaining_bytes", "Bytes that running resyncs have yet to compare.", labels()},
		{"atoll_volume_last_scrub_timestamp_seconds", "When the copies were last verified; at first, when the volume was first opened.", labels()},
	}
}

type collector struct {
	node  string
	list  func(context.Context) ([]api.Volume, error)
	descs []*prometheus.Desc // in the order of Families
}

// Collector exports the volumes that node owns. list must not wait for the network.
func Collector(node string, list func(context.Context) ([]api.Volume, error)) prometheus.Collector {
	c := collector{node: node, list: list}
	for _, f := range Families() {
		c.descs = append(c.descs, prometheus.NewDesc(f.Name, f.Help, f.Labels, nil))
	}
	return c
}

func (c collector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		out <- desc
	}
}

func (c collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	volumes, _ := c.list(ctx) // an error would fail the whole scrape, with the kubelet's metrics
	state, size, used, copies, remaining, scrubbed := c.descs[0], c.descs[1], c.descs[2], c.descs[3], c.descs[4], c.descs[5]
	for _, v := range volumes {
		if v.Owner != c.node {
			continue
		}
		gauge := func(desc *prometheus.Desc, value int64, more ...string) {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value), append([]string{v.ID, v.Namespace, v.Claim}, more...)...)
		}
		states, copyStates := map[api.State]int64{v.State: 1}, map[api.CopyState]int64{}
		var left, last int64
		for _, c := range v.Copies {
			copyStates[c.State]++
			left, last = left+c.TotalBytes-c.SyncedBytes, max(last, c.LastScrub.Unix())
		}
		for _, s := range []api.State{api.Healthy, api.Degraded, api.Filling, api.Unavailable} {
			gauge(state, states[s], string(s))
		}
		for _, s := range []api.CopyState{api.Current, api.Syncing, api.Stale, api.Unreachable} {
			gauge(copies, copyStates[s], string(s))
		}
		gauge(size, v.SizeBytes)
		gauge(used, v.UsedBytes)
		gauge(remaining, left)
		if last > 0 {
			gauge(scrubbed, last)
		}
	}
}
