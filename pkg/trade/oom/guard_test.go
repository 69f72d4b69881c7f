package oom_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atollhq/atoll/pkg/trade/oom"
)

const (
	leakV1  = "/kubepods/burstable/pod12-34/abc"
	leakV2  = "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod12_34.slice/cri-containerd-abc.scope"
	leakDir = "sys/fs/cgroup" + leakV2

	lowWithSwap = "MemTotal: 2097152 kB\nMemAvailable: 50000 kB\nSwapFree: 900000 kB\n"
	inService   = "0::/system.slice/atoll.service\n"
)

type files map[string]string

// starvingMachine has a leak of 600 MiB in a container whose processes are all small.
func starvingMachine(v1 bool) files {
	f := files{"proc/meminfo": "MemTotal: 2097152 kB\nMemAvailable: 102399 kB\nSwapFree: 0 kB\n"}
	leak, format := leakV2, "0::%s\n"
	if v1 {
		leak, format = leakV1, "5:pids:/\n4:memory:%s\n0::/\n"
		f["sys/fs/cgroup/memory"+leak+"/memory.stat"] = "rss 1\ntotal_rss 629145600\n"
	} else {
		f[leakDir+"/memory.stat"] = "inactive_anon 1\nanon 629145600\n"
		f[leakDir+"/memory.swap.max"], f[leakDir+"/memory.oom.group"] = "0\n", "1\n"
	}
	for pid, p := range map[int]struct {
		cgroup              string
		parent, adjust, mib int
	}{
		1: {"/system.slice/atoll.service", 0, oom.Protected, 700},
		2: {"/user.slice", 0, 1000, 500},
		3: {"/kubepods/pod03/a3", 1, -997, 9000},
		4: {leak + "/workers", 5, 900, 20},
		5: {leak, 1, 900, 1},
		6: {"/kubepods/besteffort/pod06/a6", 1, 1000, 100},
	} {
		dir := fmt.Sprint("proc/", pid)
		f[dir+"/cgroup"], f[dir+"/oom_score_adj"] = fmt.Sprintf(format, p.cgroup), fmt.Sprintln(p.adjust)
		f[dir+"/status"] = fmt.Sprintf("Name:\tRssAnon: 9999999\nPPid:\t%d\nRssAnon:\t%d kB\n", p.parent, p.mib<<10)
	}
	return f
}

