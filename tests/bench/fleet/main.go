// Command fleet measures a hub with simulated sites: how long a push takes to all of them, how they come back after the hub was killed, what an
// idle site costs. It wants a network namespace of its own, in which it counts packets; scripts/bench-fleet gives it one.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
	"github.com/atollhq/atoll/tests/lab"
)

// settings are what a run is made of.
type settings struct {
	atoll, simulator, page     string
	profiles, released         string
	sites, apps, rounds, kills int
	memoryMiB                  int64
	cut                        time.Duration
	idle, variables, pause     bool
	seed                       bool
	identities                 string // the directory in which seed has left them
	replicas, startPerSecond   int
}

// bench measures one build.
type bench struct {
	settings
	hubs     []*hub
	hub      *hub      // the first, which starts as the leader
	postgres *postgres // nil with SQLite
	sim      simulators
	repo     *repo
	releases int
	table    *table
}

func main() {
	var s settings
	flag.StringVar(&s.atoll, "atoll", "bin/atoll", "the program under test")
	flag.StringVar(&s.released, "released", "", "a release that scripts/released has built, to measure in a second column")
	flag.StringVar(&s.simulator, "sim", "out/bin/sim", "the simulator")
	flag.StringVar(&s.page, "page", "", "page whose marked section gets the table")
	flag.IntVar(&s.sites, "sites", 10_000, "simulated sites")
	flag.IntVar(&s.apps, "apps", 30, "apps of the fleet")
	flag.IntVar(&s.rounds, "rounds", 3, "how often an image is changed")
	flag.IntVar(&s.kills, "kills", 3, "how often the hub is killed")
	flag.DurationVar(&s.cut, "cut", 0, "cut all uplinks for so long, and time a release from their return")
	flag.Int64Var(&s.memoryMiB, "memory", 1024, "MiB above which the kernel kills the hub; replicas share so much for each")
	flag.BoolVar(&s.idle, "idle", true, "count the bytes of idle sites, which takes half an hour")
	flag.IntVar(&s.replicas, "replicas", 0, "hub replicas on PostgreSQL; 0 is one hub on SQLite")
	flag.BoolVar(&s.variables, "variables", false, "declare every site with variables of its own, and put a secret in every app")
	flag.BoolVar(&s.seed, "seed", false, "with -replicas: write the enrolled sites into the database, which is much faster than enrolling them")
	flag.IntVar(&s.startPerSecond, "start", 200, "sites that are started a second")
	flag.BoolVar(&s.pause, "pause", false, "wait for Enter when the sites have enrolled; only what follows needs an idle machine")
	flag.StringVar(&s.profiles, "profiles", "", "directory for the hub's CPU and heap profiles of each release")
	flag.Parse()
	if err := run(s); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(s settings) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if s.rounds < 1 || s.seed && s.replicas == 0 {
		return errors.New("-rounds must be at least 1, and -seed needs -replicas")
	}
	if _, err := os.Stat(s.releasedBinary()); s.released != "" && err != nil {
		return fmt.Errorf("%w: run scripts/released %s", err, s.released)
	}
	if err := countPackets(ctx); err != nil {
		return err
	}
	t := &table{columns: []string{"measured"}}
	err := measureFleet(ctx, s, t)
	if err == nil && s.released != "" && s.replicas == 0 {
		t.columns = append(t.columns, s.released)
		peer := s
		peer.atoll, peer.profiles = s.releasedBinary(), ""
		err = measureFleet(ctx, peer, t)
	}
	if err != nil {
		return err
	}
	return s.write(t)
}

func (s settings) releasedBinary() string {
	return filepath.Join("out/released", s.released, "src/bin/atoll")
}

