package render

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/prose"
)

// Plan is what a commit would do to the fleet.
type Plan struct {
	Sites        int       `json:"sites"`        // that the fleet has
	SitesChanged int       `json:"sitesChanged"` // that get something else
	Offline      int       `json:"offline"`      // of those, not connected now
	Apps         []AppPlan `json:"apps"`         // all, by name
	// BytesPerSite is what the site that has to fetch most fetches, BytesTotal what all sites do.
	BytesPerSite int64    `json:"bytesPerSite"`
	BytesTotal   int64    `json:"bytesTotal"`
	Warnings     []string `json:"warnings,omitempty"`
	// Images are those of the apps that change. The bytes above include the images that the hub serves.
	Images []ImagePlan `json:"images,omitempty"`
	// Unplanned counts the sites of the regions that gave their parent no plan. Sites does not include them.
	Unplanned int `json:"unplanned,omitempty"`
	// Refusing names the regions that will refuse the commit. Warnings has their reasons.
	Refusing []string `json:"refusing,omitempty"`
}

// AppPlan is what happens to one app.
type AppPlan struct {
	Name     string    `json:"name"`
	Change   string    `json:"change"` // new, changed, removed, values (of variables alone), same
	Sites    int       `json:"sites"`  // that have it, or lose it
	Changed  int       `json:"changed"`
	Variants []Variant `json:"variants,omitempty"`
	// Bytes are what one site fetches, at most.
	Bytes int64 `json:"bytes"`
	// Objects added, changed and deleted; an object counts once, however many sites have it.
	Added   []string  `json:"added,omitempty"`
	Altered []string  `json:"altered,omitempty"`
	Deleted []Removal `json:"deleted,omitempty"`
	// Values counts sites where the bundle stays and values of variables change.
	Values int `json:"values,omitempty"`
	// Hooks are those of the app's chart that this commit makes sites run.
	Hooks []HookRun `json:"hooks,omitempty"`
	// AtSite reports that each site renders the chart, with its own generated values.
	AtSite bool `json:"atSite,omitempty"`
}

// Removal is an object that goes from some sites.
type Removal struct {
	Object string `json:"object"`
	Sites  int    `json:"sites"`
	Held   string `json:"held,omitempty"` // why it is kept until somebody allows it
	// Kept reports that the object itself asks to stay; Held says how.
	Kept bool `json:"kept,omitempty"`
	// Replaced reports that the object is deleted and created again, because an update is forced.
	Replaced bool `json:"replaced,omitempty"`
	// Note qualifies a deletion that depends on the site.
	Note string `json:"note,omitempty"`
}

