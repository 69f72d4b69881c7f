// Package memory sets the hub's garbage collector by the size of the fleet.
//
// A fixed percentage suits a hub badly. A push briefly holds a third more than the hub does at rest, so a percentage
// that is cheap during a rollout sets a high peak, and one that keeps the peak low spends a third of the CPU on
// collecting. A memory limit collects often only near the peak. The limit is soft: it gives way to what is in use, so
// a hub with larger apps than the budget assumes uses more memory and does not stall.
package memory

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// The budget covers the Go runtime's memory, and not the mapped pages of the binary.
const (
	baseBytes          = 150 << 20
	perSiteBytes       = 16 << 10 // every replica holds every site
	perConnectionBytes = 16 << 10

	// The heap may grow by this much between collections, whatever the budget says.
	minGrowthPercent, maxGrowthPercent = 20, 100

	adjustEvery = 200 * time.Millisecond // about as long as a large hub's collection
)

// Fleet is what a hub process holds.
type Fleet struct{ Sites, Connections int }

// usage is the runtime's memory, in bytes.
type usage struct {
	live     int64 // in the heap at the last collection
	overhead int64 // stacks, the runtime's tables and fragmentation, which all count against the limit
}

// limitFor returns the soft memory limit.
func limitFor(f Fleet, u usage) int64 {
	budget := baseBytes + int64(f.Sites)*perSiteBytes + int64(f.Connections)*perConnectionBytes
	return max(budget, u.overhead+u.live+u.live*minGrowthPercent/100)
}

// Govern adjusts the process's collector until ctx ends. An operator's GOMEMLIMIT takes the place of the budget.
func Govern(ctx context.Context, fleet func() Fleet) {
	ownLimit, ceiling := os.Getenv("GOMEMLIMIT") == "", cgroupCeiling()
	if ownLimit {
		defer debug.SetMemoryLimit(ceiling)
	}
	tick := time.NewTicker(adjustEvery)
	defer tick.Stop()
	for {
		if read("/gc/gogc:percent") != maxGrowthPercent { // package lean sets its own after the first collection
			debug.SetGCPercent(maxGrowthPercent)
		}
		if ownLimit {
			debug.SetMemoryLimit(min(ceiling, limitFor(fleet(), readUsage())))
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// cgroupCeiling returns the limit that `atoll hub` starts with. The rest of the cgroup's is for SQLite and the kernel.
func cgroupCeiling() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil || limit == 0 || limit > math.MaxInt64 { // there is none
		return math.MaxInt64
	}
	return int64(limit / 100 * 85)
}

func readUsage() usage {
	return usage{
		live: read("/gc/heap/live:bytes"),
		overhead: read("/memory/classes/total:bytes", "/memory/classes/heap/objects:bytes", "/memory/classes/heap/free:bytes",
			"/memory/classes/heap/released:bytes"),
	}
}

// read returns a runtime metric less some others, all of the same moment.
func read(name string, less ...string) int64 {
	samples := []metrics.Sample{{Name: name}}
	for _, other := range less {
		samples = append(samples, metrics.Sample{Name: other})
	}
	metrics.Read(samples)
	value := int64(samples[0].Value.Uint64())
	for _, s := range samples[1:] {
		value -= int64(s.Value.Uint64())
	}
	return value
}
