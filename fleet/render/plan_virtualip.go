package render

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// leadingAddressChanges come before the plan's other warnings, and the rest after. The text of a plan is cut off, and
// 2,000 addresses must neither hide the other warnings nor be hidden by them.
const leadingAddressChanges = 20

// addressFate is what becomes of an address that a site had, the most harmful first.
type addressFate int

const (
	addressReplaced addressFate = iota // and released in the same commit
	addressRetained
	addressReleased // after an earlier change
	addressReturns  // because it is no longer listed as released
)

type addressChange struct {
	fate     addressFate
	from, to string
}

func (c addressChange) warning(sites []string) string {
	change := fmt.Sprintf("the virtual IP of %s changes from %s to %s", someOf(sites), c.from, cmp.Or(c.to, "none"))
	switch c.fate {
	case addressReplaced:
		return fmt.Sprintf("%s; tills that use %s stop at once, because spec.releasedVirtualIPs lists it", change, c.from)
	case addressRetained:
		return fmt.Sprintf("%s; %s keeps answering until spec.releasedVirtualIPs lists it", change, c.from)
	case addressReturns:
		return fmt.Sprintf("%s is no longer released at %s; where it is a former virtual IP, it answers again: "+
			"if another device may have it now, keep it in spec.releasedVirtualIPs", c.from, someOf(sites))
	}
	return fmt.Sprintf("%s is released at %s; where it is a former virtual IP, tills that still use it stop", c.from, someOf(sites))
}

// warnOfVirtualIPs adds a warning to the plan for each address that changes, disappears, is released or returns.
func warnOfVirtualIPs(sites []*place, r *Result, previous Index) {
	c := addressComparison{
		comparison: &comparison{r: r, previous: previous, decoded: map[wire.Digest]*contents{}}, found: map[wire.Digest]*object{},
	}
	affected, moving := map[addressChange][]string{}, 0
	for _, s := range sites {
		for _, change := range c.changesAt(s) {
			if affected[change] = append(affected[change], s.name); change.fate < addressReleased {
				moving++
			}
		}
	}
	var lines []string
	if moving > 1 {
		lines = append(lines, "the virtual IP changes at "+prose.Count(moving, "site"))
	}
	for _, change := range slices.SortedFunc(maps.Keys(affected), func(a, b addressChange) int {
		return cmp.Or(cmp.Compare(a.fate, b.fate), cmp.Compare(affected[a][0], affected[b][0]), cmp.Compare(a.from, b.from))
	}) {
		lines = append(lines, change.warning(affected[change]))
	}
	leading := min(len(lines), leadingAddressChanges)
	r.Plan.Warnings = slices.Concat(lines[:leading], r.Plan.Warnings, lines[leading:])
}

type addressComparison struct {
	*comparison
	found map[wire.Digest]*object // the SiteSettings of each bundle, or nil
}

func (c addressComparison) changesAt(s *place) (changes []addressChange) {
	before, after := c.specsAt(s.name)
	// The site's report wins: the site may have refused the last commit's address, or have one that no commit sets.
	from, to := cmp.Or(s.virtualIP, before.VirtualIP), cmp.Or(after.VirtualIP, s.serverVIP)
	named := []string{"", to}
	if before.VirtualIP != after.VirtualIP && from != "" && from != to {
		change := addressChange{addressRetained, from, to}
		if slices.Contains(after.ReleasedVirtualIPs, from) {
			change.fate = addressReplaced
		}
		changes, named = append(changes, change), append(named, from)
	}
	for _, addr := range after.ReleasedVirtualIPs {
		if !slices.Contains(named, addr) && !slices.Contains(before.ReleasedVirtualIPs, addr) && len(c.previous.Sites[s.name]) > 0 {
			changes = append(changes, addressChange{fate: addressReleased, from: addr})
		}
	}
	for _, addr := range before.ReleasedVirtualIPs {
		if !slices.Contains(named, addr) && !slices.Contains(after.ReleasedVirtualIPs, addr) {
			changes = append(changes, addressChange{fate: addressReturns, from: addr})
		}
	}
	return changes
}

// specsAt returns the address fields of a site's SiteSettings, in whichever app those are. Both are zero if the commit
// leaves the object as it is.
func (c addressComparison) specsAt(site string) (before, after settings.Spec) {
	var was, is, sameApp AppAt
	for app, digest := range c.previous.Sites[site] {
		if c.settingsIn(digest) != nil {
			was = AppAt{App: app, Digest: digest}
		}
	}
	for _, a := range c.r.Sites[site] {
		if a.App == was.App {
			sameApp = a
		}
		if a.Unfit == "" && c.settingsIn(a.Digest) != nil {
			is = a
		}
	}
	if was.App == "" {
		return before, c.specOf(is)
	}
	var known bool
	if was.Variables, known = c.previous.valuesAt(site, was.App); !known {
		was.Variables = sameApp.Variables
	}
	kept := c.settingsIn(was.Digest).keptBy() != "" || (sameApp.App == "" && c.contents(was.Digest).bundle.Guards.KeepOnRemoval)
	if sameApp.Unfit != "" || (is.App == "" && kept) || (is.Digest == was.Digest && c.compared.same(was.Variables, is.Variables)) {
		return before, after
	}
	return c.specOf(was), c.specOf(is)
}

// settingsIn decodes only bundles that mention the kind, since a bundle may be megabytes.
func (c addressComparison) settingsIn(d wire.Digest) *object {
	found, searched := c.found[d]
	if searched {
		return found
	}
	if bytes.Contains(c.old(d), []byte(`"`+settings.Kind+`"`)) {
		for _, o := range c.contents(d).objects {
			if o.is(settings.Group, settings.Kind) {
				found = o
			}
		}
	}
	c.found[d] = found
	return found
}

func (c addressComparison) specOf(a AppAt) (spec settings.Spec) {
	o := c.settingsIn(a.Digest)
	if o == nil {
		return spec
	}
	// The checks of a commit report values that do not fit. Here such a value stays a variable's name.
	values, _ := wire.Resolve(c.contents(a.Digest).bundle.Variables, a.Variables)
	fill := func(field any) string {
		text, _ := field.(string)
		filled, _ := wire.Fill(text, values)
		return fmt.Sprint(filled)
	}
	spec.VirtualIP = fill(dryrun.At(o.data, []string{"spec", "virtualIP"}))
	released, _ := dryrun.At(o.data, []string{"spec", "releasedVirtualIPs"}).([]any)
	for _, entry := range released {
		if addr := fill(entry); !slices.Contains(spec.ReleasedVirtualIPs, addr) {
			spec.ReleasedVirtualIPs = append(spec.ReleasedVirtualIPs, addr)
		}
	}
	return spec
}