// makePlan compares what sites were told before with what they are told now.
func makePlan(ctx context.Context, w *work, r *Result, previous Index) Plan {
	p := Plan{Sites: len(w.sites)}
	c := &comparison{r: r, previous: previous, changes: map[string]map[[2]wire.Digest]int{}, values: map[string]int{}, decoded: map[wire.Digest]*contents{}, bytes: map[[2]wire.Digest]int64{}}
	c.replaced, p.Warnings = checkUpdates(w, c)
	w.checkStep(c)
	p.Warnings = slices.Concat(w.valueChecks.limitWarnings(), p.Warnings, c.referenceWarnings(), w.warnings)
	images := newImageCosts(ctx, w, c)
	for _, s := range w.sites {
		total, changed := c.site(s.name)
		total += images.site(s)
		p.BytesPerSite = max(p.BytesPerSite, total)
		p.BytesTotal += total
		if changed {
			p.SitesChanged++
			if w.offline[s.name] {
				p.Offline++
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.changes)) {
		app := c.app(name)
		c.addLifecycle(&app)
		p.Apps, p.Warnings = append(p.Apps, app), append(p.Warnings, c.changedRules(name)...)
		p.Warnings = append(p.Warnings, c.snapshotWarnings(name)...)
	}
	images.addImages(w, &p)
	return p
}

type comparison struct {
	r        *Result
	previous Index
	changes  map[string]map[[2]wire.Digest]int // by app: sites that go from one bundle to another
	revalued map[string]map[wire.Digest]int    // by app: the same, by bundle
	values   map[string]int                    // by app: sites where only values change
	decoded  map[wire.Digest]*contents
	replaced map[string][]Removal // by app
	bytes    map[[2]wire.Digest]int64
	compared comparedValues
}

func (c *comparison) site(name string) (bytes int64, changed bool) {
	before := c.previous.Sites[name]
	count := func(app string, from, to wire.Digest) {
		if c.changes[app] == nil {
			c.changes[app] = map[[2]wire.Digest]int{}
		}
		c.changes[app][[2]wire.Digest{from, to}]++
		if from != to {
			changed = true
			bytes += c.cost(from, to)
		}
	}
	apps, stay := c.r.Sites[name], 0
	for _, a := range apps {
		digest, had := before[a.App]
		if had {
			stay++
		}
		if a.Unfit != "" { // it keeps what it has
			if digest != "" {
				count(a.App, digest, digest)
			}
			continue
		}
		count(a.App, digest, a.Digest)
		if old, known := c.previous.valuesAt(name, a.App); known && digest == a.Digest && !c.compared.same(old, a.Variables) {
			c.values[a.App]++
			c.noteNewValues(a)
			changed = true
		}
	}
	if stay == len(before) {
		return bytes, changed
	}
	for app, digest := range before {
		if !slices.ContainsFunc(apps, func(a AppAt) bool { return a.App == app }) {
			count(app, digest, "")
		}
	}
	return bytes, changed
}

// sameValues compares values that may have been through JSON.
func sameValues(a, b map[string]any) bool {
	return maps.EqualFunc(a, b, func(x, y any) bool {
		if text, ok := x.(json.Number); ok { // the usual difference, and Sprint for every site and app is slow
			if n, ok := y.(int64); ok {
				return string(text) == strconv.FormatInt(n, 10)
			}
		}
		return x == y || fmt.Sprint(x) == fmt.Sprint(y)
	})
}

// cost is how many bytes a site fetches to get from one bundle to another.
func (c *comparison) cost(from, to wire.Digest) int64 {
	if to == "" {
		return 0
	}
	key := [2]wire.Digest{from, to}
	if n, ok := c.bytes[key]; ok {
		return n
	}
	c.bytes[key] = deltaSize(key, c.old(from), c.r.Bundles[to])
	return c.bytes[key]
}

// deltaSizes outlive a plan, because every push compares the bundles of all unfinished rollouts again.
var deltaSizes = lru.New(1000)

func deltaSize(key [2]wire.Digest, from, to []byte) int64 {
	if len(from) == 0 {
		key[0] = ""
	}
	if n, ok := deltaSizes.Get(key); ok {
		return n.(int64)
	}
	frame, err := content.Compress(to, from)
	if err != nil || len(to) == 0 {
		return int64(len(to))
	}
	deltaSizes.Add(key, int64(len(frame)))
	return int64(len(frame))
}

// old returns a bundle of before, or nothing when it is not there any more: then the plan counts it as new.
func (c *comparison) old(d wire.Digest) []byte {
	if d == "" {
		return nil
	}
	if data, ok := c.r.Bundles[d]; ok {
		return data
	}
	if c.previous.Bundle == nil {
		return nil
	}
	data, err := c.previous.Bundle(d)
	if err != nil {
		return nil
	}
	return data
}

func (c *comparison) app(name string) AppPlan {
	p := AppPlan{Name: name}
	for _, v := range c.r.Variants {
		if v.App == name {
			p.Variants = append(p.Variants, v)
		}
	}
	added, altered := map[string]bool{}, map[string]bool{}
	deleted := map[string]*Removal{}
	had, has := 0, 0
	for change, sites := range c.changes[name] {
		p.Sites += sites
		from, to := change[0], change[1]
		if from != "" {
			had += sites
		}
		if to != "" {
			has += sites
		}
		if from == to {
			continue
		}
		p.Changed += sites
		p.Bytes = max(p.Bytes, c.cost(from, to))
		before, after := c.contents(from).objects, c.contents(to).objects
		for i, o := range after {
			if old, ok := before[i]; !ok {
				added[i.String()] = true
			} else if !reflect.DeepEqual(old.data, o.data) {
				altered[i.String()] = true
			}
		}
		c.removals(deleted, change, sites)
	}
	p.Values = c.values[name]
	switch {
	case p.Changed == 0 && p.Values > 0:
		p.Change = "values"
	case p.Changed == 0:
		p.Change = "same"
	case had == 0:
		p.Change = "new"
	case has == 0:
		p.Change = "removed"
	default:
		p.Change = "changed"
	}
	p.Added, p.Altered = slices.Sorted(maps.Keys(added)), slices.Sorted(maps.Keys(altered))
	for _, d := range deleted {
		p.Deleted = append(p.Deleted, *d)
	}
	p.Deleted = append(p.Deleted, c.replaced[name]...)
	slices.SortStableFunc(p.Deleted, func(a, b Removal) int {
		return cmp.Or(cmp.Compare(a.Object, b.Object), cmp.Compare(a.Note, b.Note))
	})
	return p
}

// maxListed warnings are in the text of a plan.
const maxListed = 50

// String is the plan for a terminal of 80 columns or more.
func (p Plan) String() string {
	var b strings.Builder
	b.WriteString(p.headline() + "\n\n")
	tw := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "APP\tCHANGE\tSITES\tVARIANTS\tBYTES\tOBJECTS")
	for _, a := range p.Apps {
		sites, bytes, objects := a.cells()
		fmt.Fprintf(tw, "%s\t%s\t%s\t%d\t%s\t%s\n", a.Name, a.Change, sites, len(a.Variants), bytes, objects)
	}
	_ = tw.Flush() // into memory
	for _, a := range p.Apps {
		a.writeRemovals(&b)
	}
	writeLifecycle(&b, p.Apps)
	writeImages(&b, p.Images)
	for i, text := range p.Warnings {
		if i == 0 {
			b.WriteString("\n")
		}
		if i == maxListed {
			fmt.Fprintf(&b, "and %d warnings more\n", len(p.Warnings)-maxListed)
			break
		}
		fmt.Fprintf(&b, "warning: %s\n", text)
	}
	return b.String()
}

