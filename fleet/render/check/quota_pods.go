package check

import (
	"cmp"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/podneeds"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// podShares are what each pod of a workload counts against a quota.
type podShares struct {
	workload manifest.ID
	replicas int64
	// running is the share of a pod once the commit is applied, and replaced that of a pod which starts later. They
	// differ if the quota's defaults change under a workload that stays as it is.
	running, replaced corev1.ResourceList
	// old is the share of each of the oldReplicas pods that the commit's own update starts with.
	old         corev1.ResourceList
	oldReplicas int64
	surges      bool // an update stops no pod before a further one is ready
	brief       bool // see sizing
}

// podsOf returns an app's workloads in a namespace. earlier and defaults are the LimitRange before and after the commit.
func (q quotaCheck) podsOf(s *Site, a AppAt, namespace string, earlier, defaults []corev1.LimitRangeItem) (pods []podShares) {
	before, after := q.before(s, a), q.after(s, a)
	started := defaults
	if before.Digest == after.Digest {
		started = earlier
	}
	read := func(w sizing, at AppAt) (int64, *corev1.PodSpec) {
		replicas, spec := w.read(q.filled(at))
		if w.kind() == "DaemonSet" && !w.someNodes {
			replicas *= int64(max(s.Nodes, 1))
		}
		return replicas, spec
	}
	for _, w := range q.chargedIn(after.Digest).workloads {
		replicas, spec := read(w, after)
		if replicas <= 0 || w.id().Namespace != namespace {
			continue
		}
		p := podShares{
			workload: w.id(), replicas: replicas, running: podneeds.Share(spec, started...), replaced: podneeds.Share(spec, defaults...),
			surges: needsSurge(w.kind(), manifest.Fill(w.Data, q.filled(after)), int(replicas)), brief: w.brief,
		}
		for _, old := range q.chargedIn(before.Digest).workloads {
			if old.id() != w.id() {
				continue
			}
			if n, spec := read(old, before); n > 0 {
				p.old, p.oldReplicas = podneeds.Share(spec, earlier...), min(n, replicas)
			}
		}
		pods = append(pods, p)
	}
	return pods
}

// needsSurge follows the controllers' defaults and rounding. An update that may stop a pod first makes its own room, and
// any other gets by with room for one pod, however large maxSurge is.
func needsSurge(kind string, workload wire.Manifest, replicas int) bool {
	key, fallback := "strategy", intstr.FromString("25%")
	if kind == "DaemonSet" {
		key, fallback = "updateStrategy", intstr.FromInt32(0)
	} else if kind != "Deployment" {
		return false
	}
	var strategy appsv1.DeploymentStrategy // a DaemonSet's has the same keys
	if !manifest.Convert(dryrun.At(workload, []string{"spec", key}), &strategy) ||
		(strategy.Type != "" && strategy.Type != appsv1.RollingUpdateDeploymentStrategyType) {
		return false
	}
	rolling := cmp.Or(strategy.RollingUpdate, &appsv1.RollingUpdateDeployment{})
	// The check of the object reports a malformed value.
	surge, _ := intstr.GetScaledValueFromIntOrPercent(cmp.Or(rolling.MaxSurge, &fallback), replicas, true)
	unavailable, _ := intstr.GetScaledValueFromIntOrPercent(cmp.Or(rolling.MaxUnavailable, &fallback), replicas, false)
	return surge > 0 && unavailable == 0
}

// plus returns sum + n*each.
func plus(sum resource.Quantity, n int64, each resource.Quantity) resource.Quantity {
	sum, each = sum.DeepCopy(), each.DeepCopy()
	each.Mul(n)
	sum.Add(each)
	return sum
}

func larger(a, b resource.Quantity) resource.Quantity {
	if a.Cmp(b) < 0 {
		return b
	}
	return a
}

func podExcesses(pods []podShares, namespace string, name corev1.ResourceName, limit resource.Quantity) (found []excess) {
	var running, replaced, replacingOne resource.Quantity
	for _, p := range pods {
		if !p.brief {
			running, replaced = plus(running, p.replicas, p.running[name]), plus(replaced, p.replicas, p.replaced[name])
		}
	}
	for _, p := range pods {
		if !p.brief {
			replacingOne = larger(replacingOne, plus(plus(running, -1, p.running[name]), 1, p.replaced[name]))
		}
	}
	switch subject := "the pods in namespace " + namespace; {
	case replaced.Cmp(limit) > 0:
		return []excess{{text: subject + " need " + replaced.String(), try: "lower resources or replicas"}}
	case replacingOne.Cmp(limit) > 0:
		return []excess{{
			text: subject + " run with the former quota's defaults, so that replacing one needs " + replacingOne.String(),
			try:  "first release the workloads with resources of their own",
		}}
	}
	for _, p := range pods {
		base := larger(running, replaced)
		if p.surges { // this commit's update starts beside the old pods, which may be larger
			base = larger(base, plus(plus(running, -p.replicas, p.running[name]), p.oldReplicas, p.old[name]))
		}
		each := p.replaced[name]
		switch need := plus(base, 1, each); {
		case each.IsZero() || need.Cmp(limit) <= 0:
		case p.brief:
			found = append(found, excess{
				text: fmt.Sprintf("%s cannot start: with the other pods it needs %s", p.workload, &need), try: "lower resources or replicas",
			})
		case p.surges:
			try := "set `strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}` or `strategy: {type: Recreate}`"
			if p.workload.Kind == "DaemonSet" {
				try = "set `updateStrategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}`"
			}
			found = append(found, excess{
				text: fmt.Sprintf("an update of %s cannot finish: it starts a new pod before it stops an old one, which needs %s", p.workload, &need),
				try:  try + " in the spec of the " + p.workload.Kind,
			})
		}
	}
	return found
}
