package fitness

import (
	"context"
	"runtime"
	"time"
)

const (
	// computeSteps takes 20 ms on a Xeon core of 2 GHz.
	computeSteps = 12_000_000
	slowCompute  = 250 * time.Millisecond
	// computeEvery keeps the check from adding much to the load that it measures.
	computeEvery = 3 * time.Second
	// busyAfterStart is how long a server that has started, or has begun to lead, may keep its CPU busy with catching up.
	busyAfterStart = 45 * time.Second
)

// Compute is the real Config.Compute. Each step needs the one before, and none needs memory or a special instruction,
// so the time depends only on the clock rate and on the share of a core that atoll gets. The kernel's pressure figures
// would not do: a pod that reaches its own CPU limit raises them as much as a throttled machine does.
func Compute(context.Context) {
	x := uint64(1)
	for range computeSteps {
		x = x*x + 0x9e3779b97f4a7c15
	}
	if x == 0 { // uses the result, or the compiler would drop the computation
		runtime.Gosched()
	}
}

// cpuCheck finds a CPU on which the pods get nothing done while atoll, which outranks them, still answers in time.
func (m *Monitor) cpuCheck() *Check {
	return CPU(func(ctx context.Context) {
		if m.suspectsCPU() {
			m.cfg.Compute(ctx)
		}
	})
}

// CPU returns the check that times compute, which does the work of Compute or none.
func CPU(compute func(context.Context)) *Check {
	work := func(ctx context.Context) Trouble {
		compute(ctx)
		return Trouble{}
	}
	return &Check{Work: work, Within: slowCompute, Late: Trouble{
		Cause:  starvedCPU,
		Remedy: "check its load, its fan and its temperature; for a virtual machine, check the host's load and CPU limit",
	}}
}

// suspectsCPU is true only while answers are slow, so that a healthy site spends nothing on the computation. A slow CPU
// delays the answers at both ends, so the peers compute too, and have a time to compare with.
func (m *Monitor) suspectsCPU() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if !m.started || now.Sub(m.startedAt) < busyAfterStart {
		return false
	}
	for _, p := range m.peers {
		recent := p.tally(now, recentWindow)
		if recent.Late+recent.Strained > 0 {
			return true
		}
	}
	return false
}
