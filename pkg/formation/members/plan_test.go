package members_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation/members"
)

func voter(id uint64, silent time.Duration) members.Member {
	return members.Member{ID: id, Box: fmt.Sprintf("box%d", id), Name: fmt.Sprintf("n%d", id), Started: true, Silent: silent}
}

func learner(id uint64, silent time.Duration, behind uint64) members.Member {
	m := voter(id, silent)
	m.Learner, m.Behind = true, behind
	return m
}

func named(name string, m members.Member) members.Member {
	m.Name = name
	return m
}

func TestPlan(t *testing.T) {
	const min = time.Minute
	box := func(id int, name string) members.Applicant {
		return members.Applicant{Box: fmt.Sprintf("box%d", id), Name: name}
	}
	spare := func(id int, name string) members.Applicant {
		a := box(id, name)
		a.Spare = true
		return a
	}
	started := func(id uint64, silent time.Duration) members.Member { return learner(id, silent, 0) }
	three := []members.Member{voter(1, 0), voter(2, time.Second), voter(3, time.Second)}
	dead := func(silent time.Duration) []members.Member {
		return []members.Member{voter(1, 0), voter(2, 0), voter(3, silent)}
	}
	never := learner(9, 3*min, 0)
	never.Started, never.Name = false, ""
	fresh := never
	fresh.Silent = time.Second
	came := func(id uint64, ago time.Duration) members.Member {
		m := started(id, 0)
		m.TakenIn = ago
		return m
	}
	replaced := func(silent time.Duration) []members.Member {
		m := started(3, silent)
		m.Replaced = true
		return []members.Member{voter(1, 0), voter(2, 0), voter(4, 0), m}
	}
	for _, row := range []struct {
		name       string
		members    []members.Member
		applicants []members.Applicant
		want       string // kind and name of the action
		wait       string // part of what the last applicant is told
	}{
		{"all well", three, nil, "", ""},
		{"a fourth box works without a vote", three, []members.Applicant{box(4, "n4")}, "add n4", "adding this node"},
		{"it stays without one", append(three[:3:3], started(4, 0)), nil, "", ""},
		{"a fifth", append(three[:3:3], started(4, 0)), []members.Applicant{box(5, "n5")}, "add n5", ""},
		{"an eighth", append(three[:3:3], started(4, 0), started(5, 0), started(6, 0), started(7, 0)), []members.Applicant{box(8, "n8")}, "", "the site has 7 servers and takes no more: n1, n2, n3, n4, n5, n6, n7"},
		{"an eighth, and one has been silent", append(three[:3:3], started(4, 0), started(5, 6*min), started(6, 0), started(7, 0)), []members.Applicant{box(8, "n8")}, "remove n5", "takes no more"},
		{"a fourth box with a living name", three, []members.Applicant{box(4, "n3")}, "", "a server called n3 is part of this site and alive"},
		{"silent, but not for long", append(dead(2*min), started(4, 0)), nil, "", ""},
		{"silent for long: another votes, and the silent one stays", append(dead(6*min), started(4, 0)), nil, "promote n4 for n3", ""},
		{"a box of another name came for it", append(dead(31*time.Second), came(4, 20*time.Second)), nil, "promote n4 for n3, for good", ""},
		{"a box came while it starts again", append(dead(20*time.Second), came(4, 10*time.Second)), nil, "", ""},
		{"a box came before it fell silent", append(dead(2*min), came(4, 3*min)), nil, "", ""},
		{"a box came before it fell silent for long", append(dead(6*min), came(4, 7*min)), nil, "promote n4 for n3", ""},
		{"a box came for it, and it may be booting", replaced(2 * min), nil, "", ""},
		{"a box came for it, and it stays silent", replaced(6 * min), nil, "remove n3", ""},
		{"it is off over night", []members.Member{voter(1, 0), voter(2, 0), voter(4, 0), started(3, 14*time.Hour)}, nil, "", ""},
		{"it comes back", []members.Member{voter(1, 0), voter(2, 0), voter(4, 0), started(3, 0)}, nil, "", ""},
		{"it does not come back", []members.Member{voter(1, 0), voter(2, 0), voter(4, 0), started(3, 25*time.Hour)}, nil, "remove n3", ""},
		{"the dead one's name", dead(11 * time.Second), []members.Applicant{box(4, "n3")}, "add n3", "adding this node"},
		{"the dead one's name, too early", dead(7 * time.Second), []members.Applicant{box(4, "n3")}, "", "silent for 7s, and this node takes its place after 10s"},
		{"the dead one's name, and its box may vote already", []members.Member{voter(1, 0), voter(2, 0), named("n3", voter(4, 0)), started(3, 20*time.Second)}, nil, "remove n3", ""},
		{"the dead one's name, and its box starts again before it votes", []members.Member{voter(1, 0), voter(2, 0), voter(3, min), named("n3", started(4, 20*time.Second))}, nil, "", ""},
		{"the name of a dead one without a vote", append(three[:3:3], started(4, 11*time.Second)), []members.Applicant{box(5, "n4")}, "remove n4", ""},
		{"another one got the dead one's vote before the box that has its name", []members.Member{voter(1, 0), voter(2, 0), voter(4, 0), started(3, 6*min), named("n3", started(5, 0))}, nil, "remove n3", ""},
		{"a spare of its name, and it starts again", dead(time.Minute), []members.Applicant{spare(4, "n3")}, "", "silent for 1m0s, and this node takes its place after 5m0s"},
		{"a spare of the dead one's name", dead(6 * min), []members.Applicant{spare(4, "n3")}, "add n3", "adding this node"},
		{"a spare of the name of one without a vote, and that starts again", append(three[:3:3], started(4, min)), []members.Applicant{spare(5, "n4")}, "", "after 5m0s"},
		{"not caught up", append(dead(6*min), learner(4, 0, 1e6)), nil, "", ""},
		{"a dead one was put out by hand", []members.Member{voter(1, 0), voter(2, 0), learner(4, 0, 3)}, nil, "promote n4", ""},
		{"an earlier version only promoted", append(dead(6*min), voter(4, 0)), nil, "remove n3", ""},
		{"one too many, all alive", append(dead(0), voter(4, 0)), nil, "", ""},
		{"the dead one came back", append(dead(0), learner(4, 0, 3)), nil, "", ""},
		{"a learner that never came", append(dead(0), never), nil, "remove ", ""},
		{"a learner that was just added", append(dead(0), fresh), nil, "", ""},
		{"one grows: first", []members.Member{voter(1, 0)}, []members.Applicant{box(2, "n2")}, "add n2", ""},
		{"one grows: no even number", []members.Member{voter(1, 0), learner(2, 0, 0)}, nil, "", ""},
		{"one grows: the second is off for a while", []members.Member{voter(1, 0), started(2, 10*min)}, nil, "", ""},
		{"one grows: second", []members.Member{voter(1, 0), learner(2, 0, 0)}, []members.Applicant{box(3, "n3")}, "add n3", ""},
		{"one grows: both are here", []members.Member{voter(1, 0), learner(2, 0, 0), learner(3, 0, 0)}, nil, "promote n2", ""},
		{"one grows: the second votes", []members.Member{voter(1, 0), voter(2, 0), learner(3, 0, 0)}, nil, "promote n3", ""},
		{"five, of whom only three vote yet, and one of them is dead", []members.Member{voter(1, 0), voter(2, 0), voter(3, 6*min), learner(4, 0, 0)}, nil, "promote n4 for n3", ""},
		{"five, two dead", []members.Member{voter(1, 0), voter(2, 0), voter(3, 0), voter(4, 6*min), voter(5, 7*min), learner(6, 0, 0)}, nil, "promote n6 for n5", ""},
	} {
		seats := 3
		if strings.HasPrefix(row.name, "five") {
			seats = 5
		}
		out := members.Plan(row.members, row.applicants, members.DefaultPolicy(seats))
		got := ""
		if out.Action != nil {
			got = string(out.Action.Kind) + " " + out.Action.Name
			if out.Action.Kind == members.Promote && out.Action.Replaces != nil {
				got += " for " + out.Action.Replaces.Name
				if out.Action.Replaces.Replaced {
					got += ", for good"
				}
			}
			if out.Action.Quorum == "" || out.Action.Why == "" {
				t.Errorf("%s: %+v does not say why", row.name, out.Action)
			}
		}
		if got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
		if row.wait != "" {
			if wait := out.Waits[row.applicants[len(row.applicants)-1].Box]; !strings.Contains(wait.Text, row.wait) {
				t.Errorf("%s: told %q, want %q", row.name, wait.Text, row.wait)
			}
		}
	}
}

