// Command node measures one server node of atoll beside the same upstream components as separate processes on etcd, in the same lab,
// and writes the table into docs/project/benchmarks.md. scripts/bench-node runs it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

// subject is one of the two things that are measured.
type subject struct {
	name     string
	binary   string
	programs string // folder to copy to /var/lib/peer; empty for none
	features bool   // with Ingress, Gateway API and site settings in use
}

// start is one start on an empty disk, and a restart after it.
type start struct {
	Ready, Pod, Restart time.Duration
	gauge.Conditions
}

// rest is a node with nothing to do.
type rest struct {
	PSS, Anon, Peak   float64 // MiB; Peak is the highest Pss while CPU and disk are observed
	CPU               float64 // percent of one core
	Written, Flushes  float64 // MiB a minute, flushes a second
	Processes         int
	Settled, Observed time.Duration
	gauge.Conditions
}

// options are what the caller chose.
type options struct {
	only         string // "starts", "idle", "pods", "table", or empty for all
	baseline     string // the binary beside which pods are measured; empty for no such measurement
	subject      string // a subject's name, or all
	runs         int
	settle, idle time.Duration
	record, doc  string
}

func main() {
	var o options
	atoll := flag.String("atoll", "bin/atoll", "the atoll to measure")
	peer := flag.String("peer", "out/bench/peer", "the program that starts the separate processes")
	programs := flag.String("programs", "out/bench/programs", "their folder")
	features := flag.Bool("features", false, "measure an idle atoll that has an Ingress, a Gateway and site settings")
	flag.StringVar(&o.only, "only", "", "measure `starts`, idle or pods alone, or write the table again; it keeps the rest of an earlier run")
	flag.StringVar(&o.subject, "subject", "", "measure `atoll` or peer alone")
	flag.StringVar(&o.baseline, "baseline", "", "another atoll `binary`, beside which 32 and 100 pods are measured")
	flag.IntVar(&o.runs, "runs", 5, "starts of each, alternating")
	flag.DurationVar(&o.settle, "settle", 5*time.Minute, "time between Ready and the reading of memory")
	flag.DurationVar(&o.idle, "idle", 2*time.Minute, "time over which CPU and disk are read after that")
	flag.StringVar(&o.record, "record", "out/bench/node.json", "where the figures are kept")
	flag.StringVar(&o.doc, "doc", "docs/project/benchmarks.md", "the page that the table is written into; empty for none")
	flag.Parse()
	if err := run(context.Background(), []subject{{"atoll", *atoll, "", *features}, {"peer", *peer, *programs, false}}, o); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, subjects []subject, o options) error {
	root, err := lab.Repository()
	if err != nil {
		return err
	}
	if err := lab.BuildCommand(ctx, root, commandPath(root)); err != nil {
		return err
	}
	if o.only == "pods" || o.only == "" && o.baseline != "" {
		err := comparePods(ctx, root, subjects[0].binary, o)
		if err != nil || o.only == "pods" {
			return err
		}
	}
	r, err := load(o.record)
	if err != nil {
		return err
	}
	if o.only == "" || o.only == "starts" {
		if err := r.starts(ctx, root, subjects, o); err != nil {
			return err
		}
	}
	if o.only == "" || o.only == "idle" {
		if err := r.idle(ctx, root, subjects, o); err != nil {
			return err
		}
	}
	if err := gauge.Save(o.record, r); err != nil {
		return err
	}
	table := r.table()
	fmt.Print(table)
	if o.doc == "" {
		return nil
	}
	return gauge.ReplaceTable(o.doc, tableBegins, tableEnds, table)
}

// starts measures starts, subject by subject in turn, so that a change of the machine's mood meets both.
func (r *results) starts(ctx context.Context, root string, subjects []subject, o options) error {
	for i := range o.runs {
		for _, s := range subjects {
			if o.subject != "" && o.subject != s.name {
				continue
			}
			if i == 0 {
				r.Starts[s.name] = nil
			}
			one, err := measureStart(ctx, root, s)
			if err != nil {
				return fmt.Errorf("%s, run %d: %w", s.name, i+1, err)
			}
			one.Conditions = gauge.Now()
			fmt.Fprintf(os.Stderr, "%-6s run %d: ready %.2f s, first pod %.2f s, restart %.2f s\n", s.name, i+1, one.Ready.Seconds(), one.Pod.Seconds(), one.Restart.Seconds())
			r.Starts[s.name] = append(r.Starts[s.name], one)
		}
	}
	return nil
}

// idle measures a node of each that has nothing to do.
func (r *results) idle(ctx context.Context, root string, subjects []subject, o options) error {
	for _, s := range subjects {
		if o.subject != "" && o.subject != s.name {
			continue
		}
		one, err := measureIdle(ctx, root, s, o.settle, o.idle)
		if err != nil {
			return fmt.Errorf("%s at idle: %w", s.name, err)
		}
		one.Conditions = gauge.Now()
		fmt.Fprintf(os.Stderr, "%-6s idle: %.0f MiB (%.0f anonymous), at most %.0f, in %d processes, %.1f %% of a core, %.2f MiB a minute, %.2f flushes a second\n",
			s.name, one.PSS, one.Anon, one.Peak, one.Processes, one.CPU, one.Written, one.Flushes)
		r.Idle[s.name] = one
	}
	return nil
}
