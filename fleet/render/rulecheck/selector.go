// Package rulecheck finds rules that are valid and unlikely to do what their author meant: a selector that matches no
// site, or a window that never opens. The hub and `atoll fleet plan` share it.
package rulecheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/config"
)

// Site is what decides whether and when a rule applies to a site.
type Site struct {
	Name     string
	Labels   labels.Set
	TimeZone string
}

// Selector says that a selector matches none of the sites and names the near miss, or that it misses sites only by
// letter case or a typo. Otherwise it returns "".
func Selector(selector labels.Selector, sites []Site) string {
	if slices.ContainsFunc(sites, func(s Site) bool { return selector.Matches(s.Labels) }) {
		return cmp.Or(missedByCase(selector, sites), missedByTypo(selector, sites))
	}
	const text = "selects no site"
	terms, _ := selector.Requirements()
	if len(sites) == 0 || len(terms) == 0 {
		return text
	}
	for i, term := range terms {
		if !slices.ContainsFunc(sites, func(s Site) bool { return term.Matches(s.Labels) }) {
			return text + ": " + nearMiss(term, sites)
		}
		for _, other := range terms[:i] {
			if other.Key() == term.Key() && wantsValue(other) && wantsValue(term) {
				return fmt.Sprintf(`%s: a comma means "and"; did you mean %s in (%s)?`,
					text, term.Key(), strings.Join(other.Values().Union(term.Values()).List(), ","))
			}
		}
	}
	return fmt.Sprintf("%s: none matches all of %s", text, selector)
}

// missedByCase finds the one region=South among many region=south, which would stay outside a freeze unnoticed.
func missedByCase(selector labels.Selector, sites []Site) string {
	terms, _ := selector.Requirements()
	for _, term := range terms {
		wanted := term.ValuesUnsorted()
		for _, site := range sites {
			value := site.Labels[term.Key()]
			near := slices.IndexFunc(wanted, func(w string) bool { return strings.EqualFold(w, value) })
			if near >= 0 && !slices.Contains(wanted, value) {
				return fmt.Sprintf("names %s=%s, but site %s has %[1]s=%[4]s; letter case counts", term.Key(), wanted[near], site.Name, value)
			}
		}
	}
	return ""
}

// missedByTypo finds the nroth of `region in (south,nroth)`, which the sites in the south would hide.
func missedByTypo(selector labels.Selector, sites []Site) string {
	terms, _ := selector.Requirements()
	for _, term := range terms {
		known := sets.New[string]()
		for _, site := range sites {
			known.Insert(site.Labels[term.Key()])
		}
		wanted := sets.New(term.ValuesUnsorted()...)
		for _, value := range sets.List(wanted.Difference(known)) {
			if near := Misspelt(value, sets.List(known.Difference(wanted))); near != "" {
				return fmt.Sprintf("names %s=%s, which no site has; did you mean %s?", term.Key(), value, near)
			}
		}
	}
	return ""
}

func wantsValue(term labels.Requirement) bool {
	return slices.Contains([]selection.Operator{selection.Equals, selection.DoubleEquals, selection.In}, term.Operator())
}

// nearMiss explains a term that no site matches.
func nearMiss(term labels.Requirement, sites []Site) string {
	key, wanted := term.Key(), term.Values().List()
	keys, values, holders := sets.New[string](), sets.New[string](), sets.New[string]()
	named := ""
	for _, site := range sites {
		if site.Name == key || slices.Contains(wanted, site.Name) {
			named = site.Name
		}
		for k, v := range site.Labels {
			keys.Insert(k)
			if k == key {
				values.Insert(v)
			} else if v == key {
				holders.Insert(k)
			}
		}
	}
	switch {
	case len(values) > 0:
		known := sets.List(values)
		for _, value := range wanted {
			if near := config.Nearest(value, known); near != "" && wantsValue(term) {
				return fmt.Sprintf("did you mean %s=%s?", key, near)
			}
		}
		return fmt.Sprintf("the label %s is %s", key, prose.Truncate(strings.Join(known, " or "), 100))
	case named != "":
		return named + " is the name of a site, and a selector matches labels; give the site a label and select that"
	case len(holders) > 0:
		return fmt.Sprintf("did you mean %s=%s?", sets.List(holders)[0], key)
	}
	if near := config.Nearest(key, sets.List(keys)); near != "" {
		return fmt.Sprintf("did you mean the label %s?", near)
	}
	return "none has the label " + key
}
