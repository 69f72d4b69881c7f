// Command bench measures the replicated datastore beside etcd and stock kine: the same client program, the same machine, rounds that
// alternate between the subjects, medians. scripts/bench-datastore calls it.
//
// Each member has an ext4 of its own on a loop device, whose counters say what was written and flushed. Clients are Kubernetes' own
// (go.etcd.io/etcd/client/v3/kubernetes) and are spread over all members, as each API server uses the member beside it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/atollhq/atoll/tests/datastore/cluster"
	"github.com/atollhq/atoll/tests/datastore/disk"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

// settings are what a run is made of; quick ones show whether something works, not how well.
type settings struct {
	rounds    int
	row       time.Duration // of each throughput row
	rest      time.Duration // in which is counted what reaches the disks while a cluster does nothing
	keys      int           // that lists are taken from
	manyKeys  int           // for memory, start and catch-up
	failovers int
	diskMB    int
	only      string // rows whose name has this in it
	dir       string
}

func run(ctx context.Context) error {
	began := time.Now()
	s := settings{rounds: 5, row: 4 * time.Second, rest: 5 * time.Minute, keys: 30_000, manyKeys: 100_000, failovers: 2, diskMB: 3072}
	quick := flag.Bool("quick", false, "few seconds for each row, one round, fewer keys")
	subjects := flag.String("subjects", "atoll,etcd,kine", "what to measure")
	rounds := flag.Int("rounds", 0, "instead of the usual number")
	page := flag.String("page", "", "page whose marked section gets the table")
	flag.StringVar(&s.only, "only", "", "groups of rows to measure, of load, memory, failover, wear; all without it")
	flag.StringVar(&s.dir, "dir", "", "folder for mounts and images; its disk is the one that is measured")
	flag.Parse()
	if *quick {
		s = settings{rounds: 1, row: 2 * time.Second, rest: 30 * time.Second, keys: 5_000, manyKeys: 20_000, failovers: 1, diskMB: 2048, only: s.only, dir: s.dir}
	}
	if *rounds > 0 {
		s.rounds = *rounds
	}
	if s.dir == "" {
		var err error
		if s.dir, err = os.MkdirTemp("", "bench-datastore"); err != nil {
			return err
		}
		defer os.RemoveAll(s.dir)
	}
	var found []cluster.Subject
	for _, kind := range strings.Split(*subjects, ",") {
		subject, err := cluster.Find(cluster.Kind(kind))
		if err != nil {
			return err
		}
		found = append(found, subject)
	}
	results := newResults(found)
	for round := range s.rounds {
		for _, subject := range found {
			for _, group := range groups {
				if s.wants(group.name) && (subject.Grouped() || round < group.alone) {
					results.measure(ctx, s, subject, fmt.Sprintf("round %d: %s", round+1, group.name), group.rows)
				}
			}
		}
	}
	if s.wants("wear") {
		// A cluster at rest leaves the machine to others: all subjects at once.
		var wg sync.WaitGroup
		for _, subject := range found {
			wg.Go(func() { results.measure(ctx, s, subject, "wear", (*bench).wear) })
		}
		wg.Wait()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	table := results.table(s, time.Since(began))
	fmt.Print(table)
	if *page != "" {
		if err := writeSection(*page, table); err != nil {
			return err
		}
	}
	return results.failed
}

// groups of rows that are measured in every round, each on a fresh cluster, because what one leaves behind would slow the next.
var groups = []struct {
	name  string
	alone int // in how many rounds a subject without members takes part
	rows  func(*bench, context.Context) error
}{
	{"load", math.MaxInt, (*bench).load},
	{"memory", 1, (*bench).memory}, // no mark depends on it, and to fill kine takes long
	{"failover", 0, (*bench).failover},
}

func (s settings) wants(group string) bool { return s.only == "" || strings.Contains(s.only, group) }

// bench is one subject in one round.
type bench struct {
	settings
	subject cluster.Subject
	cluster *cluster.Cluster
	disks   []*disk.Disk
	results *results
}

// measure runs one group of rows. A subject that fails leaves the others' figures whole; it is named again at the end.
func (r *results) measure(ctx context.Context, s settings, subject cluster.Subject, what string, rows func(*bench, context.Context) error) {
	if ctx.Err() != nil {
		return
	}
	began := time.Now()
	if err := onCluster(ctx, s, subject, r, rows); err != nil {
		what = fmt.Sprintf("%s of %s", what, subject.Kind)
		err = fmt.Errorf("%s: %w", what, err)
		fmt.Fprintln(os.Stderr, "Error:", err)
		r.fail(what, err)
		return
	}
	fmt.Fprintf(os.Stderr, "%s of %s took %v\n", what, subject.Kind, time.Since(began).Round(time.Second))
}

func onCluster(ctx context.Context, s settings, subject cluster.Subject, r *results, rows func(*bench, context.Context) error) (err error) {
	b := &bench{settings: s, subject: subject, results: r}
	dir, err := os.MkdirTemp(s.dir, string(subject.Kind))
	if err != nil {
		return err
	}
	defer func() {
		for _, d := range b.disks {
			err = errors.Join(err, d.Remove())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	members := 1
	if subject.Grouped() {
		members = 3
	}
	b.cluster, err = r.start(ctx, cluster.Options{
		Subject: subject, Members: members, Dir: dir,
		Mount: func(at string) (func() error, error) {
			d, err := disk.Make(filepath.Join(filepath.Dir(at), "image"), at, s.diskMB)
			if err == nil {
				b.disks = append(b.disks, d)
			}
			return func() error { return nil }, err
		},
	})
	if err != nil {
		return err
	}
	err = rows(b, ctx)
	if err != nil {
		for _, m := range b.cluster.Members {
			fmt.Fprintf(os.Stderr, "log of %s: %s\n", m.Name, m.LogTail(5))
		}
	}
	return errors.Join(err, b.cluster.Close())
}
