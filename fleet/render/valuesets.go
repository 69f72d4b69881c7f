package render

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// A large fleet has hundreds of thousands of pairs of site and app, but the apps of a site mostly ask for the same few
// variables. This file lets the renderer resolve and compare each distinct set of a site's values once.

// valueSet is the values of an app at a site. Apps with equal values share one.
type valueSet struct {
	values map[string]any // nil without any
	key    string         // equal for equal values

	hugeNumber bool // a value would be a huge quantity
}

// needs is what a variant asks of a site. Variants that share one get the same values at every site.
type needs struct {
	names    []string // the declared variables, sorted
	builtins map[string]bool

	site     *place // where the variables were last resolved without a problem
	resolved *valueSet
}

// needsOfVariants returns a function that finds the needs of a variant.
func (w *work) needsOfVariants() func(*variant) *needs {
	scoped := w.appsWithOwnValues()
	byVariant, byKey := map[*variant]*needs{}, map[string]*needs{}
	return func(v *variant) *needs {
		if n := byVariant[v]; n != nil {
			return n
		}
		n := &needs{names: slices.Sorted(maps.Keys(v.app.Variables)), builtins: w.builtins(v)}
		key := fmt.Sprint(n.builtins, v.app.TeamName(), "/")
		if scoped[v.app.Name] {
			key += v.app.Name
		}
		for _, name := range n.names {
			d := v.app.Variables[name]
			d.Line = 0
			key += fmt.Sprintf(" %q %#v", name, d) // a pattern or a limit prints as its address, and so is never shared
		}
		if byKey[key] == nil {
			byKey[key] = n
		}
		byVariant[v] = byKey[key]
		return byVariant[v]
	}
}

// appsWithOwnValues returns the apps for which some group or site gives a value as APP.VARIABLE.
func (w *work) appsWithOwnValues() map[string]bool {
	apps := map[string]bool{}
	note := func(name string) {
		if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
			apps[name[:dot]] = true
		}
	}
	for _, g := range w.fleet.Groups {
		for name := range g.Variables {
			note(name)
		}
	}
	for _, s := range w.sites {
		for name := range s.own {
			note(name)
		}
	}
	return apps
}

// valuesAt returns the values that an app had at a site. known is false if the index has no values at all.
func (i *Index) valuesAt(site, app string) (values map[string]any, known bool) {
	if i.ValuesAt != nil {
		return i.ValuesAt(site, app), true
	}
	return i.Values[site][app], i.Values != nil
}

// comparedValues is sameValues that remembers its last few answers, by the identity of the maps.
type comparedValues struct {
	recent [4]struct {
		a, b    map[string]any
		differs bool
	}
	next int
}

func (c *comparedValues) same(a, b map[string]any) bool {
	for i := range c.recent {
		if known := &c.recent[i]; identical(known.a, a) && identical(known.b, b) {
			return !known.differs
		}
	}
	slot := &c.recent[c.next%len(c.recent)]
	c.next++
	slot.a, slot.b, slot.differs = a, b, !sameValues(a, b)
	return !slot.differs
}

// identical reports whether two maps are one.
func identical(a, b map[string]any) bool {
	return reflect.ValueOf(a).UnsafePointer() == reflect.ValueOf(b).UnsafePointer()
}
