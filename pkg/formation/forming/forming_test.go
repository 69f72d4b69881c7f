package forming_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/formation/forming"
)

// world is a set of boxes whose records others may see in any age, any number of times, or not at all. That covers networks that
// lose, delay, repeat and reorder, and crashes between any two steps: a box remembers nothing but its record.
type world struct {
	servers int
	boxes   []string
	history map[string][]forming.Record // all records that a box ever had, the present one last
	burned  map[string]bool
	ever    map[uint64]map[string]bool // by proposal: who ever committed it
	members map[uint64]*forming.Proposal
	ids     uint64
	steps   []string
}

func newWorld(servers, boxes int) *world {
	w := &world{servers: servers, history: map[string][]forming.Record{}, burned: map[string]bool{}, ever: map[uint64]map[string]bool{}, members: map[uint64]*forming.Proposal{}}
	for range boxes {
		w.add()
	}
	return w
}

func (w *world) add() {
	box := string(rune('a' + len(w.boxes)))
	w.boxes = append(w.boxes, box)
	w.history[box] = []forming.Record{{Box: box}}
}

func (w *world) now(box string) forming.Record { return w.history[box][len(w.history[box])-1] }

// view chooses what a box sees: for each other one the age of the record, or -1 for nothing.
func (w *world) views(self string, age func(other string, records int) int) (views []forming.View) {
	for _, other := range w.boxes {
		if other == self {
			continue
		}
		records := w.history[other]
		if i := age(other, len(records)); i >= 0 {
			views = append(views, forming.View{Record: records[len(records)-1-i], Name: other, Live: !w.burned[other]})
		}
	}
	return views
}

// step lets a box decide, and returns what is wrong with the world after it.
func (w *world) step(box string, views []forming.View, stalled bool) string {
	self := w.now(box)
	w.ids++
	d := forming.Decide(forming.Input{Self: self, Name: box, Servers: w.servers, Views: views, Stalled: stalled, Listened: true, NewID: w.ids})
	next := d.Next
	if d.Join != 0 && len(w.ever[d.Join]) >= w.members[d.Join].Quorum() { // a group answers when it has a majority
		next = forming.Record{Box: box, Round: self.Round, Vote: forming.Committed, Proposal: &forming.Proposal{ID: d.Join}, Joined: true}
	}
	if d.Reset {
		if p := self.Proposal; len(w.ever[p.ID]) >= p.Quorum() {
			return fmt.Sprintf("%s throws away group %d, which had a majority", box, p.ID)
		}
	}
	if same(next, self) {
		return ""
	}
	if next.Round < self.Round {
		return box + " goes back a round"
	}
	w.history[box] = append(w.history[box], next)
	w.steps = append(w.steps, fmt.Sprintf("%s: %s", box, show(next)))
	if next.Vote == forming.Committed && !next.Joined {
		w.members[next.Proposal.ID] = next.Proposal
		if w.ever[next.Proposal.ID] == nil {
			w.ever[next.Proposal.ID] = map[string]bool{}
		}
		w.ever[next.Proposal.ID][box] = true
	}
	return w.broken()
}

// broken looks for two groups with a majority that share a box.
func (w *world) broken() string {
	var live []*forming.Proposal
	for id, by := range w.ever {
		if p := w.members[id]; len(by) >= p.Quorum() {
			live = append(live, p)
		}
	}
	for i, p := range live {
		for _, q := range live[:i] {
			for _, m := range p.Members {
				if slices.Contains(q.Members, m) {
					return fmt.Sprintf("groups %d and %d both run, and share %s", p.ID, q.ID, m.Box)
				}
			}
		}
	}
	return ""
}

func same(a, b forming.Record) bool { return show(a) == show(b) }

func show(r forming.Record) string {
	if r.Proposal == nil {
		return fmt.Sprintf("blank@%d", r.Round)
	}
	var who []string
	for _, m := range r.Proposal.Members {
		who = append(who, m.Box)
	}
	return fmt.Sprintf("%s %d(%s)@%d", r.Vote, r.Proposal.ID, strings.Join(who, ""), r.Round)
}

