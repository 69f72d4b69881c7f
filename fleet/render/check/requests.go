package check

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/podneeds"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// Requests and replicas are capped so that their products and sums cannot overflow. No site is that large.
const (
	maxRequest  = 1 << 44
	maxReplicas = 1 << 10
)

// sizing is a workload, reduced to what decides its requests. Other variables, such as a shop's name in
// its environment, would make every site's pods a case of their own.
type sizing struct {
	*Object
	tree      wire.Manifest // replicas and spec
	variables []string      // that tree uses
	brief     bool          // the pods end by themselves, as those of a Job or a hook
	someNodes bool          // a DaemonSet that is not for all nodes
}

// podGroup is the pods of one workload.
type podGroup struct {
	app, workload string
	daemon        bool
	replicas      int64
	each          NodeSize
	tolerations   []corev1.Toleration
}

// sizingsOf returns the workloads that are certain to need room on the nodes.
func sizingsOf(v *Variant) (all []sizing) {
	for _, o := range v.Objects {
		if s, ok := sizingOf(v, o); ok && !s.brief && !s.someNodes {
			all = append(all, s)
		}
	}
	return all
}

func sizingOf(v *Variant, o *Object) (sizing, bool) {
	at, ok := manifest.PodTemplateAt(o.id())
	pod, _ := dryrun.At(o.Data, append(at, "spec")).(wire.Manifest)
	if !ok || pod == nil {
		return sizing{}, false
	}
	spec := wire.Manifest{"resources": pod["resources"], "tolerations": pod["tolerations"]}
	for _, key := range []string{"containers", "initContainers"} {
		containers, _ := pod[key].([]any)
		var reduced []any
		for _, c := range containers {
			reduced = append(reduced, wire.Manifest{
				"resources": dryrun.At(c, []string{"resources"}), "restartPolicy": dryrun.At(c, []string{"restartPolicy"}),
			})
		}
		spec[key] = reduced
	}
	s := sizing{Object: o, tree: wire.Manifest{"replicas": replicasOf(v, o), "spec": spec}}
	for _, r := range substitute.References(s.tree) {
		if !r.Escaped && !wire.Untouched(o.Data) {
			s.variables = append(s.variables, r.Name)
		}
	}
	s.brief, s.someNodes = o.id().Group == "batch", o.kind() == "DaemonSet" && selectsNodes(pod)
	return s, true
}

// selectsNodes reports whether a pod is for some nodes only. Sites do not report the labels of their nodes.
func selectsNodes(pod wire.Manifest) bool {
	selector, _ := pod["nodeSelector"].(wire.Manifest)
	for key := range selector {
		if key != corev1.LabelOSStable {
			return true
		}
	}
	return dryrun.At(pod, []string{"affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution"}) != nil
}

// replicasOf prefers the minimum of an autoscaler in the same app. Nil means one.
func replicasOf(v *Variant, o *Object) any {
	for _, scaler := range v.Objects {
		if scaler.kind() == "HorizontalPodAutoscaler" && scaler.id().Namespace == o.id().Namespace &&
			manifest.Text(scaler.Data, "spec", "scaleTargetRef", "kind") == o.kind() && manifest.Text(scaler.Data, "spec", "scaleTargetRef", "name") == o.id().Name {
			return dryrun.At(scaler.Data, []string{"spec", "minReplicas"})
		}
	}
	return dryrun.At(o.Data, []string{"spec", "replicas"})
}

// read returns no replicas for a workload that cannot be read, which the check of the object reports.
func (s sizing) read(values manifest.Values) (replicas int64, spec *corev1.PodSpec) {
	tree := s.tree
	if len(s.variables) > 0 {
		tree = manifest.Fill(tree, values)
	}
	read := struct {
		Replicas int64
		Spec     corev1.PodSpec
	}{Replicas: 1}
	if !manifest.Convert(tree, &read) {
		return 0, nil
	}
	return min(read.Replicas, maxReplicas), &read.Spec
}

// pods returns false for a workload without pods.
func (s sizing) pods(app string, values manifest.Values) (podGroup, bool) {
	replicas, spec := s.read(values)
	if replicas <= 0 {
		return podGroup{}, false
	}
	requests := podneeds.Share(spec)
	return podGroup{
		app: app, workload: s.id().String(), daemon: s.kind() == "DaemonSet", replicas: replicas, tolerations: spec.Tolerations,
		each: NodeSize{MilliCPU: capped(requests.Cpu(), resource.Milli), MemoryBytes: capped(requests.Memory(), 0)},
	}, true
}

func capped(q *resource.Quantity, scale resource.Scale) int64 {
	if q.Cmp(*resource.NewScaledQuantity(maxRequest, scale)) > 0 {
		return maxRequest
	}
	return max(q.ScaledValue(scale), 0)
}

// demand is what the apps of a site request of one resource.
type demand struct {
	perNode   int64     // by DaemonSets
	daemonApp string    // that has the largest of those
	total     int64     // by all other pods
	totalApp  string    // that requests most of that
	pods      []request // those pods, the largest first
}

type request struct {
	*podGroup
	amount int64 // of one pod
}

func demandOf(groups []podGroup, amountOf func(NodeSize) int64) (d demand) {
	byApp, largestDaemon := map[string]int64{}, int64(0)
	for i := range groups {
		switch g, amount := &groups[i], amountOf(groups[i].each); {
		case amount == 0:
		case g.daemon:
			d.perNode += amount
			if amount > largestDaemon {
				largestDaemon, d.daemonApp = amount, g.app
			}
		default:
			d.total += amount * g.replicas
			d.pods = append(d.pods, request{g, amount})
			byApp[g.app] += amount * g.replicas
			if byApp[g.app] > byApp[d.totalApp] {
				d.totalApp = g.app
			}
		}
	}
	slices.SortStableFunc(d.pods, func(a, b request) int { return cmp.Compare(b.amount, a.amount) })
	return d
}
