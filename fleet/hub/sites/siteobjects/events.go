package siteobjects

import (
	"cmp"
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/internal/prose"
)

// events returns the events of the tree's objects in namespaces, newest first.
func (r *reader) events(ctx context.Context, tree []*node) (events []dashboard.ObjectEvent) {
	keys := map[types.UID]string{}
	var namespaces []string
	for _, n := range tree {
		if n.uid != "" && n.Namespace != "" {
			keys[n.uid], namespaces = n.Key, append(namespaces, n.Namespace)
		}
	}
	lists := fetchAll(namespaces, func(namespace string) (own []dashboard.ObjectEvent, err error) {
		var list corev1.EventList
		err = r.client.get(ctx, listPath(corev1.SchemeGroupVersion.WithResource("events"), namespace, ""), acceptFull, &list)
		for i := range min(len(list.Items), maxListed) {
			if key := keys[list.Items[i].InvolvedObject.UID]; key != "" {
				own = append(own, eventView(&list.Items[i], key))
			}
		}
		if list.Continue != "" {
			return own, errPartial
		}
		return own, err
	})
	for _, list := range lists {
		r.note("Event", list.err)
		events = append(events, list.value...)
	}
	slices.Reverse(events) // times are whole seconds, and the API lists an object's events oldest first
	slices.SortStableFunc(events, func(a, b dashboard.ObjectEvent) int {
		return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Object, b.Object))
	})
	return events
}

func eventView(e *corev1.Event, key string) dashboard.ObjectEvent {
	view := dashboard.ObjectEvent{
		Object: key, At: cmp.Or(e.LastTimestamp.Time, e.CreationTimestamp.Time), Count: e.Count,
		Warning: e.Type == corev1.EventTypeWarning, Reason: e.Reason, Message: prose.Truncate(e.Message, maxText),
	}
	if e.Series != nil {
		view.At, view.Count = e.Series.LastObservedTime.Time, e.Series.Count
	}
	return view
}