// headline holds only figures, and no text from the repository.
func (p Plan) headline() string {
	if p.Sites == 0 && p.Unplanned > 0 {
		return "No plan for the " + plural(p.Unplanned, "site") + " in the regions"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %s %s something new", p.SitesChanged, plural(p.Sites, "site"), prose.Pick(p.SitesChanged, "gets", "get"))
	if p.Offline > 0 {
		fmt.Fprintf(&b, ", %d of them when they are back", p.Offline)
	}
	if p.SitesChanged > 0 {
		fmt.Fprintf(&b, "; at most %s to fetch for a site, %s for all", prose.Bytes(p.BytesPerSite), prose.Bytes(p.BytesTotal))
		b.WriteString(p.uncountedImages())
	}
	if p.Unplanned > 0 {
		b.WriteString("; no plan for " + plural(p.Unplanned, "more site") + " in the regions")
	}
	if len(p.Refusing) > 0 {
		b.WriteString("; " + plural(len(p.Refusing), "region") + " will refuse the commit")
	}
	return b.String()
}

// cells are the figures of an app in the plan's table.
func (a AppPlan) cells() (sites, bytes, objects string) {
	bytes, objects = "-", "-"
	if a.Changed > 0 {
		bytes = prose.Bytes(a.Bytes)
		objects = fmt.Sprintf("+%d ~%d -%d", len(a.Added), len(a.Altered), len(a.removals(false)))
	}
	sites = fmt.Sprint(a.Sites)
	if a.Changed != a.Sites && a.Changed > 0 {
		sites = fmt.Sprintf("%d of %d", a.Changed, a.Sites)
	} else if a.Values > 0 && a.Values != a.Sites {
		sites = fmt.Sprintf("%d of %d", a.Values, a.Sites)
	}
	return sites, bytes, objects
}

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// Index is the result as the state before the next one.
func (r *Result) Index() Index {
	i := Index{Sites: map[string]map[string]wire.Digest{}, Values: map[string]map[string]map[string]any{}, Bundle: func(d wire.Digest) ([]byte, error) {
		if data, ok := r.Bundles[d]; ok {
			return data, nil
		}
		return nil, fmt.Errorf("no bundle %s", d.Short())
	}}
	i.Known = len(r.Sites) > 0 // without a site there are no bundles
	for name, apps := range r.Sites {
		i.Sites[name], i.Values[name] = map[string]wire.Digest{}, map[string]map[string]any{}
		for _, a := range apps {
			i.Sites[name][a.App], i.Values[name][a.App] = a.Digest, a.Variables
		}
	}
	return i
}
