package memory

import (
	"context"
	"runtime/debug"
	"testing"
)

func TestLimitFollowsTheFleetAndGivesWayToWhatIsInUse(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		fleet   Fleet
		usage   usage
		wantMiB int64
	}{
		"no sites":           {Fleet{}, usage{live: 50 * mib, overhead: 40 * mib}, baseBytes / mib},
		"a replica of three": {Fleet{Sites: 3072, Connections: 1024}, usage{}, (baseBytes + 3072*perSiteBytes + 1024*perConnectionBytes) / mib},
		"a parent":           {Fleet{Sites: 1024, Mirrors: 1024}, usage{}, (baseBytes + 1024*perMirrorBytes) / mib},
		"an old small hub":   {Fleet{}, usage{live: 90 * mib, overhead: 40 * mib}.after(usage{}), 90 + 40 + 64},
		"a brief peak":       {Fleet{Sites: 10, Connections: 10}, usage{live: 1000 * mib, overhead: 100 * mib}.after(usage{lasting: 100 * mib}), 1200},
		"lasting use":        {Fleet{Sites: 10, Connections: 10}, usage{live: 1000 * mib, overhead: 100 * mib}.after(usage{lasting: 999 * mib}), 1400},
	} {
		if got := limitFor(c.fleet, c.usage) / mib; got != c.wantMiB {
			t.Errorf("%s: %d MiB, want %d", name, got, c.wantMiB)
		}
	}
}

func TestGovernSetsTheLimitUntilItEnds(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	ctx, cancel := context.WithCancel(t.Context())
	var seen []int64
	Govern(ctx, func() Fleet {
		if seen = append(seen, debug.SetMemoryLimit(-1)); len(seen) == 2 {
			cancel()
		}
		return Fleet{Sites: 1000}
	})
	if after := debug.SetMemoryLimit(-1); seen[1] != min(after, baseBytes+1000*perSiteBytes) || after != cgroupCeiling() {
		t.Errorf("limits %v, and %d afterwards", seen, after)
	}
}
