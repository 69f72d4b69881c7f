package runs

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/prose"
)

// target says which sites a run is for.
type target struct {
	site     string // "" is any name
	selector labels.Selector
	count    int // of sites to choose by free capacity; 0 takes all
}

func (t target) String() string {
	var terms []string
	if t.site != "" {
		terms = append(terms, "site "+t.site)
	}
	if !t.selector.Empty() {
		terms = append(terms, t.selector.String())
	}
	text := cmp.Or(strings.Join(terms, " with "), "all sites")
	if t.count > 0 {
		return fmt.Sprintf("any %d of %s", t.count, text)
	}
	return text
}

// demand is thousandths of a core, bytes of memory, and a number of runs.
type demand struct {
	cpu, memory int64
	runs        int
}

func (d demand) plus(o demand) demand {
	return demand{d.cpu + o.cpu, d.memory + o.memory, d.runs + o.runs}
}

// demandOf adds up the containers' requests, which default to their limits. Init containers count too, to err on the
// safe side.
func demandOf(spec *corev1.PodSpec) demand {
	d := demand{runs: 1}
	for _, c := range runapi.Containers(spec) {
		d.cpu += cmp.Or(c.Resources.Requests.Cpu().MilliValue(), c.Resources.Limits.Cpu().MilliValue())
		d.memory += cmp.Or(c.Resources.Requests.Memory().Value(), c.Resources.Limits.Memory().Value())
	}
	return d
}

// room returns the free capacity of the best node that need fits on, after what the site's other runs ask for. A site
// that has reported no nodes fits only a pod without requests.
func room(site *api.Site, need, taken demand) (best demand, fits bool) {
	best.runs, fits = taken.runs, len(site.Status.Nodes) == 0 && need.cpu == 0 && need.memory == 0
	for _, n := range site.Status.Nodes {
		free := demand{max(0, n.CPU-n.UsedCPU-taken.cpu), max(0, n.Memory-n.UsedMemory-taken.memory), taken.runs}
		if n.Ready && !n.DiskPressure && free.cpu >= need.cpu && free.memory >= need.memory && (!fits || roomier(free, best) < 0) {
			best, fits = free, true
		}
	}
	return best, fits
}

// roomier puts sites with fewer runs first, because a site reports its usage only every few minutes.
func roomier(a, b demand) int {
	return cmp.Or(cmp.Compare(a.runs, b.runs), cmp.Compare(b.memory, a.memory), cmp.Compare(b.cpu, a.cpu))
}

// choice is the sites of a new run.
type choice struct {
	sites   []string // sorted
	skipped map[string]string
	notes   []string
}

// choose treats a site that the user may not see as one that does not exist.
func choose(all []*api.Site, t target, scope access.Scope, need demand, taken map[string]demand) (choice, error) {
	var able, unable []string
	rooms, why := map[string]demand{}, map[string]string{}
	for _, site := range all {
		if (t.site != "" && site.Name != t.site) || !t.selector.Matches(labels.Set(site.Labels)) || !scope.Allows(access.View, site.Labels) {
			continue
		}
		cause := whyUnable(site, scope)
		if cause == "" && t.count > 0 {
			free, fits := room(site, need, taken[site.Name])
			if rooms[site.Name], cause = free, obstacle(site, scope); cause == "" && !fits {
				cause = "no node has the free CPU and memory"
			}
		}
		if cause == "" {
			able = append(able, site.Name)
		} else {
			unable, why[site.Name] = append(unable, site.Name), cause
		}
	}
	slices.Sort(unable)
	var causes []string
	for _, name := range unable {
		causes = append(causes, name+" ("+why[name]+")")
	}
	switch {
	case len(able)+len(unable) == 0:
		return choice{}, refuse(http.StatusNotFound, fmt.Errorf("no site matches: %s", t), "`atoll fleet site list` shows your sites and their labels")
	case len(able) < max(1, t.count):
		err := fmt.Errorf("%s can take the run, which needs %d", prose.Count(len(able), "site"), max(1, t.count))
		if len(causes) > 0 {
			err = fmt.Errorf("%w; left out: %s", err, prose.Some(causes, 5))
		}
		return choice{}, refuse(http.StatusUnprocessableEntity, err, "remove the causes, or select other sites")
	case t.count == 0:
		return choice{sites: slices.Sorted(slices.Values(slices.Concat(able, unable))), skipped: why}, nil
	}
	slices.SortFunc(able, func(a, b string) int { return cmp.Or(roomier(rooms[a], rooms[b]), strings.Compare(a, b)) })
	c := choice{sites: slices.Sorted(slices.Values(able[:t.count]))}
	if len(causes) > 0 {
		c.notes = []string{"not considered: " + prose.Some(causes, 5)}
	}
	return c, nil
}
