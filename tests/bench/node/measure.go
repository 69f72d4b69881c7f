package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

// commandPath is where the lab's own program is built.
func commandPath(root string) string { return filepath.Join(root, "out", "bin", "lab") }

// begin makes a lab of one node with an empty disk of its own, not yet started. The caller calls Down.
func begin(ctx context.Context, root string, s subject) (*lab.Lab, *lab.Node, error) {
	l, err := lab.Create(ctx, lab.Options{
		Dir: filepath.Join(root, "out", "bench", "lab"), ID: lab.AnyID, Binary: s.binary, Command: commandPath(root), DiskMB: 4096, Images: []string{}, Bound: true,
	})
	if err != nil {
		return nil, nil, err
	}
	n := l.Site(1).Node(1)
	if err := n.PowerOn(ctx); err != nil {
		return nil, nil, errors.Join(err, l.Down(ctx))
	}
	if err := gauge.CopyPrograms(n, s.programs); err != nil {
		return nil, nil, errors.Join(err, l.Down(ctx))
	}
	// The writeback of the copied programs must not count as the node's writes.
	_, err = n.Exec(ctx, "sync")
	if err != nil {
		return nil, nil, errors.Join(err, l.Down(ctx))
	}
	return l, n, nil
}

// measureStart starts one node, waits for Ready and for a pod, and starts it again.
func measureStart(ctx context.Context, root string, s subject) (one start, err error) {
	l, n, err := begin(ctx, root, s)
	if err != nil {
		return one, err
	}
	defer func() { err = errors.Join(err, l.Down(ctx)) }()
	if err := gauge.AwaitQuiet(ctx); err != nil {
		return one, err
	}
	began := time.Now()
	if err := n.Start(ctx); err != nil {
		return one, err
	}
	running := make(chan time.Time, 1)
	failed := make(chan error, 1)
	go func() {
		at, err := firstPod(ctx, l.Site(1))
		running <- at
		failed <- err
	}()
	if err := n.WaitReady(ctx); err != nil {
		return one, err
	}
	one.Ready = time.Since(began)
	one.Pod = (<-running).Sub(began)
	if err := <-failed; err != nil {
		return one, err
	}
	if err := n.Stop(ctx); err != nil {
		return one, fmt.Errorf("stop: %w", err)
	}
	began = time.Now()
	if err := n.Start(ctx); err != nil {
		return one, err
	}
	if err := n.WaitReady(ctx); err != nil {
		return one, err
	}
	one.Restart = time.Since(began)
	return one, nil
}

// measureIdle starts one node and reads memory after a while, then CPU and disk over a while.
func measureIdle(ctx context.Context, root string, s subject, settle, idle time.Duration) (one rest, err error) {
	l, n, err := begin(ctx, root, s)
	if err != nil {
		return one, err
	}
	defer func() { err = errors.Join(err, l.Down(ctx)) }()
	if err := n.Start(ctx); err != nil {
		return one, err
	}
	if err := n.WaitReady(ctx); err != nil {
		return one, err
	}
	if s.features {
		if err := useFeatures(ctx, n); err != nil {
			return one, err
		}
	}
	time.Sleep(settle)
	one.Settled, one.Observed = settle, idle
	pids, err := gauge.Parts(n, s.programs != "")
	if err != nil {
		return one, err
	}
	one.Processes = len(pids)
	for _, pid := range pids {
		pss, anon, err := gauge.Memory(pid)
		if err != nil {
			return one, err
		}
		one.PSS, one.Anon = one.PSS+pss, one.Anon+anon
	}
	loop, err := gauge.Device(n)
	if err != nil {
		return one, err
	}
	cpu0, disk0, t0 := gauge.CPU(pids), gauge.DiskOf(loop), time.Now()
	if one.Peak, err = peakMemory(pids, idle); err != nil {
		return one, err
	}
	cpu1, disk1, took := gauge.CPU(pids), gauge.DiskOf(loop), time.Since(t0)
	one.CPU = 100 * (cpu1 - cpu0) / took.Seconds()
	one.Written = float64(disk1.Sectors-disk0.Sectors) / 2048 / took.Minutes()
	one.Flushes = float64(disk1.Flushes-disk0.Flushes) / took.Seconds()
	return one, nil
}

// peakMemory returns the highest Pss of the processes over a period. A single reading could fall just after the node
// has given memory back.
func peakMemory(pids []int, period time.Duration) (peak float64, err error) {
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(2 * time.Second) {
		sum := 0.0
		for _, pid := range pids {
			pss, _, err := gauge.Memory(pid)
			if err != nil {
				return 0, err
			}
			sum += pss
		}
		peak = max(peak, sum)
	}
	return peak, nil
}