// settle lets all boxes see each other until nothing changes, and returns how often that took.
func (w *world) settle(t *testing.T) int {
	t.Helper()
	for round := range 60 {
		before := len(w.steps)
		for _, stalled := range []bool{false, true} {
			for _, box := range w.boxes {
				if !w.burned[box] {
					if problem := w.step(box, w.views(box, func(other string, _ int) int {
						if w.burned[other] {
							return -1
						}
						return 0
					}), stalled); problem != "" {
						t.Fatalf("%s\n%s", problem, strings.Join(w.steps, "\n"))
					}
				}
			}
			if len(w.steps) > before {
				break
			}
		}
		if len(w.steps) == before {
			return round
		}
	}
	t.Fatalf("never settles:\n%s", strings.Join(w.steps, "\n"))
	return 0
}

func (w *world) groups() map[uint64][]string {
	groups := map[uint64][]string{}
	for _, box := range w.boxes {
		if id := w.now(box).Group(); id != 0 && !w.burned[box] {
			groups[id] = append(groups[id], box)
		}
	}
	return groups
}

func TestBoxesThatSeeEachOtherBecomeOneGroup(t *testing.T) {
	for _, row := range []struct{ servers, boxes, members int }{{1, 1, 1}, {3, 3, 3}, {3, 5, 5}, {5, 5, 5}, {3, 2, 0}, {5, 4, 0}} {
		w := newWorld(row.servers, row.boxes)
		w.settle(t)
		groups := w.groups()
		if row.members == 0 {
			if len(groups) != 0 {
				t.Errorf("%+v: groups %v", row, groups)
			}
			continue
		}
		if len(groups) != 1 || len(slices.Collect(maps.Values(groups))[0]) != row.members {
			t.Errorf("%+v: groups %v\n%s", row, groups, strings.Join(w.steps, "\n"))
		}
		for _, p := range w.members {
			if len(p.Members) != row.servers {
				t.Errorf("%+v: proposal of %d", row, len(p.Members))
			}
		}
	}
}

// Long walks by chance, with boxes that burn and new ones, and after each a time of peace in which the site must form.
func TestNeverTwoGroups(t *testing.T) {
	walks := 4000
	if testing.Short() {
		walks = 500
	}
	outcomes := map[string]int{}
	for seed := range walks {
		random := rand.New(rand.NewPCG(uint64(seed), 4))
		servers := []int{3, 3, 3, 5}[random.IntN(4)]
		extra := random.IntN(3)
		w := newWorld(servers, servers+extra)
		burns := random.IntN(servers / 2 * 2)
		for range 30 + random.IntN(120) {
			box := w.boxes[random.IntN(len(w.boxes))]
			if w.burned[box] {
				continue
			}
			stale := random.IntN(3)
			blind := random.IntN(4)
			views := w.views(box, func(_ string, records int) int {
				if random.IntN(5) < blind {
					return -1
				}
				return min(records-1, random.IntN(stale+1))
			})
			for i := range views {
				views[i].Live = views[i].Live && random.IntN(4) > 0
			}
			if problem := w.step(box, views, random.IntN(6) == 0); problem != "" {
				t.Fatalf("seed %d: %s\n%s", seed, problem, strings.Join(w.steps, "\n"))
			}
			if burns > 0 && random.IntN(40) == 0 {
				burns--
				w.burned[w.boxes[random.IntN(len(w.boxes))]] = true
				w.add()
			}
		}
		w.settle(t)
		groups := w.groups()
		if len(w.burned) == 0 {
			if len(groups) != 1 {
				t.Fatalf("seed %d: all boxes are well, and the groups are %v\n%s", seed, groups, strings.Join(w.steps, "\n"))
			}
		}
		outcomes[fmt.Sprintf("%d groups, burned %t", len(groups), len(w.burned) > 0)]++
	}
	t.Logf("outcomes: %v", outcomes)
}

// Every order of events of three boxes and of four, with records of any age, up to a number of changes.
func TestEveryOrderOfEvents(t *testing.T) {
	for _, row := range []struct{ servers, boxes, changes int }{{3, 3, 12}, {3, 4, 6}} {
		if testing.Short() {
			row.changes -= 1
		}
		seen := map[string]bool{}
		queue := []*world{newWorld(row.servers, row.boxes)}
		most := 0
		for len(queue) > 0 {
			w := queue[len(queue)-1]
			queue = queue[:len(queue)-1]
			if len(w.steps) >= row.changes {
				continue
			}
			for _, box := range w.boxes {
				w.eachView(box, func(views []forming.View) {
					for _, stalled := range []bool{false, true} {
						next := w.clone()
						if problem := next.step(box, slices.Clone(views), stalled); problem != "" {
							t.Fatalf("%s\n%s", problem, strings.Join(next.steps, "\n"))
						}
						if len(next.steps) == len(w.steps) {
							continue
						}
						if key := next.key(); !seen[key] {
							seen[key] = true
							most = max(most, len(next.steps))
							queue = append(queue, next)
						}
					}
				})
			}
		}
		t.Logf("%d servers, %d boxes: %d states up to %d changes", row.servers, row.boxes, len(seen), most)
		if len(seen) < 500 {
			t.Errorf("only %d states: the test looks at nothing", len(seen))
		}
	}
}

