package rollout

import (
	"cmp"
	"hash/fnv"
	"slices"

	"k8s.io/apimachinery/pkg/labels"
)

// Choice is which sites a wave takes, of those that no wave before has taken.
type Choice struct {
	Sites   labels.Selector // nil: all
	Cohort  string
	Percent int // of those chosen; without selector and cohort, of all, those of the waves before counted
	Count   int
}

// Candidate is a site that a rollout is for.
type Candidate struct {
	Name    string
	Labels  map[string]string
	Cohorts []string
	Away    bool // it cannot be reached
	Tries   bool // it has a release that did not go to all
	Has     bool // nothing is new for it: it tries just this already
	Untried bool // no site tries what it is to get, although others try the release: its values are other ones, or its variant
	// Postponed sites are on hold or have no window soon, so a wave needs another site besides.
	Postponed bool
}

func (c *Candidate) canTry() bool { return !c.Away && !c.Postponed }

// Assign gives each site a wave, and returns them in the order in which they are told. Sites that no wave takes are in the one after the last.
// Who is among the first of a part depends on the seed, so that it is not always the same shops: the name of the release. But those that try out
// another release come before all others, and take places although they have it already: a fix is for them, and pushes one after the other are to hit no
// more shops than one. When none of a part can be reached, or none that can would try what is new, one other shop joins it.
func Assign(waves []Choice, sites []Candidate, seed string) (order []string, wave map[string]int) {
	type ranked struct {
		*Candidate
		first int
		rank  uint64
		wave  int
	}
	all := make([]ranked, len(sites))
	for i := range sites {
		first := 2
		switch s := &sites[i]; {
		case s.Has:
			first = 1
		case s.Tries:
			first = 0
		}
		all[i] = ranked{&sites[i], first, rankOf(seed, sites[i].Name), len(waves)}
	}
	slices.SortFunc(all, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.rank, b.rank), cmp.Compare(a.Name, b.Name))
	})
	taken := 0
	for n, w := range waves {
		var free []int
		chosen := 0
		for i := range all {
			if w.Sites != nil && !w.Sites.Matches(labels.Set(all[i].Labels)) || w.Cohort != "" && !slices.Contains(all[i].Cohorts, w.Cohort) {
				continue
			}
			chosen++
			if all[i].wave == len(waves) {
				free = append(free, i)
			}
		}
		most := len(free)
		switch {
		case w.Count > 0:
			most = w.Count
		case w.Percent > 0 && w.Sites == nil && w.Cohort == "":
			most = (w.Percent*len(sites)+99)/100 - taken
		case w.Percent > 0:
			most = (w.Percent*chosen + 99) / 100
		}
		most = min(max(most, 0), len(free))
		i := slices.IndexFunc(free, func(i int) bool { return all[i].canTry() && all[i].Untried })
		if i < 0 {
			i = slices.IndexFunc(free, func(i int) bool { return all[i].canTry() })
		}
		if most > 0 && i >= most {
			free[most], free[i] = free[i], free[most]
			most++
		}
		for _, i := range free[:most] {
			all[i].wave = n
			taken++
		}
	}
	slices.SortStableFunc(all, func(a, b ranked) int { return cmp.Compare(a.wave, b.wave) })
	wave = make(map[string]int, len(all))
	order = make([]string, 0, len(all))
	for _, s := range all {
		wave[s.Name] = s.wave
		order = append(order, s.Name)
	}
	return order, wave
}

// InCohort tells whether a site is among the part of a cohort's sites that it takes, always the same ones.
func InCohort(cohort, site string, percent int) bool {
	return percent == 0 || percent >= 100 || rankOf(cohort, site)%10_000 < uint64(percent)*100 //nolint:gosec // 1 to 99
}

func rankOf(seed, name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(seed))
	h.Write([]byte{0})
	h.Write([]byte(name))
	// The last bytes of names that count up barely move the high bits of this hash: mix.
	x := h.Sum64()
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
