package rollout_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

var noon = time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)

const hour = time.Hour

// few makes sites of a wave by letters: w waiting, a away for long, l lost a moment ago, c changing, h healthy, r rolled back, f failed,
// t told too long ago to be silent, x failing past the deadline, p pinned, C cut off while changing, b back since a moment ago, o waiting while it
// changes to an older release, O the same and cut off, H and R healthy and rolled back since a minute ago, j judging since half an hour ago, J since three,
// g gone since it was told, G the same after it said that it was well, k that too, of what it had before, v rolled back from what somebody else told it a
// minute ago, n told before a long weekend while it was off, and there since a minute ago, N that and rolled back, d away for more than a week.
func few(wave int, kinds string) []rollout.Site {
	var out []rollout.Site
	for _, k := range kinds {
		s := rollout.Site{Wave: wave, Reachable: !strings.ContainsRune("adlCOgGk", k), Since: noon.Add(-hour), Told: strings.ContainsRune("chrftxCHRjJgGkvnN", k), ToldAt: noon.Add(-time.Minute)}
		switch k {
		case 'l', 'b':
			s.Since = noon.Add(-time.Second)
		case 'h':
			s.Verdict, s.ToldAt = rollout.Healthy, noon.Add(-3*hour)
		case 'r':
			s.Verdict, s.ToldAt = rollout.RolledBack, noon.Add(-3*hour)
		case 'H':
			s.Verdict, s.Given = rollout.Healthy, s.ToldAt
		case 'R':
			s.Verdict, s.Given = rollout.RolledBack, s.ToldAt
		case 'g':
			s.Since, s.ToldAt, s.Given = noon.Add(-hour/2), noon.Add(-hour), noon.Add(-hour)
		case 'G':
			s.Verdict, s.Since, s.ToldAt, s.Given = rollout.Healthy, noon.Add(-hour/2), noon.Add(-hour), noon.Add(-hour)
		case 'k':
			s.Verdict, s.Since, s.ToldAt = rollout.Healthy, noon.Add(-hour/2), noon.Add(-hour)
		case 'n', 'N':
			s.Since, s.ToldAt, s.Given = noon.Add(-time.Minute), noon.Add(-108*hour), noon.Add(-108*hour)
			if k == 'N' {
				s.Verdict = rollout.RolledBack
			}
		case 'd':
			s.Since = noon.Add(-8 * 24 * hour)
		case 'v':
			s.Verdict, s.Given = rollout.RolledBack, noon.Add(-3*hour)
		case 'o', 'O':
			s.Busy = true
		case 'f':
			s.Verdict = rollout.Failed
		case 't':
			s.ToldAt = noon.Add(-hour)
		case 'x':
			s.ToldAt, s.Verdict = noon.Add(-11*time.Minute), rollout.Failing
		case 'j':
			s.Judging, s.ToldAt = true, noon.Add(-hour/2)
		case 'J':
			s.Judging, s.ToldAt, s.Since = true, noon.Add(-3*hour), noon.Add(-4*hour)
		case 'p':
			s.Held = true
		}
		out = append(out, s)
	}
	return out
}

// The distance to a halt is true: with one failure less than it says the rollout goes on, with as many it halts.
func TestHaltAt(t *testing.T) {
	for _, row := range []struct {
		name     string
		halt     rollout.Halt
		forgiven int
		want     int
	}{
		{"a number", rollout.Halt{Failures: 3}, 0, 3},
		{"a share of those that answered", rollout.Halt{FailedPercent: 25}, 0, 5},
		{"a share of the minimum, while fewer have", rollout.Halt{FailedPercent: 25, MinSites: 40}, 0, 10},
		{"the nearer of both", rollout.Halt{Failures: 9, FailedPercent: 10}, 0, 2},
		{"on top of what was forgiven", rollout.Halt{Failures: 3}, 2, 5},
		{"no rule", rollout.Halt{}, 0, 0},
	} {
		policy := rollout.Policy{Waves: []rollout.Wave{{}}, Halt: row.halt, Deadline: hour}
		for failed := row.forgiven; failed <= 20; failed++ {
			sites := few(0, strings.Repeat("r", failed)+strings.Repeat("h", 20-failed)+strings.Repeat("wa", 30))
			st := rollout.Plan(policy, rollout.Status{State: rollout.Running, Forgiven: row.forgiven, Waves: []rollout.WaveState{{Forgiven: row.forgiven}}}, sites, noon).Status
			if st.HaltAt != row.want || st.Failures != failed || (st.State == rollout.Halted) != (row.want > 0 && failed >= row.want) {
				t.Errorf("%s, %d have failed: %s with %d of %d, want a halt at %d", row.name, failed, st.State, st.Failures, st.HaltAt, row.want)
			}
		}
	}
}

