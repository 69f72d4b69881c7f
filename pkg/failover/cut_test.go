package failover_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

func TestFollowersThatCannotReachEachOther(t *testing.T) {
	for name, prepare := range map[string]func(m *model, db, other *machine){
		"in a whole site": func(*model, *machine, *machine) {},
		"with the database on the other follower": func(m *model, db, _ *machine) {
			m.suffer(sicknesses()[0], db)
			time.Sleep(2 * time.Minute)
		},
		"after a restart of both": func(m *model, db, other *machine) {
			m.set(other, faults{cutFrom: db.name})
			for _, x := range []*machine{db, other} {
				m.kill(x)
				m.start(x, 3*s)
			}
			time.Sleep(10 * s)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, 1)
				followers := func() (db, other *machine) {
					i := slices.IndexFunc(m.machines, func(x *machine) bool { return x != m.leader() && x != m.database() })
					return m.database(), m.machines[i]
				}
				db, other := followers()
				prepare(m, db, other)
				db, other = followers()
				m.set(other, faults{cutFrom: db.name})
				onlyOther := func() bool { return slices.Equal(m.tainted(), []string{other.name}) }
				m.within(14*s, "the follower without the database is set aside", onlyOther)
				for range 300 {
					time.Sleep(s)
					if !onlyOther() || m.database() != db {
						t.Fatalf("tainted are %v, and the database is on %s", m.tainted(), m.database().name)
					}
				}
				if cause := unfit.Of(m.node(other)).Cause; cause != "it cannot reach "+db.name {
					t.Errorf("the cause is %q", cause)
				}
				for _, x := range m.machines {
					if x.monitor.Standings()[other.name].Sound {
						t.Errorf("the status of %s would say that %s passes its checks", x.name, other.name)
					}
				}

				m.set(other, faults{})
				m.within(75*s, "the server returns", func() bool { return len(m.tainted()) == 0 }) // a relapse doubles the 30 s
			})
		})
	}
}

func TestAShortCutBetweenFollowersMovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		m.quiet("a cut of seven seconds", func() {
			m.set(m.machines[1], faults{cutFrom: m.machines[2].name})
			time.Sleep(7 * s)
			m.set(m.machines[1], faults{})
		})
	})
}
