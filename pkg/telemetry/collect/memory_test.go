package collect_test

import (
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

// BenchmarkDefaultSet is one minute of a node whose uplink is cut, so that its spool grows. With -benchtime 1440x it
// reports the heap that the collector holds after a day.
func BenchmarkDefaultSet(b *testing.B) {
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	before := heap()
	c := collect.New(collect.Config{
		Dir: b.TempDir(), LogDir: b.TempDir(), Now: time.Now,
		Host:     collect.Host{DataDir: "/", Address: netip.MustParseAddr("127.0.0.1")}.Metrics,
		Settings: func() (telemetry.Settings, bool) { return telemetry.Settings{SpoolBytes: 256 << 20}, true },
		Pods:     func() ([]collect.Pod, bool) { return nil, true },
	})
	defer c.Close()
	b.ReportAllocs()
	for b.Loop() {
		c.Scrape(b.Context())
		c.ReadLogs()
	}
	b.ReportMetric((heap()-before)/1024, "KiB-held")
}
