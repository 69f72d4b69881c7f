// Command ingress measures atoll's ingress proxy beside Traefik and nginx on one lab node, and writes the table into
// docs/project/benchmarks-ingress.md, which describes the method. scripts/bench-ingress runs it.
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
	atoll, traefik, nginx, doc  string
	rounds, connections, routes int
	duration                    time.Duration
	busy                        bool
}

func main() {
	var o options
	flag.StringVar(&o.atoll, "atoll", "bin/atoll", "the atoll binary to measure")
	flag.StringVar(&o.traefik, "traefik", "traefik", "the Traefik binary")
	flag.StringVar(&o.nginx, "nginx", "nginx", "the nginx binary")
	flag.StringVar(&o.doc, "doc", "docs/project/benchmarks-ingress.md", "the page that the table is written into; empty for none")
	flag.IntVar(&o.rounds, "rounds", 3, "runs of wrk for each proxy and protocol, alternating")
	flag.IntVar(&o.connections, "connections", 32, "connections of wrk")
	flag.IntVar(&o.routes, "routes", 5, "new routes to time for each proxy")
	flag.DurationVar(&o.duration, "duration", 4*time.Second, "length of a run, in whole seconds")
	flag.BoolVar(&o.busy, "busy", false, "do not wait for a quiet machine")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	if o.rounds < 1 || o.routes < 1 || o.connections < 1 || o.duration < time.Second {
		return errors.New("-rounds, -routes and -connections must be at least 1, and -duration at least 1s")
	}
	if !o.busy {
		if err := gauge.AwaitQuiet(ctx); err != nil {
			return err
		}
	}
	b, err := newBench(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close(context.WithoutCancel(ctx))) }()
	subjects, err := b.start(ctx)
	if err != nil {
		return err
	}
	if err := b.measure(ctx, subjects); err != nil {
		return err
	}
	text := table(subjects, o)
	fmt.Println(text)
	if o.doc == "" {
		return nil
	}
	return gauge.ReplaceTable(o.doc, tableBegins, tableEnds, text)
}
