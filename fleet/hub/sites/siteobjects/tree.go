package siteobjects

import (
	"cmp"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/internal/prose"
)

const maxText = 1000

// node is what is kept of an object: its row, and its links to other objects.
type node struct {
	dashboard.Object
	uid        types.UID
	owners     []types.UID
	dependents []search
	claims     []string // keys of a pod's claims; a StatefulSet's claims have no owner
	retired    bool     // the empty ReplicaSet of an earlier revision
}

func newNode(r ref) *node {
	return &node{Object: dashboard.Object{Key: r.key(), Kind: r.kind.Kind, Namespace: r.namespace, Name: r.name}}
}

// absent stands for an expected object that a list did not have. err is the list's error, if any.
func absent(r ref, err error) *node {
	n := newNode(r)
	switch {
	case err == nil:
		n.State, n.Detail = stateMissing, "the site has no such object with the app's label"
	case errors.Is(err, errNotServed):
		n.State, n.Detail = stateMissing, err.Error()
	default:
		n.State, n.Detail = stateUnread, err.Error()
	}
	return n
}

func present(o *unstructured.Unstructured, path string) *node {
	n := newNode(refOf(o))
	n.Path, n.Created, n.uid, n.dependents = path, o.GetCreationTimestamp().UTC(), o.GetUID(), dependentsOf(o)
	for _, reference := range o.GetOwnerReferences() {
		n.owners = append(n.owners, reference.UID)
	}
	n.State, n.Detail = stateOf(o)
	switch o.GroupVersionKind() {
	case pods:
		n.describePod(o)
	case replicaSets:
		wanted, _, _ := unstructured.NestedInt64(o.Object, "spec", "replicas")
		n.retired = wanted == 0 && len(n.owners) > 0
	}
	n.Detail = prose.Truncate(n.Detail, maxText)
	return n
}

func (n *node) describePod(o *unstructured.Unstructured) {
	var pod corev1.Pod
	err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &pod)
	if err != nil {
		n.State, n.Detail = stateUnread, err.Error()
		return
	}
	if n.State != stateTerminating {
		n.State, n.Detail = podState(&pod)
	}
	for _, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		n.Containers = append(n.Containers, c.Name)
	}
	for _, v := range pod.Spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			n.claims = append(n.claims, ref{claims, pod.Namespace, v.PersistentVolumeClaim.ClaimName}.key())
		}
	}
}

// arrange lists the roots, workloads first, each followed by the candidates that it owns. It drops other candidates.
func arrange(roots, candidates []*node) (tree []*node) {
	owned, byKey := map[types.UID][]*node{}, map[string]*node{}
	for _, n := range slices.SortedFunc(slices.Values(slices.Concat(roots, candidates)), workloadsFirst) {
		byKey[n.Key] = n
		for _, uid := range n.owners {
			owned[uid] = append(owned[uid], n)
		}
	}
	listed := map[string]bool{}
	var add func(n *node, depth int)
	add = func(n *node, depth int) {
		if n == nil || listed[n.Key] || (n.retired && len(owned[n.uid]) == 0) {
			return
		}
		listed[n.Key], n.Depth, tree = true, depth, append(tree, n)
		for _, dependent := range owned[n.uid] {
			add(dependent, depth+1)
		}
		for _, key := range n.claims {
			add(byKey[key], depth+1)
		}
	}
	for _, n := range slices.SortedFunc(slices.Values(roots), workloadsFirst) {
		add(n, 0)
	}
	return tree
}

// workloadsFirst also puts owners first, because an operator may copy the app's label to what it creates.
func workloadsFirst(a, b *node) int {
	return cmp.Or(
		cmp.Compare(len(a.owners), len(b.owners)),
		cmp.Compare(min(len(b.dependents), 1), min(len(a.dependents), 1)),
		cmp.Compare(a.Key, b.Key),
	)
}
