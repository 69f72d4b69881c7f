package fleet_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A parent holds 100,000 sites. The test prints what each step costs in time and memory.
func TestParentOfManySites(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	const regions, sitesEach, all = 10, 10_000, 100_000
	parent := newHub(t, porttest.Reserve(t).String())
	parent.start()
	w := newWorktree(parent, "ann")
	measure := func(what string, do func()) {
		t.Helper()
		began, cpu := time.Now(), parent.cpuSeconds()
		do()
		now, peak := parent.memory()
		t.Logf("%s: %.1f s, %.1f CPU s of the parent, %d MiB, peak %d MiB", what, time.Since(began).Seconds(), parent.cpuSeconds()-cpu, now, peak)
	}
	await := func(want string, args ...string) {
		t.Helper()
		eventually(t, 10*time.Minute, want, func() error {
			out, err := parent.ask(args...)
			if err != nil || strings.Count(out, want) != regions {
				time.Sleep(2 * time.Second)
				return fmt.Errorf("%s, %w", out, err)
			}
			return nil
		})
	}
	listed := func(args ...string) func() {
		return func() {
			cmd := exec.CommandContext(t.Context(), binary(t), append([]string{"kubectl", "--kubeconfig", parent.kubeconfig()}, args...)...)
			out, err := cmd.Output()
			noError(t, err)
			t.Logf("kubectl itself: %.1f CPU s", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
			if n := bytes.Count(out, []byte(" Connected ")); n != all {
				t.Errorf("%d sites are listed as connected", n)
			}
		}
	}

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	measure("the regions join", func() {
		for i := range regions {
			cfg := sim.RegionConfig{Parent: parent.url(), Sites: sitesEach, PerSync: 500, Log: slog.New(slog.DiscardHandler)}
			cfg.Token = parent.atoll("fleet", "hub", "add", "--order", fmt.Sprint(1+min(i, 1)), fmt.Sprint("region-", i))
			running.Go(func() {
				if err := sim.RunRegion(t.Context(), cfg); err != nil && t.Context().Err() == nil {
					t.Error(err)
				}
			})
		}
		await(fmt.Sprint(" ", sitesEach, " "), "fleet", "hub", "list")
	})
	measure("at rest", func() { time.Sleep(20 * time.Second) })
	measure("kubectl get sites", listed("get", "sites"))
	measure("kubectl get sites of one district", func() { parent.kubectl("get", "sites", "-l", "district=7,fleet.atoll.dev/region=region-3") })
	measure("atoll fleet status", func() { parent.expectOutput(false, fmt.Sprint(all, " connected"), "fleet", "status") })
	measure("a release to all sites", func() {
		w.commit("first", first())
		release := w.push()
		await(release, "fleet", "hub", "list")
		eventually(t, 10*time.Minute, "all sites on "+release, func() error {
			out, err := parent.ask("fleet", "status")
			if !strings.Contains(out, fmt.Sprintf("%d of %[1]d sites active", all)) {
				time.Sleep(5 * time.Second)
				return fmt.Errorf("%s, %w", out, err)
			}
			return nil
		})
	})
	parent.stop(syscall.SIGTERM)
	began := time.Now()
	parent.start()
	t.Logf("a restart: %.1f s, %.1f CPU s; data directory: %d MiB", time.Since(began).Seconds(), parent.cpuSeconds(), folderBytes(t, parent.dir)>>20)
	measure("the regions connect again", func() { await(" Connected ", "fleet", "hub", "list") })
}
