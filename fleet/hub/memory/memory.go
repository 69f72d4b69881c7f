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

	"github.com/atollhq/atoll/internal/loop"
)

// The budget covers the Go runtime's memory, and not the mapped pages of the binary.
const (
	baseBytes          = 150 << 20
	perSiteBytes       = 16 << 10 // every replica holds every site
	perMirrorBytes     = 4 << 10  // nothing is rendered for a region's site
	perConnectionBytes = 24 << 10 // half of this is the reader's stack and the read buffers of TLS

	// Between collections the heap may grow by these shares, whatever the budget says: little during a brief peak, and
	// more if the hub keeps using that much.
	peakGrowthPercent, lastingGrowthPercent = 10, 30
	maxGrowthPercent                        = 100
	// minGrowthBytes is the room that the budget leaves a new hub. Without it, the hundred rollouts and the indexes of an
	// older hub would halve that room, and double the collections of every push.
	minGrowthBytes = 64 << 20
	// lastingRise is by which fraction usage.lasting may rise at each adjustment: it doubles in half a minute.
	lastingRise = 200

	adjustEvery = 200 * time.Millisecond // about as long as a large hub's collection
)

// Fleet is what a hub process holds.
type Fleet struct {
	Sites, Connections int
	Mirrors            int // how many of Sites are a region's
}

// usage is the runtime's memory, in bytes.
type usage struct {
	live     int64 // in the heap at the last collection
	lasting  int64 // follows live down at once, and up slowly
	overhead int64 // stacks, the runtime's tables and fragmentation, which all count against the limit
}

// limitFor returns the soft memory limit.
func limitFor(f Fleet, u usage) int64 {
	budget := baseBytes + int64(f.Sites-f.Mirrors)*perSiteBytes + int64(f.Mirrors)*perMirrorBytes + int64(f.Connections)*perConnectionBytes
	return max(budget, u.overhead+u.live*(100+peakGrowthPercent)/100, u.overhead+u.lasting+max(u.lasting*lastingGrowthPercent/100, minGrowthBytes))
}

// after returns u with lasting carried on from the usage before.
func (u usage) after(before usage) usage {
	if u.lasting = u.live; before.lasting > 0 {
		u.lasting = min(u.live, before.lasting+before.lasting/lastingRise)
	}
	return u
}

// Govern adjusts the process's collector until ctx ends. An operator's GOMEMLIMIT takes the place of the budget.
func Govern(ctx context.Context, fleet func() Fleet) {
	ownLimit, ceiling := os.Getenv("GOMEMLIMIT") == "", cgroupCeiling()
	if ownLimit {
		defer debug.SetMemoryLimit(ceiling)
	}
	var used usage
	for range loop.NowAndEvery(ctx, adjustEvery) {
		if read("/gc/gogc:percent") != maxGrowthPercent { // package lean sets its own after the first collection
			debug.SetGCPercent(maxGrowthPercent)
		}
		if ownLimit {
			used = readUsage().after(used)
			debug.SetMemoryLimit(min(ceiling, limitFor(fleet(), used)))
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
