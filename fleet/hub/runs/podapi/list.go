package podapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metascheme "k8s.io/apimachinery/pkg/apis/meta/internalversion/scheme"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/runs"
)

const maxWatchSeconds = 1800

func fieldsOf(p *runs.Pod) fields.Set {
	return fields.Set{
		"metadata.name": p.Object.Name, "metadata.namespace": p.Object.Namespace, "spec.nodeName": p.Site, "status.phase": string(phaseOf(p.Progress)),
	}
}

func (c *call) listOptions() (*metainternal.ListOptions, error) {
	o := &metainternal.ListOptions{}
	if err := metascheme.ParameterCodec.DecodeParameters(c.r.URL.Query(), metav1.SchemeGroupVersion, o); err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	if o.LabelSelector == nil {
		o.LabelSelector = labels.Everything()
	}
	if o.FieldSelector == nil {
		o.FieldSelector = fields.Everything()
	}
	for _, term := range o.FieldSelector.Requirements() {
		if !fieldsOf(&runs.Pod{Object: &corev1.Pod{}}).Has(term.Field) {
			return nil, apierrors.NewBadRequest("field label not supported: " + term.Field)
		}
	}
	return o, nil
}

// covers checks all that cannot change while a Pod exists, but for the user's rights.
func (c *call) covers(o *metainternal.ListOptions, p *runs.Pod) bool {
	return (c.namespace == "" || p.Object.Namespace == c.namespace) && o.LabelSelector.Matches(labels.Set(p.Object.Labels)) &&
		c.Runs.Allows(c.scope, access.View, p.Site)
}

// list has no pages, because the number of runs is limited.
func (c *call) list() error {
	// Otherwise kubectl would call a site drained whose apps all run.
	if strings.HasSuffix(c.r.Header.Get("Kubectl-Command"), " drain") {
		return route.Fail(http.StatusForbidden, errors.New(
			"a site cannot be drained from the hub: its pods are on the sites' own nodes; see atoll fleet kubeconfig --site NAME"))
	}
	o, err := c.listOptions()
	if err != nil {
		return err
	}
	all, err := c.Runs.Pods()
	if err != nil {
		return err
	}
	if o.Watch {
		return c.watch(o, all)
	}
	list := corev1.PodList{TypeMeta: typeOf("PodList"), Items: []corev1.Pod{}}
	for _, p := range all.Items {
		if !p.Gone && c.covers(o, p) && o.FieldSelector.Matches(fieldsOf(p)) {
			list.Items = append(list.Items, *c.render(p))
		}
	}
	slices.SortFunc(list.Items, func(a, b corev1.Pod) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	if list.ResourceVersion = strconv.FormatInt(all.Version, 10); c.wantsTable() {
		httpjson.Write(c.w, http.StatusOK, table(list.ResourceVersion, list.Items))
	} else {
		httpjson.Write(c.w, http.StatusOK, list)
	}
	return nil
}

type event struct {
	Type   watch.EventType `json:"type"`
	Object any             `json:"object"`
}

// events returns what has happened since a version, or the present Pods for version 0. A Pod's states in between are
// skipped, so a Pod whose phase no longer matches may be reported as deleted to a client that never had it.
func (c *call) events(o *metainternal.ListOptions, all runs.Pods, since int64) (events []event) {
	slices.SortFunc(all.Items, func(a, b *runs.Pod) int { return cmp.Compare(a.Version, b.Version) })
	fixed, _ := o.FieldSelector.Transform(func(field, value string) (string, string, error) { // the function never fails
		if field == "status.phase" {
			return "", "", nil
		}
		return field, value, nil
	})
	for _, p := range all.Items {
		if p.Version <= since || !c.covers(o, p) || !fixed.Matches(fieldsOf(p)) {
			continue
		}
		existed, matches := p.First <= since, !p.Gone && o.FieldSelector.Matches(fieldsOf(p))
		switch {
		case existed && matches:
			events = append(events, event{watch.Modified, c.present(c.render(p))})
		case existed:
			events = append(events, event{watch.Deleted, c.present(c.render(p))})
		case matches:
			events = append(events, event{watch.Added, c.present(c.render(p))})
		}
	}
	return events
}

func (c *call) watch(o *metainternal.ListOptions, all runs.Pods) error {
	since, err := strconv.ParseInt(cmp.Or(o.ResourceVersion, "0"), 10, 64)
	if err != nil {
		return apierrors.NewBadRequest("the resourceVersion is not one of this server")
	}
	initial := ptr.Deref(o.SendInitialEvents, false)
	if initial {
		since = 0
	}
	seconds := min(cmp.Or(ptr.Deref(o.TimeoutSeconds, 0), maxWatchSeconds), maxWatchSeconds)
	ctx, cancel := context.WithTimeout(c.r.Context(), time.Duration(seconds)*time.Second)
	defer cancel()
	c.w.Header().Set("Content-Type", "application/json")
	for {
		grants := c.Rules.Changed()
		if since > all.Version || (since != 0 && since < all.Oldest) || c.Rules.Of(c.who).String() != c.scope.String() {
			c.send([]event{{watch.Error, statusOf(apierrors.NewResourceExpired("too old resource version; list again"))}})
			return nil
		}
		events := c.events(o, all, since)
		if since = all.Version; initial {
			mark := metav1.ObjectMeta{ResourceVersion: strconv.FormatInt(since, 10), Annotations: map[string]string{metav1.InitialEventsAnnotationKey: "true"}}
			events, initial = append(events, event{watch.Bookmark, corev1.Pod{TypeMeta: typeOf("Pod"), ObjectMeta: mark}}), false
		}
		if !c.send(events) {
			return nil
		}
		select {
		case <-all.Changed:
		case <-grants:
		case <-all.Ended:
			return nil
		case <-ctx.Done():
			return nil
		}
		if all, err = c.Runs.Pods(); err != nil {
			c.send([]event{{watch.Error, statusOf(err)}})
			return nil
		}
	}
}

// send reports whether the client is still there.
func (c *call) send(events []event) bool {
	for _, e := range events {
		if json.NewEncoder(c.w).Encode(e) != nil {
			return false
		}
	}
	return http.NewResponseController(c.w).Flush() == nil
}
