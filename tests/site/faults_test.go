package site_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/clock"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/site/history"
)

// Settings for people.
const (
	envRounds     = "ATOLL_POWER_CUTS"  // of all three boxes; when unset 3, and 1,000 with ATOLL_SOAK
	envReadyEvery = "ATOLL_READY_EVERY" // so many of those cuts, everything has to run again; when unset 10
	envSeed       = "ATOLL_SEED"        // of the random choices; from the clock when unset, and printed
)

// writesAround is how many writes each server acknowledges before and after a fault. A history without them says nothing.
const writesAround = 4

// scene is what faults act on.
type scene struct {
	*shop
	all    []*lab.Node
	random *rand.Rand
}

// fault is one thing that goes wrong and is mended again. do returns once it is mended.
type fault struct {
	name string
	soak string // why it is not among the fast ones; "" when it is
	do   func(t *testing.T, s *scene)
}

func faults() []fault {
	const long = "takes minutes"
	return []fault{
		{name: "nothing", do: func(t *testing.T, _ *scene) { sleep(t, 2*time.Second) }},
		{name: "the leader loses power", do: func(t *testing.T, s *scene) {
			leader := s.leader(t, s.all[0])
			must(t, leader.Kill(within(t, 60*time.Second, "the power cut")))
			sleep(t, 4*time.Second)
			s.start(t, leader)
		}},
		{name: "two of three lose power at once", soak: long, do: func(t *testing.T, s *scene) {
			leader := s.leader(t, s.all[0])
			two := []*lab.Node{leader, without(s.all, leader)[0]}
			must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), two...))
			sleep(t, 4*time.Second)
			s.start(t, two...)
			s.awaitReady(t, 90*time.Second, s.all...)
		}},
		{name: "the process of the leader dies", soak: long, do: func(t *testing.T, s *scene) {
			leader := s.leader(t, s.all[0])
			must(t, leader.Signal(within(t, 10*time.Second, "the signal"), unix.SIGKILL)) // and is started again, as by an init system
			sleep(t, 2*time.Second)
		}},
		{name: "the leader is stopped for 5 s and goes on", do: stopped(5 * time.Second)},
		{name: "the leader is stopped for 60 s and goes on", soak: long, do: stopped(60 * time.Second)},
		{name: "the leader is cut off: 1 and 2", do: func(t *testing.T, s *scene) {
			leader := s.leader(t, s.all[0])
			must(t, leader.CutLAN())
			sleep(t, 5*time.Second)
			must(t, leader.HealLAN())
		}},
		{name: "all are cut off: 1, 1 and 1", soak: long, do: func(t *testing.T, s *scene) {
			must(t, s.site.CutLAN())
			sleep(t, 20*time.Second) // long enough for answers that say that they may be old
			must(t, s.site.HealLAN())
		}},
		{name: "the leader is not heard any more", do: oneWay(lab.Shape{From: lab.Quality{Loss: 1}})},
		{name: "the leader hears nothing any more", soak: long, do: oneWay(lab.Shape{To: lab.Quality{Loss: 1}})},
		{name: "the leader's disk is slow", soak: long, do: slowDisk},
		{name: "the disk of the leader is full", soak: long, do: func(t *testing.T, s *scene) { fullDisk(t, s.leader(t, s.all[0])) }},
		{name: "the disk of a follower is full", soak: long, do: func(t *testing.T, s *scene) {
			fullDisk(t, without(s.all, s.leader(t, s.all[0]))[0])
		}},
		{name: "the leader's clock jumps ahead by two hours, then back by four", soak: long, do: clockJumps},
		{name: "the switch is dead for ten minutes", soak: "takes eleven minutes", do: func(t *testing.T, s *scene) {
			must(t, s.site.CutLAN())
			sleep(t, 10*time.Minute)
			must(t, s.site.HealLAN())
		}},
	}
}

// Clients of all three API servers go on writing and reading while things go wrong; whatever they were answered, one site could have answered so.
// All happens to one site, because forming one costs more than most faults do.
func TestHistories(t *testing.T) {
	tier.CI(t, 3*time.Minute)
	seed := uint64(time.Now().UnixNano())
	if text := os.Getenv(envSeed); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		must(t, err)
	}
	t.Logf("%s=%d", envSeed, seed)
	s := &scene{shop: newShop(t, 3, lab.Options{DiskMB: 2500, Images: archives(t)}), random: rand.New(rand.NewPCG(seed, 1))}
	s.all = s.site.Nodes()
	s.start(t, s.all...)
	s.awaitReady(t, 90*time.Second, s.all...)
	s.awaitVoters(t, 30*time.Second, s.all[0], "n1", "n2", "n3")
	for i, f := range faults() {
		t.Run(f.name, func(t *testing.T) {
			if f.soak != "" && !tier.Long() {
				t.Skipf("%s; set ATOLL_SOAK to run it", f.soak)
			}
			h := s.underLoad(t, fmt.Sprintf("h%d", i), func(t *testing.T, _ *history.Load) { f.do(t, s) })
			lies(t, h)
		})
	}
	t.Run("power cuts of all three", func(t *testing.T) { powerCuts(t, s) })
}

