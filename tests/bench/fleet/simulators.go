package main

import (
	"context"
	"fmt"
	"os"
	"time"
)

// sitesPerSimulator keeps a process below 20,000 open files, which is the hard limit in some sandboxes.
const sitesPerSimulator = 15_000

// simulators hold the sites between them.
type simulators []*simulator

// simulatorOf names the simulator that holds a site. The names of its sites begin with its own.
func simulatorOf(site int) string {
	if site < sitesPerSimulator {
		return "sim"
	}
	return fmt.Sprint("sim", 1+site/sitesPerSimulator)
}

func siteName(site int) string {
	return fmt.Sprintf("%s-%05d", simulatorOf(site), site%sitesPerSimulator)
}

func startSimulators(cfg settings, kubeconfig string) (all simulators, err error) {
	if cfg.sites > sitesPerSimulator {
		// The default range has 28,000 ports. The setting belongs to the benchmark's own network namespace.
		if err := os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("9000 65535"), 0); err != nil {
			return nil, fmt.Errorf("widen the range of local ports: %w", err)
		}
	}
	for first := 0; first < cfg.sites; first += sitesPerSimulator {
		share := cfg
		share.sites = min(sitesPerSimulator, cfg.sites-first)
		share.startPerSecond = max(1, cfg.startPerSecond*share.sites/cfg.sites)
		s, err := startSimulator(share, simulatorOf(first), kubeconfig)
		if err != nil {
			all.stop()
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

func (all simulators) cpuSeconds() (sum float64) {
	for _, s := range all {
		sum += s.cpuSeconds()
	}
	return sum
}

func (all simulators) collect(ctx context.Context) error {
	for _, s := range all {
		if err := s.collect(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (all simulators) signal(sig os.Signal) error {
	for _, s := range all {
		if err := s.cmd.Process.Signal(sig); err != nil {
			return err
		}
	}
	return nil
}

func (all simulators) stop() {
	for _, s := range all {
		s.stop()
	}
}

// await returns the time of the slowest simulator, so "99 %" holds for each of them.
func (all simulators) await(ctx context.Context, began time.Time, event, release string) (latest float64, err error) {
	for _, s := range all {
		seconds, err := s.await(ctx, began, event, release)
		if err != nil {
			return 0, err
		}
		latest = max(latest, seconds)
	}
	return latest, nil
}
