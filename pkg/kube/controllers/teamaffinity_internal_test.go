package controllers

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/internal/contract/owner"
)

func TestATeamsAntiAffinityKeepsOutOnlyItsOwnPods(t *testing.T) {
	everywhere := corev1.PodAffinityTerm{NamespaceSelector: &metav1.LabelSelector{}}
	listed := corev1.PodAffinityTerm{Namespaces: []string{"shop", "cards"}}
	for name, row := range map[string]struct {
		running, arriving string // namespaces
		term              corev1.PodAffinityTerm
		placed            int
	}{
		"the platform's pod":         {"points", "shop", everywhere, 1},
		"the platform's pod, listed": {"points", "shop", listed, 1},
		"another team's pod":         {"points", "signs", everywhere, 1},
		"the team's pod":             {"points", "cards", everywhere, 0},
		"the team's pod, listed":     {"points", "cards", listed, 0},
		"the same namespace":         {"points", "points", corev1.PodAffinityTerm{}, 0},
		"a list of only others":      {"points", "points", corev1.PodAffinityTerm{Namespaces: []string{"shop"}}, 1},
		"the platform's rule":        {"shop", "points", everywhere, 0},
	} {
		simulate(t, func(t *testing.T) {
			node, running, arriving := testNode("n1"), testPod("old", "n1", corev1.PodRunning), testPod("new", "", "")
			node.Labels = map[string]string{corev1.LabelHostname: "n1"}
			row.term.TopologyKey, row.term.LabelSelector = corev1.LabelHostname, &metav1.LabelSelector{}
			running.Namespace, running.Spec.Affinity = row.running, &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{row.term},
			}}
			arriving.Namespace, arriving.Spec.NodeSelector, arriving.Spec.Volumes = row.arriving, node.Labels, nil
			objects := []runtime.Object{node, running, arriving}
			for namespace, team := range map[string]string{"shop": "", "points": "loyalty", "cards": "loyalty", "signs": "signs"} {
				objects = append(objects, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace, Labels: map[string]string{owner.TeamLabel: team}}})
			}
			if got := placed(schedule(t, "", objects...)); got["n1"] != row.placed {
				t.Errorf("%s: placed %v", name, got)
			}
		})
	}
}
