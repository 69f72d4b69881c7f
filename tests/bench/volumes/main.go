// Command volumes measures the StorageClass replicated beside local-path on three lab nodes, and writes the tables into
// docs/project/benchmarks-volumes.md, which describes the method. scripts/bench-volumes runs it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

type options struct {
	atoll, doc        string
	rounds, failovers int
	duration, flush   time.Duration
	busy, encryption  bool
}

func main() {
	if len(os.Args) == 4 && os.Args[1] == serveDiskCommand {
		exit(serveDisk(os.Args[2], os.Args[3]))
	}
	var o options
	flag.StringVar(&o.atoll, "atoll", "bin/atoll", "the atoll binary to measure")
	flag.StringVar(&o.doc, "doc", "docs/project/benchmarks-volumes.md", "the page that the tables are written into; empty for none")
	flag.IntVar(&o.rounds, "rounds", 5, "runs of each workload on each class, alternating")
	flag.IntVar(&o.failovers, "failovers", 3, "power cuts of the writer to time")
	flag.DurationVar(&o.duration, "duration", 4*time.Second, "length of a run of pgbench, in whole seconds")
	flag.DurationVar(&o.flush, "flush", time.Millisecond, "flush time of the simulated disks; 0 leaves them out")
	flag.BoolVar(&o.busy, "busy", false, "do not wait for a quiet machine")
	flag.BoolVar(&o.encryption, "encryption", false, "instead, compare an encrypted site with an unencrypted one; needs swtpm")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, o)
	stop()
	exit(err)
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func run(ctx context.Context, o options) error {
	if o.rounds < 1 || o.failovers < 0 || o.flush < 0 || o.duration < time.Second {
		return errors.New("-rounds must be at least 1, -failovers and -flush at least 0, and -duration at least 1s")
	}
	if !o.busy {
		if err := gauge.AwaitQuiet(ctx); err != nil {
			return err
		}
	}
	if o.encryption {
		return compareEncryption(ctx, o)
	}
	var r results
	err := withSite(ctx, o.atoll, 0, func(s *site) error { return r.measureOnHostDisk(ctx, s, o) })
	if err == nil && o.flush > 0 {
		err = withSite(ctx, o.atoll, o.flush, func(s *site) error { return r.measureOnSimulatedDisks(ctx, s, o) })
	}
	if err != nil {
		return err
	}
	text := r.tables(o)
	fmt.Println(text)
	if o.doc == "" {
		return nil
	}
	return gauge.ReplaceTable(o.doc, tablesBegin, tablesEnd, text)
}

// results are the figures of a run.
type results struct {
	host, simulated speeds
	memory          []memory
	failovers       []float64 // seconds
}

func (r *results) measureOnHostDisk(ctx context.Context, s *site, o options) error {
	workloads := append(commitWorkloads(o.duration), sequentialWorkloads()...)
	noteMemory := func(when string, volumes int) func() error {
		return func() error {
			m, err := s.measureMemory(ctx, when, volumes)
			r.memory = append(r.memory, m)
			return err
		}
	}
	return inOrder(
		func() error { return s.deploy(ctx, s.local) },
		noteMemory("No replicated volume", 0),
		func() error { return s.deploy(ctx, s.replicated) },
		noteMemory("2 volumes, after initdb", 2),
		func() (err error) { r.host, err = s.measureSpeeds(ctx, o.rounds, workloads); return err },
		noteMemory("2 volumes, after the workloads", 2),
		func() error { return s.addVolumes(ctx, 8) },
		noteMemory("10 volumes, all written to", 10),
		func() error { return s.removeVolumes(ctx) },
		func() (err error) { r.failovers, err = s.measureFailovers(ctx, o.failovers); return err },
	)
}

// measureOnSimulatedDisks leaves out the sequential workloads, because these disks have no limit on their throughput.
func (r *results) measureOnSimulatedDisks(ctx context.Context, s *site, o options) error {
	return inOrder(
		func() error { return s.deploy(ctx, s.local) },
		func() error { return s.deploy(ctx, s.replicated) },
		func() (err error) {
			r.simulated, err = s.measureSpeeds(ctx, o.rounds, commitWorkloads(o.duration))
			return err
		},
	)
}

func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
