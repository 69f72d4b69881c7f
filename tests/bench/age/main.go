// Command age compares a hub that holds years of releases and tags with a new one: the CPU time of a push and of a
// restart, and memory. Both hubs run at the same time and get the same pushes in turn. scripts/bench-age runs it.
// With -teams it compares a hub with teams and one without in the same way; scripts/bench-teams runs that.
// With -rollouts it compares a hub with rollouts in flight and one at rest; scripts/bench-rollouts runs that.
// -variables compares sites with variables and identical ones, and -consecutive a late real push and an early one.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

type settings struct {
	atoll, keep, profiles  string
	releases, apps, pushes int
	teams, sites, rollouts int
	consecutive            int
	variables              bool
}

// figures are what one hub has cost.
type figures struct {
	firstStart, restart, push, fetch float64 // CPU seconds
	anonymousMiB, peakMiB            float64
}

func main() {
	var s settings
	flag.StringVar(&s.atoll, "atoll", "bin/atoll", "the binary under test")
	flag.StringVar(&s.keep, "keep", "", "directory in which the prepared hubs are kept for the next run")
	flag.StringVar(&s.profiles, "profiles", "", "directory for each hub's CPU profile of the first pushes, and its heap profile")
	flag.IntVar(&s.releases, "releases", 10_000, "releases of the aged hub, each with an annotated tag")
	flag.IntVar(&s.apps, "apps", 30, "apps of the fleet")
	flag.IntVar(&s.pushes, "pushes", 40, "pushes that are measured; within 40, each hub joins its packs once")
	flag.IntVar(&s.teams, "teams", 0, "compare a hub with so many teams, instead of an aged one; each has one of the apps")
	flag.IntVar(&s.rollouts, "rollouts", 0, "compare a hub with so many rollouts in flight, instead of an aged one")
	flag.IntVar(&s.consecutive, "consecutive", 0, "compare a hub that has had so many real pushes, instead of an aged one")
	flag.BoolVar(&s.variables, "variables", false, "compare a hub whose sites have variables and secrets, instead of an aged one")
	flag.IntVar(&s.sites, "sites", 2000, "with -teams, -rollouts or -variables: simulated sites of each hub")
	flag.Parse()
	if err := run(s); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(s settings) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if s.releases < 2 || s.apps < 1 || s.pushes < 1 {
		return errors.New("-releases must be at least 2, and -apps and -pushes at least 1")
	}
	dir, err := os.MkdirTemp("", "atoll-bench-age-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if max(s.teams, s.rollouts) >= s.apps {
		return errors.New("-apps must be more than -teams and -rollouts")
	}
	if s.consecutive > 0 {
		return compareConsecutive(ctx, s, dir)
	}
	if s.variables {
		return compareVariables(ctx, s, dir)
	}
	if s.rollouts > 0 {
		return compareRollouts(ctx, s, dir)
	}
	if s.teams > 0 {
		return compareTeams(ctx, s, dir)
	}
	if s.keep == "" {
		s.keep = filepath.Join(dir, "prepared")
	}
	prepared := filepath.Join(s.keep, fmt.Sprintf("%d-releases-%d-apps", s.releases, s.apps))
	if _, err := os.Stat(prepared); err != nil {
		if err := prepare(ctx, s, prepared); err != nil {
			return fmt.Errorf("prepare the hubs: %w", err)
		}
	}
	var hubs []*hub
	for _, name := range []string{"new", "aged"} {
		h := &hub{binary: s.atoll, dir: filepath.Join(dir, name)}
		if err := copyDir(ctx, filepath.Join(prepared, name), h.dir); err != nil {
			return err
		}
		defer h.stop()
		hubs = append(hubs, h)
	}
	if err := measure(ctx, s, hubs); err != nil {
		return err
	}
	printTable(s, hubs[0].cost, hubs[1].cost)
	return nil
}

func copyDir(ctx context.Context, from, to string) error {
	if out, err := exec.CommandContext(ctx, "cp", "-a", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", from, err, out)
	}
	return nil
}

func measure(ctx context.Context, s settings, hubs []*hub) error {
	// each runs a step on both hubs, and stores the CPU time that each hub has used until both are quiet again.
	each := func(figure func(*figures) *float64, times int, step func(h *hub, i int) error) error {
		for _, h := range hubs {
			*figure(&h.cost) = -h.cpuSeconds()
		}
		for i := range times {
			for _, h := range hubs {
				if err := step(h, i); err != nil {
					return err
				}
			}
		}
		for _, h := range hubs {
			if err := h.awaitQuiet(ctx); err != nil {
				return err
			}
			*figure(&h.cost) = (*figure(&h.cost) + h.cpuSeconds()) / float64(times)
		}
		return nil
	}
	start := func(h *hub, _ int) error { return h.start(ctx) }
	if err := each(func(f *figures) *float64 { return &f.firstStart }, 1, start); err != nil {
		return err
	}
	for _, h := range hubs {
		// The first push after the preparation stores the bundles that the made-up releases only name.
		if err := errors.Join(h.push(ctx, 0, "warm-up"), h.git(ctx, "fetch", "-q", h.remote())); err != nil {
			return err
		}
		h.stop()
	}
	if err := each(func(f *figures) *float64 { return &f.restart }, 1, start); err != nil {
		return err
	}
	saved := saveProfiles(ctx, s.profiles, hubs)
	push := func(h *hub, i int) error { return h.push(ctx, i%s.apps, fmt.Sprint("pushed-", i)) }
	if err := errors.Join(each(func(f *figures) *float64 { return &f.push }, s.pushes, push), saved()); err != nil {
		return err
	}
	for _, h := range hubs {
		h.cost.anonymousMiB, h.cost.peakMiB = h.anonymousMiB(), h.peakMiB()
	}
	fetch := func(h *hub, _ int) error { return h.git(ctx, "fetch", "-q", h.remote()) }
	return each(func(f *figures) *float64 { return &f.fetch }, 10, fetch)
}

func printTable(s settings, young, aged figures) {
	fmt.Printf("Measured on %s: %s.\n\n", checkout.Name(checkout.Commit()), gauge.Machine())
	fmt.Printf("| | new | %d releases and tags | ratio |\n|---|---|---|---|\n", s.releases)
	row := func(name string, digits int, a, b float64) {
		fmt.Printf("| %s | %.*f | %.*f | %.2f |\n", name, digits, a, digits, b, b/a)
	}
	row(fmt.Sprintf("a push with a tag, mean of %d, CPU s", s.pushes), 2, young.push, aged.push)
	row("a restart, CPU s", 1, young.restart, aged.restart)
	row("anonymous memory after the pushes, MiB", 0, young.anonymousMiB, aged.anonymousMiB)
	row("peak resident memory, MiB", 0, young.peakMiB, aged.peakMiB)
	row("the first start, which indexes the releases, CPU s", 1, young.firstStart, aged.firstStart)
	row("a fetch that finds nothing new, mean of 10, CPU s", 3, young.fetch, aged.fetch)
}
