package failover_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// sickness makes one machine of the model sick until ctx ends.
type sickness struct {
	name  string
	cause string // part of the mark; empty for a machine that counts as dead
	// moves is how soon the database must have left. Starting it elsewhere takes some seconds more.
	moves time.Duration
	run   func(ctx context.Context, m *model, x *machine)
}

func lasting(f faults) func(context.Context, *model, *machine) {
	return func(ctx context.Context, m *model, x *machine) {
		m.set(x, f)
		if f.atollFrozen || f.off {
			m.kill(x)
			defer m.start(x, 5*s)
		}
		<-ctx.Done()
		m.set(x, faults{})
	}
}

// crashing kills atoll every 15 s.
func crashing(down, startup time.Duration) func(context.Context, *model, *machine) {
	return func(ctx context.Context, m *model, x *machine) {
		for ctx.Err() == nil {
			m.kill(x)
			time.Sleep(down)
			m.start(x, startup)
			retry.Sleep(ctx, 15*s-down)
		}
	}
}

func sicknesses() []sickness {
	return []sickness{
		{"hung disk", "disk is slow", 13 * s, lasting(faults{flush: time.Hour})},
		{"slow disk", "disk is slow", 14 * s, lasting(faults{flush: 1500 * time.Millisecond})},
		{"full disk", "disk fails", 9 * s, lasting(faults{diskFails: true})},
		{"frozen replicator", "replicator", 13 * s, lasting(faults{replicatorFrozen: true})},
		{"hung disk that freezes atoll", "", 13 * s, lasting(faults{flush: time.Hour, atollFrozen: true})},
		{"frozen atoll", "atoll does not answer", 200 * s, lasting(faults{atollFrozen: true})},
		{"hung machine", "", 25 * s, lasting(faults{atollFrozen: true, replicatorFrozen: true})},
		{"dead machine", "", 22 * s, lasting(faults{off: true})},
		{"lossy link", "loses packets", 40 * s, lasting(faults{loss: 0.3})},
		{"starved CPU", "CPU is starved", 15 * s, lasting(faults{cpu: time.Second})},
		{"throttled CPU that leaves half of the answers in time", "CPU is starved", 18 * s, lasting(faults{cpu: 450 * time.Millisecond})},
		{"CPU too starved to stop the pods", "CPU is starved", 25 * s, lasting(faults{cpu: time.Second, deafToOrders: true})},
		{"read-only disk that ends atoll", "disk fails", 9 * s, func(ctx context.Context, m *model, x *machine) {
			m.set(x, faults{diskFails: true})
			m.shutDown(x)
			<-ctx.Done()
			m.set(x, faults{})
			m.start(x, 5*s)
		}},
		{"disk whose errors end atoll and the replicator", "disk fails", 30 * s, func(ctx context.Context, m *model, x *machine) {
			m.set(x, faults{diskFails: true, replicatorGone: true})
			m.shutDown(x)
			<-ctx.Done()
			m.set(x, faults{})
			m.start(x, 5*s)
		}},
		{"crash loop", "atoll does not answer", 30 * s, crashing(5*s, 3*s)},
		{"crash loop with quick starts", "atoll does not answer", 25 * s, crashing(s, 3*s)},
		{"machine of which only the replicator answers, at times", "", 40 * s, lasting(faults{atollFrozen: true, replicatorStutters: true})},
		{"disk that stalls in fits", "disk is slow", 30 * s, func(ctx context.Context, m *model, x *machine) {
			for ctx.Err() == nil {
				m.set(x, faults{flush: time.Hour})
				retry.Sleep(ctx, 9*s)
				m.set(x, faults{})
				retry.Sleep(ctx, 11*s)
			}
		}},
	}
}

// inflict returns the cure.
func (m *model) inflict(sick sickness, x *machine) func() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		sick.run(ctx, m, x)
	}()
	cure := func() {
		cancel()
		<-done
	}
	m.t.Cleanup(cure)
	return cure
}

