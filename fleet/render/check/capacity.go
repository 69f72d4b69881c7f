package check

import (
	"fmt"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/prose"
)

// dimension is a resource that the estimate covers.
type dimension struct {
	name   string
	of     func(NodeSize) int64
	format func(int64) string // as a manifest has it
}

func dimensions() []dimension {
	return []dimension{
		{"memory", func(n NodeSize) int64 { return n.MemoryBytes }, func(n int64) string { return resource.NewQuantity(n>>20<<20, resource.BinarySI).String() }},
		{"CPU", func(n NodeSize) int64 { return n.MilliCPU }, func(milli int64) string { return strconv.FormatInt(milli, 10) + "m" }},
	}
}

// shortage is a reason why pods cannot fit. The zero value is none.
type shortage struct {
	kind shortageKind
	app  string
	pod  int // in demand.pods, for tooLarge and tooMany
}

type shortageKind int

const (
	daemonsTooLarge shortageKind = iota + 1
	tooLarge                     // a pod fits no node
	tooMuch                      // the sum of all pods
	tooMany                      // the sum fits, but the nodes cannot be divided into pods of that size
	noNode                       // taints keep a pod off all nodes
)

// shortageOn tests only conditions that every placement must meet, so it needs no search, and no better packing can
// prove it wrong. nodes are sorted, the largest last.
func (d *demand) shortageOn(nodes []int64) shortage {
	switch {
	case d.perNode > nodes[0]:
		return shortage{kind: daemonsTooLarge, app: d.daemonApp}
	case len(d.pods) > 0 && d.pods[0].amount > nodes[len(nodes)-1]-d.perNode:
		return shortage{kind: tooLarge, app: d.pods[0].app}
	case d.total > d.room(nodes, 1):
		return shortage{kind: tooMuch, app: d.totalApp}
	}
	count := int64(0)
	for i, p := range d.pods {
		count += p.replicas
		if count > d.room(nodes, p.amount) {
			return shortage{kind: tooMany, app: p.app, pod: i}
		}
	}
	return shortage{}
}

// room counts the pods of one size that fit beside the DaemonSets.
func (d *demand) room(nodes []int64, amount int64) (pods int64) {
	for _, size := range nodes {
		pods += (size - d.perNode) / amount
	}
	return pods
}

func (d *demand) explain(s shortage, nodes []int64, dim dimension) string {
	switch s.kind {
	case daemonsTooLarge:
		return fmt.Sprintf("DaemonSets request %s of %s on each node, and the smallest has %s", dim.format(d.perNode), dim.name, dim.format(nodes[0]))
	case tooLarge:
		return fmt.Sprintf("a pod of %s requests %s of %s, and no node has more than %s beside DaemonSets",
			d.pods[0].workload, dim.format(d.pods[0].amount), dim.name, dim.format(nodes[len(nodes)-1]-d.perNode))
	case tooMuch:
		return fmt.Sprintf("all apps request %s of %s, this one the most, and there is %s on %s beside DaemonSets",
			dim.format(d.total), dim.name, dim.format(d.room(nodes, 1)), prose.Count(len(nodes), "node"))
	}
	count, p := int64(0), d.pods[s.pod]
	for _, larger := range d.pods[:s.pod+1] {
		count += larger.replicas
	}
	return fmt.Sprintf("%d pods request %s of %s or more, those of %s among them, and there is room for %d on %s",
		count, dim.format(p.amount), dim.name, p.workload, d.room(nodes, p.amount), prose.Count(len(nodes), "node"))
}

// shortfall is one warning.
type shortfall struct {
	app       string
	afterLoss bool
	dimension int
}

const capacityRemedy = "lower requests or replicas, or add nodes; label the workloads that must get the room " + need.Label + "=true; " +
	"the estimate leaves out Jobs, pods from outside the repository, affinity and local volumes"

// warnOfCapacity finds the sites whose apps do not fit their nodes, or would not after the loss of the largest node.
func (c *Commit) warnOfCapacity() {
	c.shortfalls = c.findShortfalls()
	for _, s := range c.shortfalls {
		c.warn(s.warning("app "+s.app, s.example))
	}
}

func (c *Commit) findShortfalls() (found []shortfallAt) {
	demands := newDemands(c)
	sites, examples := map[shortfall][]string{}, map[shortfall]string{}
	var order []shortfall
	for _, s := range c.Sites {
		if len(s.NodeSizes) == 0 || slices.ContainsFunc(s.NodeSizes, func(n NodeSize) bool { return n.MilliCPU <= 0 || n.MemoryBytes <= 0 }) {
			continue
		}
		pools := demands.at(s)
		for i := range dimensions() {
			short := demands.firstShortage(pools, s.NodeSizes, i)
			if short.kind == 0 {
				continue
			}
			key := shortfall{short.app, short.afterLoss, i}
			if sites[key] == nil {
				order, examples[key] = append(order, key), short.explain(i)+short.pool.exclusions(s.NodeSizes)
			}
			sites[key] = append(sites[key], s.Name)
		}
	}
	for _, key := range order {
		found = append(found, shortfallAt{key, sites[key], examples[key]})
	}
	return found
}