func TestPlan(t *testing.T) {
	two := rollout.Policy{Waves: []rollout.Wave{{Name: "canary", AtOnce: 2, Bake: 30 * time.Minute}, {AtOnce: 10}}, Halt: rollout.Halt{FailedPercent: 10, MinSites: 5}, Deadline: 10 * time.Minute, Grace: 2 * time.Minute}
	with := func(change func(*rollout.Policy)) rollout.Policy {
		p := two
		p.Waves = slices.Clone(two.Waves)
		change(&p)
		return p
	}
	baked := []rollout.WaveState{{Started: noon.Add(-2 * hour), BakeUntil: noon}, {}}
	three := with(func(p *rollout.Policy) { p.Waves = append(p.Waves, rollout.Wave{}) })
	for _, row := range []struct {
		name   string
		policy rollout.Policy
		before rollout.Status
		sites  []rollout.Site
		state  rollout.State
		wave   int
		told   int
	}{
		{"the first of the first wave, as many as may", two, rollout.Status{}, append(few(0, "wwww"), few(1, "www")...), rollout.Running, 0, 2},
		{"one place is taken", two, rollout.Status{}, few(0, "cwww"), rollout.Running, 0, 1},
		{"who is cut off keeps his place until the deadline", two, rollout.Status{}, few(0, "Ccww"), rollout.Running, 0, 0},
		{"no bound", with(func(p *rollout.Policy) { p.Waves[0].AtOnce = 0 }), rollout.Status{}, few(0, "wwwww"), rollout.Running, 0, 5},
		{"nobody else while it bakes", two, rollout.Status{}, append(few(0, "hhhh"), few(1, "www")...), rollout.Baking, 0, 0},
		{"it has baked", two, rollout.Status{Waves: baked}, append(few(0, "hhhh"), few(1, "www")...), rollout.Running, 1, 3},
		{"a person lets it pass", with(func(p *rollout.Policy) { p.Promote = 1 }), rollout.Status{}, append(few(0, "chw"), few(1, "www")...), rollout.Running, 1, 4},
		{"approval is asked for", with(func(p *rollout.Policy) { p.Waves[0].Approval = true }), rollout.Status{Waves: baked}, append(few(0, "hh"), few(1, "www")...), rollout.AwaitingApproval, 0, 0},
		{"and although its site was suspended, or is gone", with(func(p *rollout.Policy) { p.Waves[0].Approval = true }), rollout.Status{}, append(few(0, "p"), few(1, "www")...), rollout.AwaitingApproval, 0, 0},
		{"but not for nobody", with(func(p *rollout.Policy) { p.Waves[0].Approval = true }), rollout.Status{}, few(0, "p"), rollout.Done, 1, 0},
		{"it bakes on although its sites were suspended", two, rollout.Status{Waves: []rollout.WaveState{{BakeUntil: noon.Add(hour)}, {}}}, append(few(0, "pp"), few(1, "www")...), rollout.Baking, 0, 0},
		{"what may cut sites off goes no further", two, rollout.Status{}, append(few(0, "ggg"), few(1, "www")...), rollout.Waiting, 0, 0},
		{"also when they were well before", two, rollout.Status{Waves: baked}, append(few(0, "GGGa"), few(1, "www")...), rollout.Waiting, 0, 0},
		{"nor to others of the wave", two, rollout.Status{}, few(0, "gggww"), rollout.Waiting, 0, 0},
		{"while some may still answer it is only not told to more", two, rollout.Status{}, few(0, "gggCww"), rollout.Running, 0, 0},
		{"in the last wave a person lets it go on", with(func(p *rollout.Policy) { p.Promote = 2 }), rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hh"), few(1, "gggww")...), rollout.Running, 1, 2},
		{"one that answers is enough", two, rollout.Status{Waves: baked}, append(few(0, "gGGH"), few(1, "www")...), rollout.Running, 1, 3},
		{"but not one that had it before", two, rollout.Status{Waves: baked}, append(few(0, "gGGh"), few(1, "www")...), rollout.Waiting, 0, 0},
		{"a canary of one that is gone has shown nothing", two, rollout.Status{Waves: baked}, append(few(0, "Gaa"), few(1, "www")...), rollout.Waiting, 0, 0},
		{"nor one that was judged again", two, rollout.Status{Waves: baked}, append(few(0, "ka"), few(1, "www")...), rollout.Waiting, 0, 0},
		{"another that is is enough", two, rollout.Status{Waves: baked}, append(few(0, "kkkh"), few(1, "www")...), rollout.Running, 1, 3},
		{"others of its wave may try it", two, rollout.Status{}, append(few(0, "gww"), few(1, "www")...), rollout.Running, 0, 2},
		{"two may just have closed, when others do well", three, rollout.Status{Wave: 1, Waves: baked}, append(append(few(0, "H"), few(1, "gGaa")...), few(2, "www")...), rollout.Running, 2, 3},
		{"or a person", with(func(p *rollout.Policy) { p.Promote = 1 }), rollout.Status{}, append(few(0, "ggg"), few(1, "www")...), rollout.Running, 1, 3},
		{"who is away does not block", two, rollout.Status{Waves: baked}, append(few(0, "haa"), few(1, "ww")...), rollout.Running, 1, 2},
		{"who was just lost is waited for", two, rollout.Status{Waves: baked}, append(few(0, "hl"), few(1, "ww")...), rollout.Running, 0, 0},
		{"nobody is given up while many come back", two, rollout.Status{Waves: baked}, append(few(0, "haa"), few(1, "bbbb")...), rollout.Running, 0, 0},
		{"who comes back late has his turn", two, rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hw"), few(1, "hc")...), rollout.Running, 1, 1},
		{"nobody answers at all", two, rollout.Status{}, append(few(0, "aa"), few(1, "aaa")...), rollout.Waiting, 0, 0},
		{"nobody of the wave has been there for long, others can try", two, rollout.Status{}, append(few(0, "dd"), few(1, "www")...), rollout.Running, 1, 3},
		{"a wave whose shops are closed waits until they open", two, rollout.Status{}, append(few(0, "da"), few(1, "www")...), rollout.Waiting, 0, 0},
		{"also when those before it did well", three, rollout.Status{Wave: 1, Waves: baked}, append(append(few(0, "H"), few(1, "aaaaa")...), few(2, "www")...), rollout.Waiting, 1, 0},
		{"or until a person lets it pass", with(func(p *rollout.Policy) { p.Promote = 1 }), rollout.Status{}, append(few(0, "aa"), few(1, "www")...), rollout.Running, 1, 3},
		{"after the last wave nobody is left to wait for it", two, rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hh"), few(1, "aaa")...), rollout.Done, 1, 0},
		{"unless nobody has tried it", two, rollout.Status{Wave: 1, Waves: baked}, append(few(1, "aaa"), few(rollout.Later, "www")...), rollout.Waiting, 1, 0},
		{"one that never comes back keeps it from nobody else", two, rollout.Status{}, append(few(0, "d"), few(rollout.Later, "www")...), rollout.Done, 1, 3},
		{"the first failure of many to come does not halt", with(func(p *rollout.Policy) { p.Halt.MinSites = 20 }), rollout.Status{}, few(0, "rwwwwwwwww"), rollout.Running, 0, 2},
		{"too many to be saved halt before the minimum", with(func(p *rollout.Policy) { p.Halt.MinSites = 20 }), rollout.Status{}, few(0, "rrwwwwwwww"), rollout.Halted, 0, 0},
		{"a wave of one that fails", two, rollout.Status{}, append(few(0, "f"), few(1, "wwww")...), rollout.Halted, 0, 0},
		{"a number of failures", with(func(p *rollout.Policy) { p.Halt = rollout.Halt{Failures: 2} }), rollout.Status{}, few(0, "frwwww"), rollout.Halted, 0, 0},
		{"below the number", with(func(p *rollout.Policy) { p.Halt = rollout.Halt{Failures: 3} }), rollout.Status{}, few(0, "frwwww"), rollout.Running, 0, 2},
		{"who says nothing has failed", two, rollout.Status{}, few(0, "twwwww"), rollout.Halted, 0, 0},
		{"who still judges may wait for images", two, rollout.Status{}, few(0, "jwwwww"), rollout.Running, 0, 1},
		{"but not for ever", two, rollout.Status{}, few(0, "Jwwwww"), rollout.Halted, 0, 0},
		{"who cannot apply it has failed at the deadline", two, rollout.Status{}, few(0, "xwwwww"), rollout.Halted, 0, 0},
		{"who is away has not failed", two, rollout.Status{}, few(0, "aaaaaaaww"), rollout.Running, 0, 2},
		{"a wave is judged by itself", two, rollout.Status{Wave: 1, Waves: baked}, append(few(0, strings.Repeat("h", 1000)), few(1, "rrrwwwww")...), rollout.Halted, 1, 0},
		{"held", with(func(p *rollout.Policy) { p.Hold = true }), rollout.Status{}, few(0, "wwww"), rollout.Held, 0, 0},
		{"halted stays halted", with(func(p *rollout.Policy) { p.Hold = true }), rollout.Status{State: rollout.Halted}, few(0, "hhhhw"), rollout.Halted, 0, 0},
		{"resumed: what failed is forgiven", two, rollout.Status{State: rollout.Halted}, few(0, "rrwww"), rollout.Running, 0, 2},
		{"fails on after that", two, rollout.Status{State: rollout.Running, Forgiven: 1, Waves: []rollout.WaveState{{Forgiven: 1}, {}}}, few(0, "rrww"), rollout.Halted, 0, 0},
		{"all have it", two, rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hh"), few(1, "hhh")...), rollout.Done, 1, 0},
		{"who comes later waits until it is approved", two, rollout.Status{Wave: 1, Waves: baked}, append(few(1, "hc"), few(rollout.Later, "ww")...), rollout.Running, 1, 0},
		{"and gets it then", two, rollout.Status{State: rollout.Done, Wave: 1}, append(few(1, "hh"), few(rollout.Later, "wwa")...), rollout.Done, 1, 2},
		{"with a bound", with(func(p *rollout.Policy) { p.Waves[1].AtOnce = 1 }), rollout.Status{State: rollout.Done, Wave: 1}, append(few(1, "hh"), few(rollout.Later, "wwa")...), rollout.Done, 1, 1},
		{"pinned ones are left alone", two, rollout.Status{State: rollout.Done, Wave: 1}, few(rollout.Later, "pw"), rollout.Done, 1, 1},
		{"undone: all at once, those away too", with(func(p *rollout.Policy) { p.Undo = true }), rollout.Status{Wave: 1, State: rollout.Halted}, append(few(0, "wwa"), few(1, "hh")...), rollout.Undone, 1, 3},
		{"superseded", with(func(p *rollout.Policy) { p.Superseded = true }), rollout.Status{}, few(0, "www"), rollout.Superseded, 0, 0},
		{"nothing to wait for", rollout.Policy{Waves: []rollout.Wave{{}}, Immediate: true, Deadline: hour}, rollout.Status{}, append(few(0, "wwa"), few(rollout.Later, "a")...), rollout.Done, 0, 4},
		{"the last wave is judged although it is promoted", with(func(p *rollout.Policy) { p.Promote = 2 }), rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hh"), few(1, "cwwwwwwwwwwww")...), rollout.Running, 1, 9},
		{"and halts", with(func(p *rollout.Policy) { p.Promote = 2 }), rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hh"), few(1, "rrwwwwwwwwwww")...), rollout.Halted, 1, 0},
		{"it does not bake or ask then", with(func(p *rollout.Policy) { p.Promote, p.Waves[1].Bake, p.Waves[1].Approval = 2, hour, true }), rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hh"), few(1, "hhh")...), rollout.Done, 1, 0},
		{"who is left of a promoted wave is waited for", with(func(p *rollout.Policy) { p.Promote = 1 }), rollout.Status{Wave: 1, Waves: baked}, append(few(0, "hc"), few(1, "hhh")...), rollout.Running, 1, 0},
		{"who changes to an older release takes a place, and needs no other", two, rollout.Status{}, append(few(0, "wwo"), few(1, "O")...), rollout.Running, 0, 1},
		{"so a fix is not waited for", two, rollout.Status{}, few(0, "woooo"), rollout.Running, 0, 4},
		{"who came after it was done is judged by himself", two, rollout.Status{State: rollout.Done, Wave: 1, Since: noon.Add(-hour)}, append(few(1, strings.Repeat("h", 1000)), few(1, "RRRHww")...), rollout.Halted, 1, 0},
		{"who opens after a long weekend begins then", two, rollout.Status{State: rollout.Done, Wave: 1, Since: noon.Add(-109 * hour)}, few(1, "hhhnnnnn"), rollout.Done, 1, 0},
		{"and is judged", two, rollout.Status{State: rollout.Done, Wave: 1, Since: noon.Add(-109 * hour)}, few(1, "hhhNNNnn"), rollout.Halted, 1, 0},
		{"so does one that was told just before it closed", two, rollout.Status{}, few(0, "nwwww"), rollout.Running, 0, 1},
		{"two are just two", two, rollout.Status{State: rollout.Done, Wave: 1, Since: noon.Add(-hour)}, append(few(1, strings.Repeat("h", 1000)), few(1, "RRww")...), rollout.Done, 1, 2},
		{"who failed before it was done does not count again", two, rollout.Status{State: rollout.Done, Wave: 1, Since: noon.Add(-hour)}, few(1, "hhhrrrrrrrrww"), rollout.Done, 1, 2},
		{"who fails with what somebody else told him since does not count", two, rollout.Status{State: rollout.Done, Wave: 1, Since: noon.Add(-hour)}, few(1, "hhhvvvvww"), rollout.Done, 1, 2},
		{"nobody to bring it to", two, rollout.Status{}, nil, rollout.Done, 1, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			act := rollout.Plan(row.policy, row.before, row.sites, noon)
			if act.Status.State != row.state || act.Status.Wave != row.wave || len(act.Tell) != row.told {
				t.Errorf("%s in wave %d, told %d: %s\n%+v", act.Status.State, act.Status.Wave, len(act.Tell), act.Status.Message, act.Status)
			}
			if act.Hold != (row.state == rollout.Halted && !row.policy.Hold) || act.Status.Message == "" && row.state != "" {
				t.Errorf("hold %t, message %q", act.Hold, act.Status.Message)
			}
			if act.Status.State == rollout.Waiting && !strings.Contains(act.Status.Message, "when a person promotes it") {
				t.Errorf("the message does not say how it goes on: %s", act.Status.Message)
			}
			if sum := act.Status.Totals; sum.Sites != sum.Waiting+sum.Changing+sum.Healthy+sum.RolledBack+sum.Failed+sum.Unreachable {
				t.Errorf("a site is lost in %+v", sum)
			}
		})
	}
}

func TestAssign(t *testing.T) {
	sites := make([]rollout.Candidate, 1000)
	for i := range sites {
		sites[i] = rollout.Candidate{Name: fmt.Sprintf("store-%04d", i), Labels: map[string]string{"region": []string{"north", "south"}[i%2]}}
		if i < 20 {
			sites[i].Cohorts = []string{"lab"}
		}
	}
	north, err := labels.Parse("region=north")
	if err != nil {
		t.Fatal(err)
	}
	waves := []rollout.Choice{{Cohort: "lab"}, {Count: 5}, {Percent: 10}, {Sites: north, Percent: 50}, {}}
	order, wave := rollout.Assign(waves, sites, "r-000001")
	got := make([]int, len(waves)+1)
	for i, name := range order {
		got[wave[name]]++
		if i > 0 && wave[name] < wave[order[i-1]] {
			t.Fatal("not in the order of waves")
		}
	}
	if want := []int{20, 5, 75, 250, 650, 0}; !slices.Equal(got, want) {
		t.Errorf("waves of %v, want %v", got, want)
	}
	again, _ := rollout.Assign(waves, sites, "r-000001")
	other, _ := rollout.Assign(waves, sites, "r-000002")
	if !slices.Equal(order, again) || slices.Equal(order[20:25], other[20:25]) {
		t.Error("the draw depends on something else than the seed")
	}
}

// Those that have it already take places like those that are to get it. When none of them would try what is new, one more shop does.
func TestAssignThoseThatHaveIt(t *testing.T) {
	for _, row := range []struct {
		name    string
		untried func(i int) bool
		others  int
	}{
		{"only the waves are others", func(int) bool { return false }, 0},
		{"other values for shops that do not try it", func(i int) bool { return i >= 90 }, 1},
		{"and for one that does", func(i int) bool { return i == 3 || i >= 90 }, 0},
	} {
		sites := make([]rollout.Candidate, 100)
		for i := range sites {
			sites[i] = rollout.Candidate{Name: fmt.Sprint(i), Tries: i < 4, Has: i < 4 && !row.untried(i), Untried: row.untried(i)}
		}
		order, wave := rollout.Assign([]rollout.Choice{{Count: 4}, {}}, sites, "r-000001")
		tries, others := 0, 0
		for i, s := range sites {
			switch {
			case wave[s.Name] > 0:
			case s.Tries:
				tries++
			case row.untried(i):
				others++
			}
		}
		if tries != 4 || others != row.others || wave[order[4+row.others]] == 0 || len(order) != len(sites) {
			t.Errorf("%s: the first wave has %d that try it and %d others: %v", row.name, tries, others, order[:6])
		}
	}
}

// A release that comes while another is on its way begins with the sites that have that: no other shops try out what may be wrong.
func TestTheSameTryAgain(t *testing.T) {
	sites := make([]rollout.Candidate, 100)
	for i := range sites {
		sites[i] = rollout.Candidate{Name: fmt.Sprintf("store-%04d", i), Tries: i%10 == 3}
	}
	order, wave := rollout.Assign([]rollout.Choice{{Count: 5}, {Percent: 10}, {}}, sites, "r-000001")
	for i, name := range order {
		if tries := strings.HasSuffix(name, "3"); tries != (i < 10) || tries && wave[name] > 1 {
			t.Errorf("%s is told as number %d, in wave %d", name, i+1, wave[name])
		}
	}
}

// Plan takes time in proportion to the number of sites: the mark is a second for a hundred thousand.
func BenchmarkPlan(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			p := rollout.Policy{Waves: []rollout.Wave{{AtOnce: 100}, {AtOnce: 1000}, {AtOnce: 5000}}, Halt: rollout.Halt{FailedPercent: 10}, Deadline: 10 * time.Minute, Grace: time.Minute}
			kinds := "hhhhhhhhwacr"
			sites := make([]rollout.Site, n)
			for i := range sites {
				sites[i] = few(i*3/n, string(kinds[i%len(kinds)]))[0]
			}
			st := rollout.Status{State: rollout.Running, Wave: 1}
			b.ReportAllocs()
			for b.Loop() {
				rollout.Plan(p, st, sites, noon)
			}
		})
	}
}
