package worker

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/retention"
)

// spareInUse takes out of p.delete what the pods of the previous release need, and returns it. Those pods serve until
// the release on trial is healthy, and one that is evicted meanwhile has to start again. What the new release itself
// still refers to goes at once, so that its trial shows the mistake. What a succession keeps is spared too.
func (w *Worker) spareInUse(ctx context.Context, p *pruning, release []*unstructured.Unstructured, key string, s *appState) (spared []cluster.Ref, err error) {
	if s.trial.Trying != key || p.held != "" || p.guardOf != "" || len(p.delete) == 0 {
		return nil, nil
	}
	var leaving, wanted []wire.Manifest
	namespaces := sets.New[string]()
	for _, r := range p.delete {
		leaving = append(leaving, p.live[r])
		namespaces.Insert(r.Namespace)
	}
	for _, o := range release {
		wanted = append(wanted, o.Object)
	}
	pods, err := w.unfinishedPods(ctx, namespaces.Delete(""))
	if err != nil {
		return nil, fmt.Errorf("find the pods that use what left the app: %w", err)
	}
	byPods, byRelease := retention.Needed(pods, leaving, false), retention.Needed(wanted, leaving, false)
	serving := slices.Concat(s.succession.replaced, s.succession.routes)
	var rest []cluster.Ref
	for i, r := range p.delete {
		_, old := byPods[i]
		_, current := byRelease[i]
		if (old && !current) || slices.ContainsFunc(serving, r.Is) {
			spared = append(spared, r)
		} else {
			rest = append(rest, r)
		}
	}
	p.delete = rest
	return spared, nil
}

func (w *Worker) unfinishedPods(ctx context.Context, namespaces sets.Set[string]) (pods []wire.Manifest, err error) {
	unfinished := client.MatchingFieldsSelector{Selector: fields.ParseSelectorOrDie("status.phase!=Succeeded,status.phase!=Failed")}
	for namespace := range namespaces {
		var list unstructured.UnstructuredList
		list.SetGroupVersionKind(schema.GroupVersionKind{Version: "v1", Kind: "PodList"})
		err := w.c.Client.List(ctx, &list, client.InNamespace(namespace), unfinished)
		if err != nil {
			return nil, err
		}
		for _, pod := range list.Items {
			pods = append(pods, pod.Object)
		}
	}
	return pods, nil
}
