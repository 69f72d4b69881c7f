package importer

import (
	"testing"

	"k8s.io/apimachinery/pkg/labels"
)

func TestEachSiteMatchesOnlyItsFirstSelector(t *testing.T) {
	parse := func(text string) labels.Selector {
		s, err := labels.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	selectors := []string{"a=1", "a!=1", "a", "!a", "a in (1,2),b=1", "a notin (1,2),b", "a,a!=2,!b", "a=1,a=2", ""}
	sites := []labels.Set{{}, {"a": "1"}, {"a": "2"}, {"a": "3"}, {"b": "1"}, {"a": "1", "b": "1"}, {"a": "2", "b": "2"}, {"a": "3", "b": "1"}}
	for _, first := range selectors {
		for _, second := range selectors {
			rest, taken := []siteSet{{}}, map[int]bool{}
			for _, text := range []string{first, second, ""} {
				requirements, _ := parse(text).Requirements()
				var sets []siteSet
				sets, rest = split(rest, requirements)
				for i, site := range sites {
					got, want := 0, 0
					if !taken[i] && parse(text).Matches(site) {
						want, taken[i] = 1, true
					}
					for _, s := range sets {
						if parse(s.String()).Matches(site) {
							got++
						}
					}
					if got != want {
						t.Errorf("%q, then %q: site %v matches %d of %v, want %d", first, second, site, got, sets, want)
					}
				}
			}
		}
	}
}