// underLoad does something while clients work, waits until all servers take writes again, and checks what the clients were answered.
func (s *scene) underLoad(t *testing.T, name string, do func(*testing.T, *history.Load)) history.History {
	t.Helper()
	var servers []history.Server
	for _, n := range s.all {
		api, err := s.site.API(n)
		must(t, err)
		t.Cleanup(api.Close)
		servers = append(servers, history.Server{Name: n.Hostname(), URL: lab.OwnServer, Transport: api.Transport()})
	}
	load, err := history.Start(within(t, 60*time.Second, "clients starting"), history.Options{Name: name, Servers: servers, Seed: s.random.Uint64()})
	must(t, err)
	t.Cleanup(load.Abandon)
	must(t, load.Await(within(t, 30*time.Second, "first writes"), writesAround))
	do(t, load)
	mended := time.Now()
	must(t, load.Await(within(t, 90*time.Second, "writes at all servers after the fault"), 1))
	t.Logf("all servers take writes %.1f s after it was mended", time.Since(mended).Seconds())
	must(t, load.Await(within(t, 30*time.Second, "last writes"), writesAround))
	stopping := time.Now()
	h, err := load.Stop(within(t, 60*time.Second, "watches telling everything"))
	must(t, err)
	count := h.Count()
	t.Logf("%s; the longest time without a write: %.1f s; watches told everything %.1f s after the last", count, h.LongestPause().Seconds(), time.Since(stopping).Seconds())
	if err := h.Check(); err != nil {
		t.Error(clipped(err.Error(), 8000))
		must(t, h.Save(filepath.Join(keepIn(t), "history.json")))
	}
	return h
}

// lies tells each lie for which a true history has a place, and wants it to be found.
func lies(t *testing.T, h history.History) {
	t.Helper()
	if t.Failed() {
		return
	}
	told := 0
	for _, lie := range history.Lies() {
		if bad, ok := lie.Tell(h); ok {
			told++
			if err := bad.Check(); !errors.Is(err, lie.Want) {
				t.Errorf("%s: the checker says %v, want %v", lie.Name, err, lie.Want)
			}
		}
	}
	t.Logf("%d of %d kinds of lies had a place in it, and were refused", told, len(history.Lies()))
	if told < len(history.Lies())/2 {
		t.Errorf("only %d kinds of lies had a place", told)
	}
}

func keepIn(t *testing.T) string {
	t.Helper()
	root, err := lab.Repository()
	must(t, err)
	dir := filepath.Join(root, "out", "lab-logs", strings.NewReplacer("/", "_", " ", "_", ":", "").Replace(t.Name()))
	must(t, os.MkdirAll(dir, 0o755))
	return dir
}

func clipped(text string, most int) string {
	if len(text) > most {
		return text[:most] + " ..."
	}
	return text
}

// sleep is how long a fault lasts. It is no wait for anything.
func sleep(t *testing.T, d time.Duration) {
	t.Helper()
	select {
	case <-time.After(d):
	case <-t.Context().Done():
	}
}

// stopped takes the lead from a server that does not notice. Its process has to live on: who starts it again would hide that.
func stopped(d time.Duration) func(*testing.T, *scene) {
	return func(t *testing.T, s *scene) {
		leader := s.leader(t, s.all[0])
		before, err := leader.Status(t.Context())
		must(t, err)
		t.Cleanup(func() { // when all servers have long taken writes again
			after, err := leader.Status(context.WithoutCancel(t.Context()))
			if err != nil || after.PID != before.PID {
				t.Errorf("the process that was stopped is %d, it was %d: %v", after.PID, before.PID, err)
			}
		})
		must(t, leader.Signal(within(t, 10*time.Second, "the signal"), unix.SIGSTOP))
		sleep(t, d)
		must(t, leader.Signal(within(t, 10*time.Second, "the signal"), unix.SIGCONT))
	}
}

func oneWay(shape lab.Shape) func(*testing.T, *scene) {
	return func(t *testing.T, s *scene) {
		leader := s.leader(t, s.all[0])
		must(t, leader.ShapeLAN(shape))
		sleep(t, 5*time.Second)
		must(t, leader.HealLAN())
	}
}

// slowDisk lets the leader's disk do something only a fifth of the time, in pieces.
func slowDisk(t *testing.T, s *scene) {
	leader := s.leader(t, s.all[0])
	t.Cleanup(func() { _ = leader.ResumeDisk() }) // nothing that waits for a stalled disk can be ended
	for until := time.Now().Add(15 * time.Second); time.Now().Before(until); {
		must(t, leader.StallDisk())
		sleep(t, 400*time.Millisecond)
		must(t, leader.ResumeDisk())
		sleep(t, 100*time.Millisecond)
	}
}

// clockJumps lets the clocks of the leader and of another box jump, one after the other, and ends with them right again.
func clockJumps(t *testing.T, s *scene) {
	leader := s.leader(t, s.all[0])
	other := without(s.all, leader)[0]
	for _, n := range []*lab.Node{leader, other} {
		t.Cleanup(func() { _ = n.ShiftClock(context.Background(), 0) })
		for _, d := range []time.Duration{2 * time.Hour, -2 * time.Hour, 0} {
			err := n.ShiftClock(within(t, 10*time.Second, "the jump"), d)
			if errors.Is(err, clock.ErrMachine) {
				t.Skip(err)
			}
			must(t, err)
			sleep(t, 5*time.Second)
		}
	}
}

func fullDisk(t *testing.T, n *lab.Node) {
	must(t, n.FillDisk())
	sleep(t, 10*time.Second)
	must(t, n.EmptyDisk())
}
