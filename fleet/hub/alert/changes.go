package alert

import (
	"cmp"
	"slices"
)

// Change is the beginning or the end of one alert at one site.
type Change struct {
	Site, Type string
	Text       string // of the site's first problem in the alert
	Firing     bool
}

// Affected records which alerts fire at which sites.
type Affected map[alertAtSite]Change

type alertAtSite struct{ id, site string }

// Affected needs only what is stored, so a restarted hub finds no change in the alerts that it has loaded.
func (s *State) Affected() Affected {
	all := Affected{}
	for _, g := range s.Groups {
		for _, m := range slices.Backward(g.Members) {
			if m.Site != "" {
				all[alertAtSite{g.ID, m.Site}] = Change{Site: m.Site, Type: m.Type, Text: m.Text, Firing: true}
			}
		}
	}
	return all
}

// Since returns what has changed, by site, and at each site the ends first.
func (a Affected) Since(before Affected) []Change {
	var changes []Change
	for key, c := range before {
		if _, still := a[key]; !still {
			c.Firing = false
			changes = append(changes, c)
		}
	}
	for key, c := range a {
		if _, known := before[key]; !known {
			changes = append(changes, c)
		}
	}
	order := map[bool]int{true: 1}
	slices.SortFunc(changes, func(x, y Change) int {
		return cmp.Or(cmp.Compare(x.Site, y.Site), order[x.Firing]-order[y.Firing], cmp.Compare(x.Type, y.Type), cmp.Compare(x.Text, y.Text))
	})
	return changes
}
