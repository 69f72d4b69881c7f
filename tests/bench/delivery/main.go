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
	atoll, flux, doc string
	bumps, polls     int
	busy             bool
}

func main() {
	var o options
	flag.StringVar(&o.atoll, "atoll", "bin/atoll", "the atoll to measure")
	flag.StringVar(&o.flux, "flux", "out/bench/flux", "the folder of Flux's controllers and definitions")
	flag.StringVar(&o.doc, "doc", "docs/project/benchmarks-fleet.md", "the page that the table is written into; empty for none")
	flag.IntVar(&o.bumps, "bumps", 5, "pushes that change one image")
	flag.IntVar(&o.polls, "polls", 2, "idle bytes are counted for as long as Flux takes to ask so often")
	flag.BoolVar(&o.busy, "busy", false, "measure although the machine does other work")
	flag.Parse()
	if err := run(context.Background(), o); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	if o.bumps < 1 || o.polls < 1 {
		return errors.New("-bumps and -polls must be 1 or more")
	}
	root, err := lab.Repository()
	if err != nil {
		return err
	}
	if !o.busy {
		if err := gauge.AwaitQuiet(ctx); err != nil {
			return err
		}
	}
	out := filepath.Join(root, "out")
	l, err := lab.Create(ctx, lab.Options{
		Dir: filepath.Join(out, "bench", "delivery-lab"), ID: lab.AnyID, Binary: o.atoll, Command: filepath.Join(out, "bin", "lab"),
		Sites: 3, DiskMB: 2048, Bound: true, Log: os.Stderr,
	})
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, l.CopyLogs(filepath.Join(out, "lab-logs", "bench-delivery")), l.Down(ctx))
	}()
	work, err := os.MkdirTemp("", "bench-delivery")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	b, err := prepare(ctx, l, work, o)
	if err != nil {
		return err
	}
	if err := b.measureWithFlux(ctx); err != nil {
		return err
	}
	table := b.table()
	fmt.Print(table)
	if o.doc == "" {
		return nil
	}
	return gauge.ReplaceTable(o.doc, tableBegins, tableEnds, table)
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

// measureWithFlux runs Flux's controllers for as long as the measurement takes. One that ends sooner fails it.
func (b *bench) measureWithFlux(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	for _, argv := range controllers() {
		g.Go(func() error { return runController(ctx, b.flux.site.node, argv) })
	}
	g.Go(func() error {
		defer stop()
		return b.measure(ctx)
	})
	return g.Wait()
}
