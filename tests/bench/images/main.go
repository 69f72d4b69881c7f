// Command images measures how images reach a three-node site through the hub, beside plain containerd pulls from a
// registry, and writes the table into docs/project/benchmarks-images.md. scripts/bench-images runs it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

type options struct {
	atoll, baseline, registry, pairs, parts, doc string
	sizeMB, sites, fleetMB, dataMB               int
}

// bench holds the images and the results of one run.
type bench struct {
	options
	out, work string
	series    []series
	cuts      [2]*image // for the uplink cut and the power cut
	results   results
}

func main() {
	var o options
	flag.StringVar(&o.atoll, "atoll", "bin/atoll", "the atoll to measure")
	flag.StringVar(&o.baseline, "baseline", "", "an older atoll, whose server the part speed measures too")
	flag.StringVar(&o.registry, "registry", "docker-registry", "the registry for plain pulls")
	flag.StringVar(&o.pairs, "pairs", "", "directory with real version pairs, NAME.old.tar and NAME.new.tar")
	flag.StringVar(&o.parts, "parts", "atoll,plain,fleet,speed,data", "what to measure; empty to print the last figures")
	flag.StringVar(&o.doc, "doc", "", "the page that the table is written into")
	flag.IntVar(&o.sizeMB, "size", 500, "of the large image, in MB")
	flag.IntVar(&o.sites, "sites", 1000, "simulated sites")
	flag.IntVar(&o.fleetMB, "fleet-size", 4, "of the larger image that simulated sites stage, in MB; the smaller has a quarter")
	flag.IntVar(&o.dataMB, "data-size", 2000, "of the larger packed directory, in MB; the smaller has a tenth")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	root, err := lab.Repository()
	if err != nil {
		return err
	}
	b := &bench{options: o, out: filepath.Join(root, "out")}
	parts := map[string]func(context.Context) error{
		"atoll": b.measureAtoll, "plain": b.measurePlain, "fleet": b.measureFleet, "speed": b.measureSpeed, "data": b.measureData,
	}
	chosen := strings.FieldsFunc(o.parts, func(r rune) bool { return r == ',' })
	if o.sizeMB < 1 || o.sites < 1 || o.fleetMB < 1 || slices.ContainsFunc(chosen, func(p string) bool { return parts[p] == nil }) {
		return errors.New("sizes and -sites must be 1 or more, and -parts a list of atoll, plain, fleet, speed and data")
	}
	if o.dataMB < 100 {
		return errors.New("-data-size must be 100 or more")
	}
	if b.work, err = os.MkdirTemp("", "bench-images"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.work)) }()
	if slices.Contains(chosen, "atoll") || slices.Contains(chosen, "plain") {
		if _, err := images.Build(ctx, root, filepath.Join(b.out, "images")); err != nil {
			return err
		}
		if err := b.buildImages(); err != nil {
			return fmt.Errorf("build the images: %w", err)
		}
	}
	saved := func(part string) string {
		return filepath.Join(b.out, "bench", fmt.Sprintf("images-%dMB-%s.json", o.sizeMB, part))
	}
	for _, part := range chosen { // a failed part leaves its cells empty, and the others are still worth having
		b.results = results{}
		if failed := parts[part](ctx); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", part, failed))
		}
		now := gauge.Now()
		b.results.Conditions = map[string]string{
			part: fmt.Sprintf("Measured on %s: %s, %s, load %s.",
				checkout.Name(now.Commit), time.Now().Format(time.DateOnly), gauge.Machine(), now),
		}
		err = errors.Join(err, gauge.Save(saved(part), b.results))
	}
	for part := range parts {
		err = errors.Join(err, gauge.Load(saved(part), &b.results))
	}
	table := b.results.String()
	fmt.Print(table)
	if err != nil || o.doc == "" {
		return err
	}
	return gauge.ReplaceTable(o.doc, "<!-- scripts/bench-images writes from here -->", "<!-- to here -->", table)
}

// inLab runs measure in a lab of its own, with all nodes off.
func (b *bench) inLab(ctx context.Context, name string, o lab.Options, measure func(*lab.Lab) error) (err error) {
	o.Dir, o.ID, o.Binary, o.Command = filepath.Join(b.out, "bench", "images-lab-"+name), lab.AnyID, b.atoll, filepath.Join(b.out, "bin", "lab")
	o.Bound, o.RestartAfter = true, time.Second
	l, err := lab.Create(ctx, o)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, l.CopyLogs(filepath.Join(b.out, "lab-logs", "bench-images-"+name)), l.Down(context.WithoutCancel(ctx)))
	}()
	return measure(l)
}

// await polls until try succeeds.
func await(ctx context.Context, what string, every time.Duration, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if !retry.Sleep(ctx, every) {
			return fmt.Errorf("wait for %s: %w", what, err)
		}
	}
}

func step(format string, args ...any) {
	fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