// A blank box that is plugged in for a burnt one comes while that still counts as alive. It is no spare, which would have to wait for minutes.
func TestSpareOrReplacement(t *testing.T) {
	for _, row := range []struct {
		name           string
		asking, silent time.Duration
		want           bool
	}{
		{"plugged in for a burnt one", 2 * time.Second, 3 * time.Second, false},
		{"at the same moment", 3 * time.Second, 3 * time.Second, false},
		{"beside one that lives", 5 * time.Second, 100 * time.Millisecond, true},
		{"beside one that lives, and just came", 0, 100 * time.Millisecond, false},
	} {
		box := members.Applicant{Box: "box4", Name: "n3", Asking: row.asking}
		out := members.Plan([]members.Member{voter(1, 0), voter(2, 0), voter(3, row.silent)}, []members.Applicant{box}, members.DefaultPolicy(3))
		if out.Action != nil || out.Waits[box.Box].Spare != row.want {
			t.Errorf("%s: %+v, %+v", row.name, out.Action, out.Waits)
		}
	}
}

// Whatever dies and comes, a step never leaves fewer voters, nor fewer living ones than a majority needs, and with peace and boxes enough the site
// comes to its number of living voters.
func TestPlanNeverLosesTheMajority(t *testing.T) {
	policy := members.DefaultPolicy(3)
	for seed := range 3000 {
		random := rand.New(rand.NewPCG(uint64(seed), 9))
		list := []members.Member{voter(1, 0)}
		next := uint64(2)
		for step := range 60 {
			var applicants []members.Applicant
			for range random.IntN(3) {
				applicants = append(applicants, members.Applicant{Box: fmt.Sprintf("new%d", next), Name: fmt.Sprintf("n%d", 1+random.IntN(6))})
				next++
			}
			if step > 40 && len(applicants) == 0 {
				applicants = []members.Applicant{{Box: fmt.Sprintf("new%d", next), Name: fmt.Sprintf("x%d", next)}}
				next++
			}
			for i := range list[1:] { // the first leads and lives
				m := &list[1+i]
				if step <= 40 {
					m.Silent = []time.Duration{0, 0, 0, 0, 20 * time.Second, time.Minute, 10 * time.Minute}[random.IntN(7)]
					m.Behind = []uint64{0, 1e6}[random.IntN(2)]
				} else {
					m.Behind = 0
					if m.Silent > 0 {
						m.Silent = 10 * time.Minute
					}
				}
			}
			if living(list) < quorum(list) {
				break // nobody leads, nobody plans
			}
			out := members.Plan(list, applicants, policy)
			if out.Action == nil {
				continue
			}
			before := voters(list)
			list = apply(t, list, *out.Action, next)
			next++
			if voters(list) < before {
				t.Fatalf("seed %d: %+v leaves %d voters of %d", seed, out.Action, voters(list), before)
			}
			if living(list) < quorum(list) {
				t.Fatalf("seed %d: %+v leaves %d living of %d voters", seed, out.Action, living(list), quorum(list)*2-1)
			}
		}
		if n := voters(list); living(list) >= quorum(list) && (n != 3 || living(list) != 3) {
			t.Fatalf("seed %d: in peace the site has %d voters, %d of them living: %+v", seed, n, living(list), list)
		}
	}
}

func apply(t *testing.T, list []members.Member, a members.Action, id uint64) []members.Member {
	t.Helper()
	if a.Kind == members.Add {
		return append(list, members.Member{ID: id, Box: a.Box, Name: a.Name, Learner: true, Started: true, TakenIn: 30 * time.Second})
	}
	for i := range list {
		if list[i].ID == a.ID {
			if a.Kind == members.Promote {
				list[i].Learner = false
				if a.Replaces != nil {
					dead := slices.IndexFunc(list, func(m members.Member) bool { return m.ID == a.Replaces.ID })
					list[dead].Learner, list[dead].Replaced = true, a.Replaces.Replaced
				}
				return list
			}
			return append(list[:i], list[i+1:]...)
		}
	}
	t.Fatalf("%+v is about nobody", a)
	return nil
}

func voters(list []members.Member) (n int) {
	for _, m := range list {
		if !m.Learner {
			n++
		}
	}
	return n
}

func quorum(list []members.Member) int { return voters(list)/2 + 1 }

func living(list []members.Member) (n int) {
	for _, m := range list {
		if !m.Learner && m.Silent == 0 {
			n++
		}
	}
	return n
}
