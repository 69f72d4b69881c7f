package importer

import (
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
)

// Rancher Fleet applies the first match and a kustomize app the last, but values and patches come from every overlay
// that matches. This file rewrites selectors so that each site matches one.

// absent stands for a label that a site does not have. No label value can be equal to it.
const absent = "!"

// valueSet holds the values that a label may have: those listed or, with except, all others.
type valueSet struct {
	values []string
	except bool
}

func (a valueSet) and(b valueSet) valueSet {
	if a.except && b.except {
		return valueSet{slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.values, b.values)))), true}
	}
	if a.except {
		a, b = b, a
	}
	return valueSet{values: slices.DeleteFunc(slices.Clone(a.values), func(v string) bool {
		return slices.Contains(b.values, v) == b.except
	})}
}

// siteSet is a selector, by label. The empty one selects all sites.
type siteSet map[string]valueSet

// and returns nil if no site can match.
func (s siteSet) and(label string, values valueSet) siteSet {
	if old, ok := s[label]; ok {
		values = old.and(values)
	}
	if s == nil || (!values.except && len(values.values) == 0) {
		return nil
	}
	s = maps.Clone(s)
	s[label] = values
	return s
}

// split divides disjoint sets into those that meet all requirements, and the others.
func split(sets []siteSet, requirements labels.Requirements) (inside, outside []siteSet) {
	for _, whole := range sets {
		var others []siteSet
		s := whole
		for _, r := range requirements {
			op := r.Operator()
			wanted := valueSet{r.ValuesUnsorted(), op == selection.NotIn || op == selection.NotEquals || op == selection.Exists}
			if op == selection.Exists || op == selection.DoesNotExist {
				wanted.values = []string{absent}
			}
			if other := s.and(r.Key(), valueSet{wanted.values, !wanted.except}); other != nil {
				others = append(others, other)
			}
			s = s.and(r.Key(), wanted)
		}
		if s == nil {
			outside = append(outside, whole)
		} else {
			inside, outside = append(inside, s), append(outside, others...)
		}
	}
	return inside, outside
}

func (s siteSet) String() string {
	var terms []string
	for _, label := range slices.Sorted(maps.Keys(s)) {
		one, many, presence := "=", " in (", "!"+label
		if s[label].except {
			one, many, presence = "!=", " notin (", label
		}
		values := slices.DeleteFunc(slices.Clone(s[label].values), func(v string) bool { return v == absent })
		if len(values) < len(s[label].values) {
			terms = append(terms, presence)
		}
		if len(values) == 1 {
			terms = append(terms, label+one+values[0])
		} else if len(values) > 1 {
			terms = append(terms, label+many+strings.Join(values, ",")+")")
		}
	}
	return strings.Join(terms, ",")
}
