package controllers

import (
	"context"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"

	"github.com/atollhq/atoll/internal/contract/owner"
)

// confineAntiAffinity makes the scheduler read a team's required anti-affinity as if it named only the team's
// namespaces. Kubernetes applies such a rule in both directions, so it would keep other owners' pods off the node.
//
// Only the scheduler's own cache changes. Refusing the pods, as the quota scope CrossNamespacePodAffinity does, would
// keep a released workload from restarting, and would miss the pods that already run.
func confineAntiAffinity(ctx context.Context, factory informers.SharedInformerFactory) error {
	namespaces := factory.Core().V1().Namespaces()
	synced, teams := namespaces.Informer().HasSyncedChecker(), owner.TeamsIn(namespaces.Lister())
	return factory.Core().V1().Pods().Informer().SetTransform(func(object any) (any, error) {
		pod, ok := object.(*corev1.Pod)
		if !ok {
			return object, nil
		}
		pod.ManagedFields = nil // as in upstream's transform, which this one replaces
		if pod.Spec.Affinity == nil || pod.Spec.Affinity.PodAntiAffinity == nil {
			return pod, nil
		}
		terms := &pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution
		if !slices.ContainsFunc(*terms, namesNamespaces) {
			return pod, nil
		}
		select {
		case <-synced.Done():
		case <-ctx.Done():
		}
		if team := teams(pod.Namespace); team != "" {
			*terms = withinTeam(*terms, team, teams)
		}
		return pod, nil
	})
}

func namesNamespaces(term corev1.PodAffinityTerm) bool {
	return len(term.Namespaces) > 0 || term.NamespaceSelector != nil
}

// withinTeam is idempotent, as an informer requires of a transform.
func withinTeam(terms []corev1.PodAffinityTerm, team string, teams owner.Teams) (kept []corev1.PodAffinityTerm) {
	own := metav1.LabelSelectorRequirement{Key: owner.TeamLabel, Operator: metav1.LabelSelectorOpIn, Values: []string{team}}
	isOwn := func(r metav1.LabelSelectorRequirement) bool { return reflect.DeepEqual(r, own) }
	for _, term := range terms {
		named := namesNamespaces(term)
		term.Namespaces = slices.DeleteFunc(term.Namespaces, func(name string) bool { return teams(name) != team })
		if s := term.NamespaceSelector; s != nil && !slices.ContainsFunc(s.MatchExpressions, isOwn) {
			s.MatchExpressions = append(s.MatchExpressions, own)
		}
		if named == namesNamespaces(term) { // an emptied list would mean the pod's own namespace
			kept = append(kept, term)
		}
	}
	return kept
}
