// Command site measures a site of three boxes, atoll's and one of the same upstream components on etcd, in the same lab, and writes the table into
// docs/project/benchmarks.md. scripts/bench-site runs it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

// subject is one of the two things that are measured.
type subject struct {
	name     string
	binary   string
	programs string // folder to copy to /var/lib/peer; empty for atoll
}

func (s subject) atoll() bool { return s.programs == "" }

// Series are the times of one row, in the order in which they were taken.
type Series struct {
	Times []time.Duration
	gauge.Conditions
}

// Idle is what one server of a site uses that has nothing to do: the mean of the three.
type Idle struct {
	PSS, CPU         float64 // MiB, percent of one core
	Written, Flushes float64 // MiB a minute, flushes a second
	gauge.Conditions
}

// options are what the caller chose.
type options struct {
	only         string
	subject      string
	kills        int
	runs         int
	settle, idle time.Duration
	record, doc  string
	patient      bool
}

func main() {
	var o options
	atoll := flag.String("atoll", "bin/atoll", "the atoll to measure")
	peer := flag.String("peer", "out/bench/peer", "the program that starts the separate processes")
	programs := flag.String("programs", "out/bench/programs", "their folder")
	flag.StringVar(&o.only, "only", "", "measure one of `forming`, idle, leader, node, power, replacement alone, or write the table again; it keeps the rest of an earlier run")
	flag.StringVar(&o.subject, "subject", "", "measure `atoll` or peer alone")
	flag.IntVar(&o.kills, "kills", 20, "leaders that lose power")
	flag.IntVar(&o.runs, "runs", 3, "of everything else")
	flag.DurationVar(&o.settle, "settle", 5*time.Minute, "time between Ready and the reading of memory")
	flag.DurationVar(&o.idle, "idle", 2*time.Minute, "time over which CPU and disk are read after that")
	flag.StringVar(&o.record, "record", "out/bench/site.json", "where the figures are kept")
	flag.StringVar(&o.doc, "doc", "docs/project/benchmarks.md", "the page that the table is written into; empty for none")
	flag.BoolVar(&o.patient, "busy", false, "measure although the machine does other work")
	flag.Parse()
	if err := run(context.Background(), []subject{{"atoll", *atoll, ""}, {"peer", *peer, *programs}}, o); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, subjects []subject, o options) error {
	root, err := lab.Repository()
	if err != nil {
		return err
	}
	if err := lab.BuildCommand(ctx, root, filepath.Join(root, "out", "bin", "lab")); err != nil {
		return err
	}
	r, err := load(o.record)
	if err != nil {
		return err
	}
	for _, s := range subjects {
		if o.only == "table" || o.subject != "" && o.subject != s.name {
			continue
		}
		m := &measurement{root: root, subject: s, options: o, results: r}
		err := m.all(ctx)
		if saveErr := gauge.Save(o.record, r); saveErr != nil {
			return saveErr
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	table := r.table()
	fmt.Print(table)
	if o.doc == "" {
		return nil
	}
	return gauge.ReplaceTable(o.doc, tableBegins, tableEnds, table)
}
