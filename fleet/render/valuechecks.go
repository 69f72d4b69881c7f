package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/holes"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// This file checks objects with the values of every site in place, once for each class of values: see package holes.

// maxValueChecks bounds the checks of one commit, at about half a minute. Only fields such as addresses, of which
// every site has another, can use them up.
const maxValueChecks = 100_000

// valueChecks is the state of these checks in one rendering.
type valueChecks struct {
	byVariant map[*variant]*variantCheck
	names     holes.Names
	spent     int
	// unchecked names, for each app, the first site at which the limit left something out.
	unchecked map[string]string
}

// spend reports whether the limit allows another check.
func (c *valueChecks) spend(app, site string) bool {
	c.spent++
	if c.spent > maxValueChecks && c.unchecked[app] == "" {
		c.unchecked[app] = site
	}
	return c.spent <= maxValueChecks
}

// limitWarnings are for the plan.
func (c *valueChecks) limitWarnings() (warnings []string) {
	for _, app := range slices.Sorted(maps.Keys(c.unchecked)) {
		warnings = append(warnings, fmt.Sprintf("app %s is not checked with all values of site %s and the sites after it, "+
			"because a commit gets %d such checks; a site reports a value that its API server refuses", app, c.unchecked[app], maxValueChecks))
	}
	return warnings
}

type variantCheck struct {
	holes   holes.Set
	objects []*objectCheck
	samples manifest.Values
	secret  map[string]bool // variables that keep their samples
	values  manifest.Values // reused for each site
	passed  map[string]bool // by class
}

type objectCheck struct {
	*object
	holes   holes.Set
	guessed map[string]bool // variantCheck.secret
	failed  map[string]bool // by class
	refused bool
	warned  int // sites
	sum     *checksum
}

func (w *work) variantCheckOf(v *variant) *variantCheck {
	c := w.valueChecks.byVariant[v]
	if c != nil {
		return c
	}
	c = &variantCheck{samples: w.withSamples(v.app, nil), values: manifest.Values{}, passed: map[string]bool{}}
	c.secret = map[string]bool{}
	for _, name := range v.app.SecretVariables() {
		c.secret[name] = true
	}
	for _, o := range v.all() {
		one := &objectCheck{object: o, guessed: c.secret, failed: map[string]bool{}}
		if one.holes.Add(o.data, w.kinds) {
			c.holes.Add(o.data, w.kinds)
			c.objects = append(c.objects, one)
		}
	}
	w.valueChecks.byVariant[v] = c
	return c
}

// checkWithValues checks the objects of an app with the values of a site in place.
func (w *work) checkWithValues(s *place, a *onSite) {
	c := w.variantCheckOf(a.v)
	if len(c.objects) == 0 {
		return
	}
	maps.Copy(c.values, c.samples)
	for name, value := range a.values {
		if !c.secret[name] {
			c.values[name] = value
		}
	}
	class := c.holes.Class(c.values, w.valueChecks.names)
	if c.passed[class] {
		return
	}
	passed := true
	for _, o := range c.objects {
		passed = w.checkObjectAt(s, a, o, c.values) && passed
	}
	c.passed[class] = passed
}

// checkObjectAt reports whether the object is valid at the site.
func (w *work) checkObjectAt(s *place, a *onSite, o *objectCheck, values manifest.Values) bool {
	class := o.holes.Class(values, w.valueChecks.names)
	refuses := func() bool { return w.authors(s) && !w.siteHas(s, a, o.object, values) }
	if failed, known := o.failed[class]; known && (!failed || o.refused || (o.warned >= mostNamed && !refuses())) {
		o.warned += btoi(failed && !o.refused)
		return !failed
	}
	if !w.valueChecks.spend(a.v.app.Name, s.name) {
		return false
	}
	before := len(w.findings)
	w.checkOnce(o, class, values, s)
	found := slices.Clone(w.findings[before:])
	w.findings = w.findings[:before]
	// What is wrong whatever the values are was found before, and one site stands for all that a field refuses.
	found = slices.DeleteFunc(found, func(f repo.Finding) bool {
		return slices.ContainsFunc(w.findings, func(old repo.Finding) bool { return old.File == f.File && old.Key == f.Key })
	})
	o.failed[class] = len(found) > 0
	switch {
	case len(found) == 0:
		return true
	case refuses():
		w.findings, o.refused = append(w.findings, found...), true
		return false
	}
	if o.warned < mostNamed {
		for _, f := range found {
			w.warn(fmt.Sprintf("%s: %s: %s", f.File, f.Key, f.Text))
		}
	}
	o.warned++
	return false
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// siteHas reports whether the site is assigned the object with the same values already.
func (w *work) siteHas(s *place, a *onSite, o *object, values manifest.Values) bool {
	released := w.releasedAt(s.name, a.v.app.Name)
	old := released.objects[o.id()]
	if old == nil {
		return false
	}
	given, _ := w.before.previous.valuesAt(s.name, a.v.app.Name)
	return !strings.Contains(holes.Changed(holes.Find(o.data), old.data, o.data, manifest.ValuesIn(released.bundle, given), values), "c")
}

// warnOfFurtherSites counts the sites with a bad value that no warning has named.
func (w *work) warnOfFurtherSites() {
	for _, v := range w.variants {
		if c := w.valueChecks.byVariant[v]; c != nil {
			for _, o := range c.objects {
				if more := o.warned - mostNamed; more > 0 {
					w.warn(fmt.Sprintf("%s: %s is not valid with the variables of %s", o.file, o.id(), prose.Count(more, "further site")))
				}
			}
		}
	}
}
