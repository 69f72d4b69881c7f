package rollout_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// branch is a small fleet and an app of it whose release waits for approval after the first wave, while people go on pushing.
type branch struct {
	rnd     *rand.Rand
	now     time.Time
	choices []rollout.Choice
	policy  rollout.Policy
	shops   []*branchShop
	version int
	values  [3]int // of groups of shops
	pushes  int
	wide    bool // the app is for the shops of the south too

	order  []string
	wave   map[string]int
	status rollout.Status
}

type branchShop struct {
	rollout.Site
	name  string
	group int
	south bool
	has   string // the app with its values
	tries bool   // that was never approved
}

// wants is what the newest commit has for a shop.
func (b *branch) wants(s *branchShop) string {
	if s.south && !b.wide {
		return ""
	}
	return fmt.Sprint(b.version, b.values[s.group])
}

// push makes the next rollout as the hub does: what changes an app or values of a group begins anew, all else goes on where it was.
func (b *branch) push() string {
	what := []string{"something else", "a new version", "other values for a group", "more shops"}[b.rnd.IntN(4)]
	b.pushes++
	anew := false
	if b.wave == nil { // nothing is on its way
		what = "a new version"
	}
	switch what {
	case "a new version":
		b.version, anew = b.version+1, true
	case "other values for a group":
		b.values[b.rnd.IntN(len(b.values))]++
		anew = true
	case "more shops":
		b.wide = true
	}
	tried := map[string]bool{}
	for _, s := range b.shops {
		tried[s.has] = tried[s.has] || s.tries
	}
	var sites []rollout.Candidate
	for _, s := range b.shops {
		if has := b.wants(s) == s.has; !has || anew && s.tries {
			sites = append(sites, rollout.Candidate{Name: s.name, Away: !s.Reachable, Tries: s.tries, Has: has, Untried: !tried[b.wants(s)]})
		}
		s.Told = s.Told && !s.Reachable && !anew // of another name for what they have those that are off do not hear
		if anew {
			s.Given = time.Time{}
		}
	}
	if anew {
		b.order, b.wave = rollout.Assign(b.choices, sites, fmt.Sprint(b.pushes))
		b.status = rollout.Status{}
	} else {
		b.order, b.wave = widen(b.order, b.wave, len(b.choices)-1, sites)
	}
	return what
}

// open lets an hour pass, after which some shops are off, and others there again.
func (b *branch) open() {
	b.now = b.now.Add(hour)
	for _, s := range b.shops {
		if is := b.rnd.IntN(4) > 0; is != s.Reachable {
			s.Reachable, s.Since = is, b.now.Add(-hour/2)
		}
	}
}

// tried tells whether a shop has run the newest version.
func (b *branch) tried() bool {
	return slices.ContainsFunc(b.shops, func(s *branchShop) bool { return strings.HasPrefix(s.has, fmt.Sprint(b.version, " ")) })
}

// settle lets the rollout go as far as it does by itself. All shops do well, and say so at once.
func (b *branch) settle(t *testing.T, where string) {
	byName := map[string]*branchShop{}
	for _, s := range b.shops {
		s.Wave, byName[s.name] = rollout.Later, s
	}
	ordered := make([]*branchShop, 0, len(b.shops))
	for _, name := range b.order {
		byName[name].Wave = b.wave[name]
		ordered = append(ordered, byName[name])
	}
	for _, s := range b.shops {
		if s.Wave == rollout.Later {
			ordered = append(ordered, s)
		}
	}
	for {
		sites := make([]rollout.Site, len(ordered))
		for i, s := range ordered {
			sites[i] = s.Site
		}
		act := rollout.Plan(b.policy, b.status, sites, b.now)
		b.status = act.Status
		if len(act.Tell) == 0 {
			return
		}
		for _, i := range act.Tell {
			s := ordered[i]
			if s.has != b.wants(s) {
				if s.Wave == rollout.Later {
					t.Fatalf("%s: %s gets %q, and is in no wave", where, s.name, b.wants(s))
				}
				s.has, s.tries, s.Given = b.wants(s), true, b.now
			}
			s.Told, s.ToldAt, s.Verdict = true, b.now, rollout.Healthy
		}
	}
}

// Whatever is pushed while a release waits for approval, hardly more shops try it out than its first wave takes: one more for each group that got other
// values. And nobody gets anything outside the waves. With shops that are off now and then it may be more, but it is never asked for approval of what
// nobody has tried.
func TestPushesBeforeAnApproval(t *testing.T) {
	for seed := range uint64(500) {
		b := &branch{rnd: rand.New(rand.NewPCG(seed, 2)), now: noon}
		off := seed%2 == 1
		first := 1 + b.rnd.IntN(6)
		b.choices = []rollout.Choice{{Count: first}, {Percent: 50}, {}}
		b.policy.Waves = []rollout.Wave{{Approval: true, AtOnce: b.rnd.IntN(3)}, {}, {}}
		for i := range 60 {
			s := &branchShop{name: fmt.Sprintf("store-%02d", i), group: b.rnd.IntN(len(b.values)), south: i%3 == 0}
			s.Reachable, s.Since = true, noon.Add(-hour)
			b.shops = append(b.shops, s)
		}
		b.version = 1
		for range 2 {
			for range 20 {
				if off {
					b.open()
				}
				what := b.push()
				where := fmt.Sprintf("seed %d, push %d of %s", seed, b.pushes, what)
				b.settle(t, where)
				try := 0
				for _, s := range b.shops {
					if s.tries {
						try++
					}
				}
				if off && !b.tried() && b.status.State != rollout.Waiting {
					t.Fatalf("%s: %s, and nobody has tried it out", where, b.status.State)
				}
				if !off && (b.status.State != rollout.AwaitingApproval || try > first+len(b.values)) {
					t.Fatalf("%s: %s, and %d shops try it out, of a first wave of %d", where, b.status.State, try, first)
				}
			}
			b.policy.Promote = len(b.choices)
			b.settle(t, fmt.Sprintf("seed %d, approved", seed))
			b.policy.Promote = 0
			for _, s := range b.shops {
				if s.has != b.wants(s) {
					t.Fatalf("seed %d: %s has %q, not %q: %s", seed, s.name, s.has, b.wants(s), b.status.State)
				}
				s.tries = false
			}
			b.wave = nil
		}
	}
}

// widen adds the sites that a rollout is for since it began to its last wave: they are told after all others, and judged like them.
func widen(order []string, wave map[string]int, last int, sites []rollout.Candidate) ([]string, map[string]int) {
	order, wave = slices.Clone(order), maps.Clone(wave)
	for _, s := range sites {
		if _, member := wave[s.Name]; !member {
			order, wave[s.Name] = append(order, s.Name), last
		}
	}
	return order, wave
}
