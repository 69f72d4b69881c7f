package robustness_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	etcdtraffic "go.etcd.io/etcd/tests/v3/robustness/traffic"

	"github.com/atollhq/atoll/tests/datastore/cluster"
	"github.com/atollhq/atoll/tests/datastore/robustness"
)

var (
	rounds = flag.Int("rounds", 1, "how often each fault is tried with each kind of traffic")
	long   = flag.Int("long", 0, "how many long runs are made; -parallel says how many side by side")
	only   = flag.String("fault", "", "only faults whose name has this in it")
	seed   = flag.Uint64("seed", 0, "of the random choices; 0 takes one from the clock and prints it")
)

// Every fault under every kind of traffic: what was answered must have an order that a single store could have given, and every watch
// must have seen what it was promised.
func TestFaults(t *testing.T) {
	subject, random, all := series(t)
	for round := range *rounds {
		for _, traffic := range robustness.Traffics() {
			for _, fault := range robustness.Faults() {
				if !strings.Contains(fault, *only) {
					continue
				}
				choices := rand.New(rand.NewPCG(random.Uint64(), 0))
				t.Run(fmt.Sprintf("%s/%s/%d", traffic, fault, round), func(t *testing.T) {
					run(t, robustness.Options{Subject: subject, Traffic: traffic, Faults: []string{fault}, Random: choices}, all)
				})
			}
		}
	}
}

// faultsInARow are those of one long run.
const faultsInARow = 8

// TestLong wants the same of one history through many faults, each of which meets what those before it have left. Each kind of traffic draws
// them from a deck of its own, so that it has met all before it meets one again.
func TestLong(t *testing.T) {
	if *long == 0 {
		t.Skip("each run takes more than half a minute; say how many with -long")
	}
	faults := slices.DeleteFunc(robustness.Faults(), func(name string) bool {
		return name == "none" || !strings.Contains(name, *only) || !robustness.Allowed(name)
	})
	if len(faults) == 0 {
		t.Fatalf("no fault that this user can do has %q in its name", *only)
	}
	subject, random, all := series(t)
	usual := etcdtraffic.RequestTimeout
	etcdtraffic.RequestTimeout = time.Second // runs side by side hold one another up, and a write that was given up says little
	t.Cleanup(func() { etcdtraffic.RequestTimeout = usual })
	traffics, decks := robustness.Traffics(), map[string][]string{}
	for i := range *long {
		traffic := traffics[i%len(traffics)]
		deck := decks[traffic]
		for len(deck) < faultsInARow {
			random.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
			deck = append(deck, faults...)
		}
		decks[traffic] = deck[faultsInARow:]
		choices := rand.New(rand.NewPCG(random.Uint64(), 0))
		t.Run(fmt.Sprintf("%s/%d", traffic, i), func(t *testing.T) {
			t.Parallel()
			run(t, robustness.Options{Subject: subject, Traffic: traffic, Faults: deck[:faultsInARow], Long: true, Random: choices}, all)
		})
	}
}

// series prepares for many runs, and sums them up when the last has ended.
func series(t *testing.T) (cluster.Subject, *rand.Rand, *tally) {
	subject, err := cluster.FromEnvironment()
	if err != nil {
		t.Fatal(err)
	}
	begin, all := beginning(), newTally()
	t.Logf("-seed %d", begin)
	t.Cleanup(func() {
		fmt.Fprintf(os.Stderr, "%d of %d runs were decided, %d failed\n  their traffic: %s\n  their faults: %s\n", // whatever the outcome
			all.decided, all.runs, all.failed, counts(all.traffics), counts(all.faults))
		if 10*all.decided < 9*all.runs {
			t.Error("that is too few to say anything: try again on a machine that has less to do")
		}
	})
	return subject, rand.New(rand.NewPCG(begin, 0)), all
}

// tally counts runs, and those in which the checks could say yes or no.
type tally struct {
	mu                    sync.Mutex
	runs, decided, failed int
	traffics, faults      map[string]int // of those that were decided
}

func newTally() *tally { return &tally{traffics: map[string]int{}, faults: map[string]int{}} }

// add counts a run that has ended.
func (all *tally) add(t *testing.T, opts robustness.Options) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.runs++
	if t.Failed() {
		all.failed++
	} else if t.Skipped() {
		return
	}
	all.decided++
	all.traffics[opts.Traffic]++
	for _, fault := range opts.Faults {
		all.faults[fault]++
	}
}

func counts(of map[string]int) string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(of)) {
		words = append(words, fmt.Sprint(name, " ", of[name]))
	}
	return strings.Join(words, ", ")
}

// TestRefuses tells a lie in the middle of what really happened, and wants each to be found. The checks report to a test, which they make
// fail; so they run in a process of their own.
func TestRefuses(t *testing.T) {
	subject, err := cluster.FromEnvironment()
	if err != nil {
		t.Fatal(err)
	}
	opts := robustness.Options{Subject: subject, Traffic: "kubernetes", Faults: []string{"none"}, Random: rand.New(rand.NewPCG(beginning(), 0))}
	if lie := os.Getenv(envLie); lie != "" {
		opts.Spoil = lie
		run(t, opts, newTally())
		return
	}
	for lie, want := range robustness.Lies() {
		t.Run(lie, func(t *testing.T) {
			var out []byte
			var err error
			for range tellAgain {
				command := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestRefuses$", "-test.v")
				command.Env = append(os.Environ(), envLie+"="+lie, "TMPDIR="+t.TempDir())
				if out, err = command.CombinedOutput(); !strings.Contains(string(out), "--- SKIP") {
					break
				}
			}
			if err == nil || !strings.Contains(string(out), want) {
				t.Errorf("the check passed, or did not say %q: %v\n%s", want, err, out)
			}
		})
	}
}

const (
	envLie    = "ROBUSTNESS_LIE"
	tellAgain = 3 // runs of which nothing can be said
)

// run does one, and keeps logs and data of one that failed.
func run(t *testing.T, opts robustness.Options, all *tally) {
	if slices.ContainsFunc(opts.Faults, func(name string) bool { return !robustness.Allowed(name) }) {
		t.Skip("a disk or a clock of its own needs root")
	}
	defer all.add(t, opts) // also when a check ends the test
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	dir, err := attempt(ctx, t, opts)
	for range undecidedAgain {
		if !errors.Is(err, robustness.ErrUndecided) || t.Failed() {
			break
		}
		t.Log(err)
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
		dir, err = attempt(ctx, t, opts)
	}
	if errors.Is(err, robustness.ErrUndecided) && !errors.Is(err, robustness.ErrUnanswered) {
		_ = os.RemoveAll(dir)
		t.Skip(err)
	}
	if err != nil {
		t.Error(err)
	}
	if !t.Failed() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
		return
	}
	t.Logf("everything of this run is in %s", dir)
	logs, _ := filepath.Glob(filepath.Join(dir, "n*/log"))
	for _, path := range logs {
		if text, err := os.ReadFile(path); err == nil {
			t.Logf("end of %s: %s", path, text[max(0, len(text)-1500):])
		}
	}
}

// undecidedAgain is how often a run that says nothing is made again.
const undecidedAgain = 2

// attempt makes one run in a folder of its own.
func attempt(ctx context.Context, t *testing.T, opts robustness.Options) (dir string, err error) {
	dir, err = os.MkdirTemp("", "robustness-")
	if err != nil {
		return "", err
	}
	opts.Dir = dir
	return dir, robustness.Run(ctx, t, opts)
}

// beginning is where the random choices begin.
func beginning() uint64 {
	if *seed == 0 {
		return uint64(time.Now().UnixNano())
	}
	return *seed
}
