package check

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	schedulinghelpers "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/klog/v2"
)

// pool is some of a site's nodes, with the demand of the pods that can run nowhere else.
type pool struct {
	taints []string  // the values of NodeSize.Taints that its nodes have
	first  *podGroup // one of those workloads, other than a DaemonSet
	demand [2]demand // by dimension
}

// poolsOf returns a pool for each set of nodes that a workload tolerates, and one of all nodes. taints holds the
// distinct values of NodeSize.Taints.
func poolsOf(groups []podGroup, taints []string) (pools []pool) {
	tolerated := make([][]string, len(groups))
	for i, g := range groups {
		tolerated[i] = slices.DeleteFunc(slices.Clone(taints), g.repelledBy)
	}
	for _, set := range append(tolerated, taints) {
		if slices.ContainsFunc(pools, func(p pool) bool { return slices.Equal(p.taints, set) }) {
			continue
		}
		p := pool{taints: set}
		var members []podGroup
		for i, g := range groups {
			switch {
			case g.daemon && containsAll(tolerated[i], set):
				members = append(members, g)
			case !g.daemon && containsAll(set, tolerated[i]):
				members = append(members, g)
				if p.first == nil {
					p.first = &groups[i]
				}
			}
		}
		for i, dim := range dimensions() {
			p.demand[i] = demandOf(members, dim.of)
		}
		pools = append(pools, p)
	}
	return pools
}

func containsAll(set, subset []string) bool {
	return !slices.ContainsFunc(subset, func(s string) bool { return !slices.Contains(set, s) })
}

// repelledBy reports whether one of a node's taints keeps the pods away.
func (g podGroup) repelledBy(taints string) bool {
	for text := range strings.SplitSeq(taints, ",") {
		pair, effect, _ := strings.Cut(text, ":")
		key, value, _ := strings.Cut(pair, "=")
		taint := corev1.Taint{Key: key, Value: value, Effect: corev1.TaintEffect(effect)}
		repels := taint.Effect == corev1.TaintEffectNoSchedule || taint.Effect == corev1.TaintEffectNoExecute
		if repels && !schedulinghelpers.TolerationsTolerateTaint(klog.Logger{}, g.tolerations, &taint, true) {
			return true
		}
	}
	return false
}

// appendSizes appends the sizes of the pool's nodes, the largest last.
func (p *pool) appendSizes(sizes []int64, nodes []NodeSize, dim dimension) []int64 {
	for _, n := range nodes {
		if slices.Contains(p.taints, n.Taints) {
			sizes = append(sizes, min(dim.of(n), maxRequest))
		}
	}
	slices.Sort(sizes)
	return sizes
}

// exclusions names the taints of the nodes outside the pool, as the end of a sentence.
func (p *pool) exclusions(nodes []NodeSize) string {
	var others []string
	for _, n := range nodes {
		if !slices.Contains(p.taints, n.Taints) && !slices.Contains(others, n.Taints) {
			others = append(others, n.Taints)
		}
	}
	if len(others) == 0 {
		return ""
	}
	return "; not counted are the nodes tainted " + strings.Join(others, " or ") + ", and the pods that tolerate them"
}
