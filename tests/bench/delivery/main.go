// Command delivery measures the way from git push to one real site, by atoll and by Flux, in the same lab, and writes the table into
// docs/project/benchmarks-fleet.md. scripts/bench-delivery runs it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

// options are what the caller chose.
type options struct {
	atoll, flux, doc       string
	baseline, server, only string
	bumps, polls, rounds   int
	busy                   bool
}

func main() {
	var o options
	flag.StringVar(&o.atoll, "atoll", "bin/atoll", "the atoll to measure")
	flag.StringVar(&o.flux, "flux", "out/bench/flux", "the folder of Flux's controllers and definitions")
	flag.StringVar(&o.doc, "doc", "docs/project/benchmarks-fleet.md", "the page that the table is written into; empty for none")
	flag.IntVar(&o.bumps, "bumps", 5, "pushes that change one image")
	flag.IntVar(&o.polls, "polls", 2, "idle bytes are counted for as long as Flux takes to ask so often")
	flag.IntVar(&o.rounds, "rounds", 5, "first deliveries with pods")
	flag.StringVar(&o.only, "only", "", "measure one table: objects or pods")
	flag.StringVar(&o.baseline, "baseline", "", "another atoll binary to deliver pods with")
	flag.StringVar(&o.server, "server", "out/bench/hello", "the binary that the pods run")
	flag.BoolVar(&o.busy, "busy", false, "measure although the machine does other work")
	flag.Parse()
	if err := run(context.Background(), o); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	if o.bumps < 1 || o.polls < 1 || o.rounds < 1 {
		return errors.New("-bumps, -polls and -rounds must be 1 or more")
	}
	if o.only != "" && o.only != "objects" && o.only != "pods" {
		return errors.New("-only must be objects or pods")
	}
	if !o.busy {
		if err := gauge.AwaitQuiet(ctx); err != nil {
			return err
		}
	}
	for _, part := range []struct {
		name, begins, ends string
		measure            func(context.Context, options) (string, error)
	}{{"objects", tableBegins, tableEnds, measureObjects}, {"pods", podsBegins, podsEnds, measurePods}} {
		if o.only != "" && o.only != part.name {
			continue
		}
		table, err := part.measure(ctx, o)
		fmt.Print(table)
		if err == nil && o.doc != "" {
			err = gauge.ReplaceTable(o.doc, part.begins, part.ends, table)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inLab calls use with a new lab and a temporary directory, and keeps only the lab's logs.
func inLab(ctx context.Context, name, binary string, sites int, use func(l *lab.Lab, work string) error) (err error) {
	root, err := lab.Repository()
	if err != nil {
		return err
	}
	out := filepath.Join(root, "out")
	l, err := lab.Create(ctx, lab.Options{
		Dir: filepath.Join(out, "bench", "delivery-lab"), ID: lab.AnyID, Binary: binary, Command: filepath.Join(out, "bin", "lab"),
		Sites: sites, DiskMB: 2048, Bound: true, Log: os.Stderr,
	})
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, l.CopyLogs(filepath.Join(out, "lab-logs", "bench-"+name)), l.Down(ctx))
	}()
	work, err := os.MkdirTemp("", "bench-delivery")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	return use(l, work)
}

// measureObjects delivers apps without replicas.
func measureObjects(ctx context.Context, o options) (table string, err error) {
	var b *bench
	err = inLab(ctx, "delivery", o.atoll, 3, func(l *lab.Lab, work string) (err error) {
		b, err = prepare(ctx, l, work, o)
		if err != nil {
			return err
		}
		return withFlux(ctx, b.flux.site.node, b.measure)
	})
	if err != nil {
		return "", err
	}
	return b.table(), nil
}

// prepare starts the hub and three sites, of which only atoll's knows of the hub. The working copies go to the folder work.
func prepare(ctx context.Context, l *lab.Lab, work string, o options) (*bench, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	h, err := startHub(ctx, l, o.atoll)
	if err != nil {
		return nil, err
	}
	if err := h.enrol(ctx, l.Site(1).Node(1)); err != nil {
		return nil, err
	}
	if err := l.Up(ctx); err != nil {
		return nil, err
	}
	var sites []*site
	for _, s := range l.Sites() {
		opened, err := openSite(ctx, s)
		if err != nil {
			return nil, err
		}
		sites = append(sites, opened)
	}
	b := &bench{
		options: o,
		atoll:   &subject{name: "atoll", site: sites[0], repo: repo{h, filepath.Join(work, "atoll"), fleetBranch}},
		flux:    &subject{name: "Flux", site: sites[1], repo: repo{h, filepath.Join(work, "flux"), fluxBranch}, pushed: requestReconcile},
		plain:   sites[2],
	}
	return b, installFlux(ctx, b.flux.site, h, o.flux)
}

// withFlux runs Flux's controllers for as long as the measurement takes. One that ends sooner fails it.
func withFlux(ctx context.Context, n *lab.Node, measure func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	for _, argv := range controllers() {
		g.Go(func() error { return runController(ctx, n, argv) })
	}
	g.Go(func() error {
		defer stop()
		return measure(ctx)
	})
	return g.Wait()
}