// poolShortage is a shortage with the nodes that were left.
type poolShortage struct {
	shortage
	pool      *pool
	sizes     []int64 // valid until the next call of firstShortage
	afterLoss bool
}

// firstShortage tests each pool with all its nodes, and then without its largest.
func (d *demands) firstShortage(pools []pool, nodes []NodeSize, dimension int) poolShortage {
	for lost := range min(2, len(nodes)) {
		for i := range pools {
			p := &pools[i]
			d.sizes = p.appendSizes(d.sizes[:0], nodes, dimensions()[dimension])
			s := poolShortage{pool: p, sizes: d.sizes[:max(0, len(d.sizes)-lost)], afterLoss: lost > 0}
			if len(s.sizes) > 0 {
				s.shortage = p.demand[dimension].shortageOn(s.sizes)
			} else if p.first != nil && dimension == 0 { // one warning is enough
				s.shortage = shortage{kind: noNode, app: p.first.app}
			}
			if s.kind != 0 {
				return s
			}
		}
	}
	return poolShortage{}
}

func (s poolShortage) explain(dimension int) string {
	if s.kind == noNode {
		return "no node is left for " + s.pool.first.workload
	}
	return s.pool.demand[dimension].explain(s.shortage, s.sizes, dimensions()[dimension])
}

// shortfallAt is a shortfall with its sites, and the figures of the first.
type shortfallAt struct {
	shortfall
	sites   []string
	example string
}

func (s shortfallAt) warning(subject, cause string) string {
	when := "even with all nodes"
	if s.afterLoss {
		when = "after the loss of a node"
	}
	return fmt.Sprintf("%s would not fit %s on %s (%s): at %s, %s\n  try: %s",
		subject, when, prose.Count(len(s.sites), "site"), some(s.sites), s.sites[0], cause, capacityRemedy)
}

// demands computes the demand once for all sites with the same variants, taints, and values in requests and replicas.
type demands struct {
	commit  *Commit
	sizings map[*Variant][]sizing
	groups  map[variantValues][]podGroup
	known   map[string][]pool

	// Buffers that all sites reuse.
	key    []byte
	taints []string
	sizes  []int64
}

type variantValues struct {
	v      *Variant
	values string
}

func newDemands(c *Commit) *demands {
	return &demands{commit: c, sizings: map[*Variant][]sizing{}, groups: map[variantValues][]podGroup{}, known: map[string][]pool{}}
}

// appendValues appends what tells an app's requests at one site from those at another.
func (d *demands) appendValues(key []byte, a SiteApp) []byte {
	sizings, known := d.sizings[a.Variant]
	if !known {
		sizings = sizingsOf(a.Variant)
		d.sizings[a.Variant] = sizings
	}
	if a.Unfit {
		return append(key, "unfit;"...)
	}
	for _, s := range sizings {
		for _, name := range s.variables {
			key = fmt.Appendf(key, "%v\x00", a.Values[name])
		}
	}
	return append(key, ';')
}

func (d *demands) at(s *Site) []pool {
	d.key = append(d.key[:0], s.Lineup...)
	for _, a := range s.Apps {
		d.key = d.appendValues(d.key, a)
	}
	d.taints = d.taints[:0]
	for _, n := range s.NodeSizes {
		if !slices.Contains(d.taints, n.Taints) {
			d.taints, d.key = append(d.taints, n.Taints), append(append(d.key, n.Taints...), 0)
		}
	}
	if known := d.known[string(d.key)]; known != nil {
		return known
	}
	var groups []podGroup
	for _, a := range s.Apps {
		if !a.Unfit { // otherwise the site does not get this variant
			groups = append(groups, d.groupsOf(a)...)
		}
	}
	all := poolsOf(groups, slices.Clone(d.taints))
	d.known[string(d.key)] = all
	return all
}

func (d *demands) groupsOf(a SiteApp) []podGroup {
	key := variantValues{a.Variant, string(d.appendValues(nil, a))}
	groups, known := d.groups[key]
	if !known {
		values := a.allValues()
		for _, s := range d.sizings[a.Variant] {
			if g, ok := s.pods(a.Variant.App.Name, values); ok {
				groups = append(groups, g)
			}
		}
		d.groups[key] = groups
	}
	return groups
}