// suffer takes one machine through a sickness and its cure, and returns how long the machine stayed away afterwards.
func (m *model) suffer(sick sickness, x *machine) time.Duration {
	m.t.Helper()
	m.t.Logf("%s on %s", sick.name, x.name)
	hadDatabase := m.database() == x
	cure := m.inflict(sick, x)
	took := m.within(sick.moves, sick.name+": the server loses its work", func() bool {
		return slices.Contains(m.tainted(), x.name) && m.database() != x
	})
	m.t.Logf("the work has moved after %s; with the database: %t", took, hadDatabase)
	for range 70 {
		time.Sleep(s)
		if tainted := m.tainted(); !slices.Equal(tainted, []string{x.name}) {
			m.t.Fatalf("%s on %s: tainted are %v", sick.name, x.name, tainted)
		}
	}
	if cause := unfit.Of(m.node(x)).Cause; !strings.Contains(cause, sick.cause) {
		m.t.Errorf("%s: the cause is %q", sick.name, cause)
	}
	cure()
	return m.within(20*time.Minute, "the server returns", func() bool { return len(m.tainted()) == 0 && len(m.running()) == 1 })
}

// commonTroubles must move nothing. Each lasts for the given time.
func commonTroubles(m *model, length time.Duration) map[string]func() {
	everywhere := func(each ...faults) func() {
		return func() {
			for i, x := range m.machines {
				m.set(x, each[i%len(each)])
			}
			time.Sleep(length)
			for _, x := range m.machines {
				m.set(x, faults{})
			}
		}
	}
	const ms = time.Millisecond
	return map[string]func(){
		"5 % loss":                      everywhere(faults{loss: 0.05}),
		"slow disks":                    everywhere(faults{flush: time.Second}),
		"disks around the limit":        everywhere(faults{flush: 900 * ms}, faults{flush: 450 * ms}, faults{flush: 400 * ms}),
		"full disks":                    everywhere(faults{diskFails: true}),
		"busy CPUs":                     everywhere(faults{cpu: 400 * ms}, faults{cpu: 150 * ms}, faults{cpu: 150 * ms}),
		"a small and slow third server": everywhere(faults{}, faults{cpu: 150 * ms, flush: 250 * ms}, faults{}),
		"a stall of eight seconds": func() {
			x := m.database()
			m.set(x, faults{flush: time.Hour})
			time.Sleep(8 * s)
			m.set(x, faults{})
		},
		"a restart that leaves the server busy": func() {
			x := m.database()
			m.shutDown(x)
			m.start(x, 5*s)
			m.set(x, faults{cpu: 400 * ms})
			time.Sleep(25 * s)
			m.set(x, faults{})
		},
		"a rolling upgrade": func() {
			for _, x := range m.machines {
				m.shutDown(x)
				time.Sleep(m.around("pause", 20*s))
				m.start(x, 30*s)
				time.Sleep(35 * s)
			}
		},
	}
}

func TestEachSicknessCostsTheServerItsWork(t *testing.T) {
	for i, sick := range sicknesses() {
		t.Run(sick.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, uint64(i))
				m.suffer(sick, m.database())
			})
		})
	}
}

func TestCommonTroubleMovesNothing(t *testing.T) {
	length := 4 * time.Minute
	if os.Getenv("ATOLL_SOAK") != "" {
		length = 10 * time.Hour
	}
	for name := range commonTroubles(nil, 0) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, 1)
				m.quiet(name, commonTroubles(m, length)[name])
			})
		})
	}
}

func TestADiskThatStallsInFitsIsNamedWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		x := m.database()
		witness := m.machines[(slices.Index(m.machines, x)+1)%len(m.machines)]
		for fit := range 6 {
			m.set(x, faults{flush: 5 * s})
			time.Sleep(3 * s)
			m.set(x, faults{})
			time.Sleep(12 * s)
			standing := witness.monitor.Standings()[x.name]
			if fit >= 3 && (!standing.Troubled || !strings.Contains(standing.Trouble.Cause, "disk")) {
				t.Errorf("between two fits, after %d s: %+v", 15*(fit+1), standing)
			}
		}
	})
}

func TestAHungDiskIsNotBlamedOnABusyCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		m.suffer(sickness{"both", "disk is slow", 20 * s, lasting(faults{flush: time.Hour, cpu: 400 * time.Millisecond})}, m.database())
	})
}

func TestOneCrashMovesNoPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		x := m.database()
		m.kill(x)
		time.Sleep(30 * s)
		m.start(x, 40*s)
		time.Sleep(40 * s)
		m.within(time.Minute, "the server gets traffic again", func() bool { return len(m.tainted()) == 0 })
		if len(x.freezer.killed) > 0 || m.database() != x {
			t.Errorf("the database is on %s, and %v were killed", m.database().name, x.freezer.killed)
		}
	})
}

func TestRestartsThatAreNoCrashLoopMoveNoPod(t *testing.T) {
	for name, restart := range map[string]func(m *model){
		"announced restarts": func(m *model) {
			x := m.database()
			m.shutDown(x)
			m.start(x, 3*s)
		},
		"crashes that are far apart": func(m *model) {
			x := m.database()
			m.kill(x)
			m.start(x, 3*s)
			time.Sleep(2 * time.Minute)
		},
		"crashes of every server in turn": func(m *model) {
			for _, x := range m.machines {
				m.kill(x)
				m.start(x, 3*s)
				time.Sleep(5 * s)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, 1)
				x := m.database()
				for range 4 {
					restart(m)
					time.Sleep(10 * s)
				}
				if len(m.tainted()) > 0 || len(x.freezer.killed) > 0 || m.database() != x {
					t.Errorf("%v are set aside, the database is on %s, and %v were killed", m.tainted(), m.database().name, x.freezer.killed)
				}
			})
		})
	}
}

func TestEachRelapseDoublesTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		x := m.database()
		for _, want := range []time.Duration{30 * s, 60 * s, 120 * s} {
			if got := m.suffer(sicknesses()[0], x); got < want || got > want+10*s {
				t.Errorf("the server has returned after %s, want %s", got, want)
			}
		}
	})
}

func TestASecondFaultEndsTheWait(t *testing.T) {
	for name, second := range map[string]faults{"a sickness": {flush: time.Hour}, "a death": {off: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, 1)
				first := m.database()
				m.suffer(sicknesses()[0], first)
				m.suffer(sicknesses()[0], first)
				cure := m.inflict(sicknesses()[0], first)
				time.Sleep(30 * s)
				cure()
				time.Sleep(25 * s) // of two minutes
				next := m.database()
				m.inflict(sickness{run: lasting(second)}, next)
				m.within(25*s, "the servers change places", func() bool {
					return slices.Equal(m.tainted(), []string{next.name}) && m.database() != next
				})
			})
		})
	}
}

func TestASickServerThatIsNeededGetsPodsLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		x := m.database()
		cure := m.inflict(sicknesses()[1], x)
		time.Sleep(30 * s)
		m.inflict(sickness{run: lasting(faults{off: true})}, m.leader())
		time.Sleep(2 * time.Minute)
		if taints := m.node(x).Spec.Taints; len(taints) != 1 || taints[0].ToString() != unfit.Key+":PreferNoSchedule" {
			t.Errorf("the sick server has the taints %v", taints)
		}
		cure()
		m.within(time.Minute, "the cured server loses its taint", func() bool { return len(m.node(x).Spec.Taints) == 0 })
	})
}

// The model checks all along that at most one server is set aside, and that the database never runs twice.
func TestMixedFaults(t *testing.T) {
	seeds := uint64(2)
	if os.Getenv("ATOLL_SOAK") != "" {
		seeds = 200
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, seed)
				pick := func(n int) int { return int(m.chance("pick") * float64(n)) }
				all := sicknesses()
				for range 6 {
					// Up to three machines fall sick and recover, each at its own time.
					var cures []func()
					first := pick(3)
					for i := range 1 + pick(3) {
						cures = append(cures, m.inflict(all[pick(len(all))], m.machines[(first+i)%3]))
						time.Sleep(m.around("pause", 25*s))
					}
					for len(cures) > 0 {
						i := pick(len(cures))
						cures[i]()
						cures = slices.Delete(cures, i, i+1)
						time.Sleep(m.around("pause", 20*s))
					}
					m.within(20*time.Minute, "the shop is whole", func() bool { return len(m.tainted()) == 0 && len(m.running()) == 1 })
					time.Sleep(2 * time.Minute)
				}
			})
		})
	}
}
