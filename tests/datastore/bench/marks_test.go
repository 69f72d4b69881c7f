package main

import (
	"testing"

	"github.com/atollhq/atoll/tests/datastore/cluster"
)

func TestVerdict(t *testing.T) {
	r := newResults(nil)
	for _, row := range []struct {
		row, unit string
		better    better
		values    map[cluster.Kind]float64
	}{
		{"get, one client", "per second", higher, map[cluster.Kind]float64{cluster.Atoll: 90, cluster.Etcd: 100}},
		{"list of 500 in 5000 keys, one client", "per second", higher, map[cluster.Kind]float64{cluster.Atoll: 400, cluster.Etcd: 100, cluster.Kine: 20}},
		{"watch: write to event", "p50, ms", lower, map[cluster.Kind]float64{cluster.Atoll: 2, cluster.Etcd: 3, cluster.Kine: 8}},
		{atRest, "GB a day", lower, map[cluster.Kind]float64{cluster.Atoll: 2, cluster.Etcd: 6}},
		{atRest, "flushes a second", lower, map[cluster.Kind]float64{cluster.Atoll: 4, cluster.Etcd: 6}},
	} {
		f := &figure{row: row.row, unit: row.unit, better: row.better, values: map[cluster.Kind][]float64{}}
		for kind, v := range row.values {
			f.values[kind] = []float64{v}
		}
		r.figures = append(r.figures, f)
	}
	const want = `
- Behind etcd: get, one client, per second (0.90).
- Targets missed: at rest, 1.9 writes/s, each member, flushes a second: 4.00 instead of at most 3; ` +
		`at rest, 1.9 writes/s, each member, flushes a second: 1.50 times instead of 2 times better than etcd; ` +
		`watch: write to event, p50, ms: 4.00 times instead of 5 times better than kine.
- Targets not measured: leader killed, s: at most 2; memory (Pss) with 100000 keys, MB, highest member: at most 120.
`
	if got := r.verdict(); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}
