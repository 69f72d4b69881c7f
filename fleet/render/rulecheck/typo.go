package rulecheck

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/atollhq/atoll/pkg/config"
)

// TypoRemedy goes with the result of Typo.
const TypoRemedy = "correct the name; if it is meant, first create what it names, or list both spellings with `KEY in (A,B)`"

// Typo is Selector for the mistakes that are sure enough to refuse: the selector nearly matches. One that resembles no
// label may be for sites that are yet to come, and gets "".
func Typo(selector labels.Selector, sites []Site) string {
	keys, values, names := sets.New[string](), sets.New[string](), sets.New[string]()
	for _, site := range sites {
		names.Insert(site.Name)
		for key, value := range site.Labels {
			keys.Insert(key)
			values.Insert(value)
		}
	}
	terms, _ := selector.Requirements()
	mistaken := missedByCase(selector, sites) != "" || missedByTypo(selector, sites) != ""
	for i, term := range terms {
		key := term.Key()
		if !keys.Has(key) && !term.Matches(labels.Set{}) {
			mistaken = mistaken || Misspelt(key, sets.List(keys)) != "" || values.Has(key) || names.Has(key) || names.HasAny(term.ValuesUnsorted()...)
		}
		mistaken = mistaken || slices.ContainsFunc(terms[:i], func(other labels.Requirement) bool {
			return other.Key() == key && wantsValue(other) && wantsValue(term) && !other.Values().HasAny(term.ValuesUnsorted()...)
		})
	}
	if !mistaken {
		return ""
	}
	return Selector(selector, sites)
}

// Misspelt returns the known word that an unknown one is a typo of, or "". Short and numbered words, such as de and dk
// or ring-1 and ring-2, resemble each other by design.
func Misspelt(word string, known []string) string {
	if slices.Contains(known, word) || len(word) < 4 || strings.ContainsAny(word, "0123456789") {
		return ""
	}
	return config.Nearest(word, known)
}
