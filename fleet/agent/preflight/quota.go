package preflight

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	quota "k8s.io/apiserver/pkg/quota/v1"

	"github.com/atollhq/atoll/fleet/internal/podneeds"
)

// shortage is a quota that seems to have no room for the replacement of a pod. A dry run has to confirm it.
type shortage struct {
	Quota  string
	Scoped bool
	Text   string
}

// lastingUse sums the pods of each namespace. A quota's own figure includes Jobs, terminating pods and the surge of a
// rolling update, which all go by themselves.
func (s *scan) lastingUse() map[string]corev1.ResourceList {
	used := map[string]corev1.ResourceList{}
	for _, w := range s.workloads {
		if namespace := w.meta.Namespace; len(s.namespaces[namespace].quotas) > 0 {
			for _, pod := range w.pods[:min(len(w.pods), int(w.replicas))] {
				used[namespace] = quota.Add(used[namespace], podneeds.Share(&pod.Spec))
			}
		}
	}
	return used
}

// shortages compares each quota with the use after one pod has been replaced. A dry run alone cannot tell, because it
// adds a pod and frees none.
func (n *namespace) shortages(w *workload, lasting corev1.ResourceList) (all []shortage) {
	if len(n.quotas) == 0 {
		return nil
	}
	var freed corev1.ResourceList
	if len(w.pods) > 0 {
		freed = podneeds.Share(&w.pods[0].Spec)
	}
	wanted := quota.RemoveZeros(podneeds.Share(&w.template.Spec, n.limits...))
	for _, q := range n.quotas {
		for _, name := range slices.Sorted(maps.Keys(wanted)) {
			total := lasting[name].DeepCopy()
			if total.Cmp(q.Status.Used[name]) > 0 { // a quota with scopes counts only some of the pods
				total = q.Status.Used[name].DeepCopy()
			}
			total.Sub(freed[name])
			total.Add(wanted[name])
			if hard, limited := q.Status.Hard[name]; limited && total.Cmp(hard) > 0 {
				all = append(all, shortage{
					Quota: q.Name, Scoped: len(q.Spec.Scopes) > 0 || q.Spec.ScopeSelector != nil,
					Text: fmt.Sprintf("%s would be %s, and the limit is %s", name, &total, &hard),
				})
			}
		}
	}
	return all
}