// measureFleet measures new hubs and simulators, and stops them.
func measureFleet(ctx context.Context, s settings, t *table) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	dir, err := os.MkdirTemp("", "atoll-bench-fleet-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	limit, err := lab.LimitMemory(ctx, int64(max(1, s.replicas))*s.memoryMiB<<20)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, limit.Remove(context.WithoutCancel(ctx))) }()
	b := &bench{settings: s, table: t}
	for i := range max(1, s.replicas) {
		b.hubs = append(b.hubs, &hub{program: s.atoll, dir: filepath.Join(dir, fmt.Sprint("hub", i)), address: hubAddress, limit: limit, died: fail})
	}
	b.hub = b.hubs[0]
	if s.replicas > 0 {
		if b.postgres, err = startPostgres(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.postgres.stop()) }()
		if err := asReplicas(ctx, b.hubs, dir); err != nil {
			return err
		}
	}
	for _, h := range b.hubs {
		defer h.stop()
		if err := h.start(ctx); err != nil {
			return err
		}
	}
	if b.repo, err = newRepo(ctx, b.hub, filepath.Join(dir, "repo"), s.apps); err != nil {
		return err
	}
	if s.variables {
		if err := b.repo.addVariablesAndSecrets(ctx, s.apps, s.sites); err != nil {
			return err
		}
	}
	if s.seed {
		s.identities = dir
		if err := seed(ctx, b.hub, s.sites, dir); err != nil {
			return err
		}
	}
	if b.sim, err = startSimulators(s, b.hub.kubeconfig()); err != nil {
		return err
	}
	defer b.sim.stop()
	return b.measure(ctx)
}

func (b *bench) measure(ctx context.Context) error {
	steps := []func(context.Context) error{b.enrol, b.firstPush, b.bumps, b.rotateSecret, b.list, b.storms, b.cutUplinks, b.rest, b.sizes}
	if b.released != "" && b.replicas > 0 {
		steps = append(steps, b.handOver, b.bumps, b.rotateSecret, b.list)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// handOver replaces all replicas by the released binary. Enrolling a large fleet a second time, and its first push,
// would take longer than everything that is compared.
func (b *bench) handOver(ctx context.Context) error {
	b.table.columns = append(b.table.columns, b.released)
	b.atoll, b.profiles = b.releasedBinary(), ""
	// Sites that ran meanwhile would all connect to the first replica that is ready, or back off for minutes.
	if err := b.sim.signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for _, h := range b.hubs {
		if err := h.kill(); err != nil {
			return err
		}
	}
	for _, h := range b.hubs {
		h.program = b.atoll
		if err := h.start(ctx); err != nil {
			return err
		}
	}
	if err := b.sim.signal(syscall.SIGCONT); err != nil {
		return err
	}
	if _, err := b.sim.await(ctx, time.Now(), "online all", ""); err != nil {
		return err
	}
	return b.awaitQuiet(ctx)
}

// awaitQuiet keeps what the hub still has to do for arriving sites out of the next measurement.
func (b *bench) awaitQuiet(ctx context.Context) error {
	const stretch, quietShare = 2 * time.Second, 0.25
	for range 30 {
		before := b.cpuSeconds()
		if err := wait(ctx, stretch); err != nil || b.cpuSeconds()-before < quietShare*stretch.Seconds() {
			return err
		}
	}
	fmt.Fprintln(os.Stderr, "The hub is still busy a minute after all sites have connected; the next figure includes that work.")
	return nil
}

// write prints the table, and puts it into the page.
func (s settings) write(t *table) error {
	text := fmt.Sprintf("Measured on %s: %s, %s. %d sites, %d apps%s, the hub limited to %d MiB.",
		checkout.Name(checkout.Commit()),
		time.Now().UTC().Format(time.DateOnly), gauge.Machine(), s.sites, s.apps, s.scenario(), s.memoryMiB)
	if s.rounds > 1 || s.kills > 1 {
		text += fmt.Sprintf(" With a range: median (min to max) of %d releases or %d kills.", s.rounds, s.kills)
	}
	text += "\n\n" + t.String()
	fmt.Print(text)
	if s.page == "" {
		return nil
	}
	options := "" // each scenario has a section of its own
	if s.variables {
		options += " -variables"
	}
	if s.replicas > 0 {
		options += " -replicas"
	}
	return gauge.ReplaceTable(s.page, "<!-- scripts/bench-fleet"+options+" writes from here -->", "<!-- bench-fleet"+options+": to here -->", text)
}

func (s settings) scenario() (text string) {
	if s.variables {
		text += " with variables and secrets"
	}
	if s.replicas > 0 {
		text += fmt.Sprintf(", %d replicas on PostgreSQL", s.replicas)
	}
	return text
}

// mark returns a target for time or memory. Those are set for one hub with 10,000 sites.
func (s settings) mark(target string) string {
	if s.replicas > 0 || s.sites != 10_000 {
		return ""
	}
	return target
}

// say adds a row to the table, and tells it at once.
func (b *bench) say(what, mark, format string, args ...any) {
	got := fmt.Sprintf(format, args...)
	fmt.Fprintf(os.Stderr, "%s %s: %s\n", time.Now().Format(time.TimeOnly), what, got)
	b.table.add(what, mark, got)
}

func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