func (f files) write(t *testing.T) (root string) {
	root = t.TempDir()
	for name, text := range f {
		if err := os.MkdirAll(filepath.Join(root, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestGuardChoosesAContainer(t *testing.T) {
	leak, till := []int{5, 4}, []int{6}
	for _, row := range []struct {
		name    string
		v1      bool
		changes files
		spared  []string
		want    []int
	}{
		{name: "low memory", want: leak},
		{name: "cgroup v1", v1: true, want: leak},
		{name: "enough memory", changes: files{"proc/meminfo": "MemAvailable: 102400 kB"}},
		{name: "unreadable meminfo", changes: files{"proc/meminfo": ""}},
		{name: "swap that pods cannot use", changes: files{"proc/meminfo": lowWithSwap}, want: leak},
		{name: "swap on cgroup v1", v1: true, changes: files{"proc/meminfo": lowWithSwap}},
		{name: "a share of swap", changes: files{"proc/meminfo": lowWithSwap, leakDir + "/memory.swap.max": "500000000"}},
		{name: "a full share of swap", want: leak, changes: files{
			"proc/meminfo": lowWithSwap, leakDir + "/memory.swap.max": "500000000", leakDir + "/memory.swap.current": "490000000",
		}},
		{name: "larger host software can swap", changes: files{"proc/meminfo": lowWithSwap, "proc/2/status": "RssAnon: 900000 kB"}},
		{name: "a host update in atoll's service cannot swap", want: leak, changes: files{
			"proc/meminfo": lowWithSwap, "proc/2/status": "RssAnon: 900000 kB", "proc/2/cgroup": inService, "proc/self/cgroup": inService,
		}},
		{name: "a request covers the use", changes: files{"proc/4/oom_score_adj": "600", "proc/5/oom_score_adj": "600"}, want: till},
		{name: "only small containers", changes: files{leakDir + "/memory.stat": "anon 30000000", "proc/6/status": ""}},
		{name: "a needed pod that is merely the largest", spared: []string{"12-34"}, want: till},
		{name: "a needed pod that is clearly the leak", spared: []string{"12-34"}, changes: files{leakDir + "/memory.stat": "anon 900000000"}, want: leak},
		{name: "a large needed pod beside a leak", spared: []string{"12-34"}, want: till, changes: files{
			leakDir + "/memory.stat": "anon 900000000", "proc/6/status": "RssAnon: 300000 kB",
		}},
		{name: "only needed pods", spared: []string{"12-34", "06"}, want: leak},
		{name: "atoll's own container", changes: files{"proc/self/cgroup": "0::" + leakV2}, want: till},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := starvingMachine(row.v1)
			maps.Copy(f, row.changes)
			var killed []int
			g := oom.Guard{Root: f.write(t), Report: func(oom.Kill) {}, Signal: func(pid int) error {
				killed = append(killed, pid)
				return nil
			}}
			g.Spared = func(uid string) bool { return slices.Contains(row.spared, uid) }
			g.Check()
			if !slices.Equal(killed, row.want) {
				t.Errorf("killed %v, want %v", killed, row.want)
			}
		})
	}
}

func TestGuardReportsEachKillOnce(t *testing.T) {
	for _, v1 := range []bool{false, true} {
		var got []oom.Kill
		g := oom.Guard{
			Root: starvingMachine(v1).write(t), Signal: func(int) error { return nil },
			Report: func(k oom.Kill) { got = append(got, k) },
		}
		g.Check()
		g.Check()
		want := []oom.Kill{{PodUID: "12-34", ContainerID: "abc", UsedBytes: 600 << 20, ByKernel: !v1}}
		limit, _ := os.ReadFile(filepath.Join(g.Root, leakDir, "memory.max"))
		if !slices.Equal(got, want) || (string(limit) == "0") == v1 {
			t.Errorf("cgroup v1 %t: reported %+v, memory.max %q", v1, got, limit)
		}
	}
}

func TestGuardReportsNoFailedKill(t *testing.T) {
	g := oom.Guard{
		Root: starvingMachine(true).write(t), Signal: func(int) error { return os.ErrPermission },
		Report: func(k oom.Kill) { t.Errorf("reported %+v", k) }, Log: slog.New(slog.DiscardHandler),
	}
	g.Check()
}

func TestGuardKeepsItsServiceOutOfSwap(t *testing.T) {
	for _, row := range []struct{ name, cgroup, swapTotal, limit, want string }{
		{"a service", "/system.slice/atoll.service", "1000", "max\n", "0"},
		{"no swap", "/system.slice/atoll.service", "0", "max\n", "max\n"},
		{"the owner's limit", "/system.slice/atoll.service", "1000", "4096\n", "4096\n"},
		{"a login session", "/user.slice/session-1.scope", "1000", "max\n", "max\n"},
	} {
		limitFile := "sys/fs/cgroup" + row.cgroup + "/memory.swap.max"
		g := oom.Guard{Root: files{
			"proc/meminfo":     "MemAvailable: 900000 kB\nSwapTotal: " + row.swapTotal + " kB\n",
			"proc/self/cgroup": "0::" + row.cgroup + "\n",
			limitFile:          row.limit,
		}.write(t)}
		g.Check()
		got, err := os.ReadFile(filepath.Join(g.Root, limitFile))
		if err != nil || string(got) != row.want {
			t.Errorf("%s: memory.swap.max is %q, want %q: %v", row.name, got, row.want, err)
		}
	}
}

func TestGuardThrottlesPodsOnlyWhileItChooses(t *testing.T) {
	const pods = "sys/fs/cgroup/kubepods.slice/"
	f := starvingMachine(false)
	f[pods+"memory.current"], f[pods+"memory.high"] = "734003200\n", "max\n"
	g := oom.Guard{Root: f.write(t), Signal: func(int) error { return nil }, Report: func(oom.Kill) {}}
	limit := func() string {
		text, _ := os.ReadFile(filepath.Join(g.Root, pods, "memory.high"))
		return string(text)
	}
	var during string
	g.Spared = func(string) bool {
		during = limit()
		return false
	}
	g.Check()
	if during != "734003200" || limit() != "max" {
		t.Errorf("memory.high was %q during the scan, and is %q after it", during, limit())
	}

	g.Root = files{pods + "memory.high": "734003200\n"}.write(t)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	g.Run(ended)
	if limit() != "max" {
		t.Errorf("a new guard has left the limit %q of a crashed one", limit())
	}
}