// eachView goes through all combinations of what a box may see.
func (w *world) eachView(box string, f func([]forming.View)) {
	others := slices.DeleteFunc(slices.Clone(w.boxes), func(b string) bool { return b == box })
	ages := make([]int, len(others))
	for i := range ages {
		ages[i] = -1
	}
	for {
		f(w.views(box, func(other string, _ int) int { return ages[slices.Index(others, other)] }))
		i := 0
		for ; i < len(ages); i++ {
			if ages[i]++; ages[i] < len(w.history[others[i]]) {
				break
			}
			ages[i] = -1
		}
		if i == len(ages) {
			return
		}
	}
}

func (w *world) clone() *world {
	c := *w
	c.history = map[string][]forming.Record{}
	for box, records := range w.history {
		c.history[box] = slices.Clip(records)
	}
	c.ever = map[uint64]map[string]bool{}
	for id, by := range w.ever {
		c.ever[id] = maps.Clone(by)
	}
	c.members = maps.Clone(w.members)
	c.steps = slices.Clip(w.steps)
	return &c
}

// key names a state of the world. Ids of groups are renamed in the order in which they appear.
func (w *world) key() string {
	renamed := map[uint64]int{}
	var b strings.Builder
	for _, box := range w.boxes {
		for _, r := range w.history[box] {
			id := 0
			if r.Proposal != nil {
				if _, ok := renamed[r.Proposal.ID]; !ok {
					renamed[r.Proposal.ID] = len(renamed) + 1
				}
				id = renamed[r.Proposal.ID]
				fmt.Fprintf(&b, "%s%d.%d.%v.%s ", r.Vote, id, r.Round, r.Joined, show(r)[strings.Index(show(r), "("):])
				continue
			}
			fmt.Fprintf(&b, "%d ", r.Round)
		}
		b.WriteString("| ")
	}
	return b.String()
}

// Servers that were put out, and do not reach the site at the moment, begin no other one: neither together, nor with a new box.
func TestServersThatWerePutOutFormNoSite(t *testing.T) {
	for returning := 1; returning <= 3; returning++ {
		w := newWorld(3, 3)
		for _, box := range w.boxes[:returning] {
			w.history[box][0].Returns = true
		}
		w.settle(t)
		if len(w.steps) > 0 {
			t.Errorf("%d that were put out: %v", returning, w.steps)
		}
	}
}

func TestWhatPeopleAreTold(t *testing.T) {
	blank := func(box string) forming.View {
		return forming.View{Record: forming.Record{Box: box}, Name: "n-" + box, Live: true}
	}
	member := func(box string, id uint64) forming.View {
		v := blank(box)
		v.Record = forming.Record{Box: box, Round: 1, Vote: forming.Committed, Proposal: &forming.Proposal{ID: id, Round: 1}, Lived: true}
		return v
	}
	survivor := member("c", 8)
	survivor.Supersedes = []uint64{7}
	returning := blank("c")
	returning.Returns = true
	twin := blank("a")
	twin.Name = "n-b"
	image := func(box string) forming.View { // three boxes from one disk image
		v := blank(box)
		v.Name = "n-b"
		return v
	}
	for _, row := range []struct {
		name  string
		views []forming.View
		want  string
	}{
		{"alone", nil, "1 of 3 servers are here, waiting for the others"},
		{"two", []forming.View{blank("a")}, "2 of 3 servers are here (with n-a), waiting for the others"},
		{"three", []forming.View{blank("a"), blank("c")}, "waiting for n-a to form the datastore cluster"},
		{"one that was put out", []forming.View{blank("a"), returning}, "2 of 3 servers are here (with n-a), waiting for the others; n-c belonged to the site before, and looks for it"},
		{"too many", []forming.View{blank("0"), blank("1"), blank("2"), blank("3")}, "other nodes are taking all server places of the site: n-0 and n-1 and n-2"},
		{"same name", []forming.View{twin, blank("c")}, "another node of the site is called n-b too"},
		{"all of one name", []forming.View{image("c"), image("d")}, "1 of 3 servers are here; these have the name of another node, and cannot take part: n-b and n-b"},
		{"two others of one name", []forming.View{image("0"), image("1")}, "another node of the site is called n-b too"},
		{"a group", []forming.View{member("a", 7)}, "asking to join the site as a server"},
		{"a group and the one that it was", []forming.View{member("a", 7), survivor}, "asking to join the site as a server"},
		{"two groups", []forming.View{member("a", 7), member("c", 8)}, "there are 2 datastore clusters of this site on the network: n-a; n-c"},
	} {
		d := forming.Decide(forming.Input{Self: forming.Record{Box: "b"}, Name: "n-b", Servers: 3, Views: row.views, NewID: 1})
		if d.Wait != row.want {
			t.Errorf("%s: %q", row.name, d.Wait)
		}
	}
}

