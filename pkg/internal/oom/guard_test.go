package oom_test

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/pkg/internal/oom"
)

func TestGuard(t *testing.T) {
	proc := fstest.MapFS{}
	for pid, p := range map[int]struct {
		cgroup          string
		adj, score, mib int
	}{
		1: {"/system.slice/backup.service", 500, 1900, 900},
		2: {"/kubepods.slice/small", 1000, 1800, 8},
		3: {"/kubepods/guaranteed", -997, 1700, 900},
		4: {"/kubepods/burstable/leak", 900, 1600, 600},
		5: {"/kubepods/besteffort/till", 1000, 1400, 100},
	} {
		for name, text := range map[string]any{
			"cgroup": "0::" + p.cgroup, "oom_score_adj": p.adj, "oom_score": p.score, "status": fmt.Sprintf("RssAnon:\t%d kB", p.mib<<10),
		} {
			proc[fmt.Sprintf("%d/%s", pid, name)] = &fstest.MapFile{Data: fmt.Appendln(nil, text)}
		}
	}
	for meminfo, want := range map[string]int{
		"MemAvailable: 102400 kB\nSwapFree: 0 kB\n":     0,
		"MemAvailable: 102399 kB\nSwapFree: 0 kB\n":     4,
		"MemAvailable: 50000 kB\nSwapFree: 900000 kB\n": 0,
		"": 0,
	} {
		proc["meminfo"] = &fstest.MapFile{Data: []byte(meminfo)}
		killed := 0
		oom.Guard{Proc: proc, Kill: func(pid int) error { killed = pid; return nil }, Log: slog.New(slog.DiscardHandler)}.Check()
		if killed != want {
			t.Errorf("%q: killed %d, want %d", meminfo, killed, want)
		}
	}
}