// Somebody took the group of b for lost and went on with c, or with a snapshot. That is no reason to give up what b has, unless c has it, too.
func TestWhoGivesWay(t *testing.T) {
	member := func(box string, id uint64) forming.View {
		r := forming.Record{Box: box, Round: 1, Vote: forming.Committed, Proposal: &forming.Proposal{ID: id, Round: 1}, Lived: true}
		return forming.View{Record: r, Name: "n-" + box, Live: true, Proven: true}
	}
	with := func(v forming.View, change func(*forming.View)) forming.View { change(&v); return v }
	survivor := with(member("c", 8), func(v *forming.View) {
		v.Supersedes, v.Had, v.Lives = []uint64{7}, map[uint64]forming.Entry{7: {Term: 5, Index: 100}}, true
	})
	lives, unproven := func(v *forming.View) { v.Lives = true }, func(v *forming.View) { v.Proven = false }
	had, more := forming.Entry{Term: 5, Index: 100}, forming.Entry{Term: 5, Index: 101}
	for _, row := range []struct {
		name      string
		committed forming.Entry
		lives     bool
		views     []forming.View
		want      bool
	}{
		{"nobody is here", had, false, nil, false},
		{"its own group", had, false, []forming.View{member("a", 7)}, false},
		{"the survivor had all", had, false, []forming.View{survivor, member("a", 7)}, true},
		{"the survivor was heard once", had, false, []forming.View{with(survivor, func(v *forming.View) { v.Live = false })}, false},
		{"the survivor was cut off, and the others went on", more, true, []forming.View{survivor}, false},
		{"and then the power failed", more, false, []forming.View{survivor, member("a", 7)}, false},
		{"the survivor led, and wrote on alone for a moment", forming.Entry{Term: 6, Index: 90}, false, []forming.View{survivor}, false},
		{"it has heard of a leader since", forming.Entry{Term: 4, Index: 99}, false, []forming.View{survivor}, true},
		{"recovered while all was well", had, true, []forming.View{survivor}, false},
		{"and this one starts again", had, false, []forming.View{survivor, with(member("a", 7), lives)}, false},
		{"an earlier version did not write down what it had", forming.Entry{Index: 1}, false, []forming.View{with(survivor, func(v *forming.View) { v.Had = nil })}, false},
		{"it was put out", more, true, []forming.View{with(member("a", 7), func(v *forming.View) { v.Removed = true })}, true},
		{"somebody with the token says that it was put out", had, false, []forming.View{with(member("a", 7), func(v *forming.View) { v.Removed, v.Proven = true, false })}, false},
		{"somebody with the token claims to be the survivor", had, false, []forming.View{with(survivor, unproven)}, false},
		{"it was put out of another group", more, true, []forming.View{with(member("a", 9), func(v *forming.View) { v.Removed = true })}, false},
	} {
		d := forming.Decide(forming.Input{Self: member("b", 7).Record, Name: "n-b", Servers: 3, Views: row.views, Lives: row.lives, Committed: row.committed})
		if d.Fenced != row.want {
			t.Errorf("%s: %+v", row.name, d)
		}
	}
	// A blank box joins the survivor, but not when the others live.
	for _, row := range []struct {
		old  forming.View
		want uint64
	}{{member("a", 7), 8}, {with(member("a", 7), lives), 0}} {
		if d := forming.Decide(forming.Input{Self: forming.Record{Box: "b"}, Name: "n-b", Servers: 3, Views: []forming.View{row.old, survivor}, NewID: 1}); d.Join != row.want {
			t.Errorf("a blank box: %+v", d)
		}
	}
}
