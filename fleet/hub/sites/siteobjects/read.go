// Package siteobjects reads the live objects of one app from a site, with a user's rights.
//
// The app's bundles name the kinds and namespaces, the app's label finds the objects, and owner references lead to
// their pods. That takes only the Kubernetes API, so sites of every version answer. Secrets are never requested: even
// their metadata may hold the values, in kubectl's last-applied annotation.
package siteobjects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/workqueue"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/internal/contract/owner"
)

const (
	timeout        = 25 * time.Second // the page waits for 30
	requestsAtOnce = 6
	maxRequests    = 100 // of one step
	maxListed      = 500
)

var (
	errSecret  = errors.New("the dashboard never reads Secrets")
	errTooMany = errors.New("the app has more kinds, namespaces or workloads than this page reads; use kubectl")
	errPartial = fmt.Errorf("only the first %d were read; use kubectl", maxListed)
)

// result is the answer to one request. A partial answer has a value and an error.
type result[T any] struct {
	value T
	err   error
}

// fetchAll calls fetch once for each distinct key, a few at a time. A site's answers decide the keys, hence the limit.
func fetchAll[K comparable, T any](keys []K, fetch func(K) (T, error)) map[K]*result[T] {
	results := map[K]*result[T]{}
	var distinct []K
	for _, key := range keys {
		if results[key] == nil {
			results[key], distinct = &result[T]{err: errTooMany}, append(distinct, key)
		}
	}
	// fetch observes the deadline, so that each key gets the right error.
	workqueue.ParallelizeUntil(context.Background(), requestsAtOnce, min(len(distinct), maxRequests), func(i int) {
		r := results[distinct[i]]
		r.value, r.err = fetch(distinct[i])
	})
	return results
}

// reader holds the state of one Read.
type reader struct {
	client Client
	apis   map[schema.GroupVersion]*result[[]metav1.APIResource]
	notes  sets.Set[string]
}

// Read returns what the site shows the user. Whatever fails is described in the result.
func Read(ctx context.Context, client Client, q Query) *dashboard.AppObjects {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, refs := &reader{client: client, notes: sets.New[string]()}, q.refs()
	err := r.discover(ctx, refs)
	if err != nil {
		return &dashboard.AppObjects{Unavailable: "The objects cannot be read: " + err.Error()}
	}
	if len(q.Bundles) == 0 {
		r.notes.Insert("This hub lacks the manifests that the site runs, so only common kinds are listed.")
	}
	roots := r.applied(ctx, q, refs)
	var searches []search
	for _, root := range roots {
		searches = append(searches, root.dependents...)
	}
	var candidates []*node
	for s, found := range r.listAll(ctx, searches) {
		r.note(s.kind.Kind, found.err)
		candidates = append(candidates, found.value...)
	}
	tree := arrange(roots, candidates)
	out := &dashboard.AppObjects{Events: r.events(ctx, tree)}
	for _, n := range tree {
		out.Objects = append(out.Objects, n.Object)
	}
	out.Notes = sets.List(r.notes)
	return out
}

func (r *reader) note(kind string, err error) {
	if err != nil {
		r.notes.Insert(fmt.Sprintf("Objects of kind %s may be left out: %v", kind, err))
	}
}

// discover fails only if the core API does, which means that the site is unreachable or refuses the user.
func (r *reader) discover(ctx context.Context, refs []ref) error {
	versions := []schema.GroupVersion{pods.GroupVersion(), deployments.GroupVersion(), jobs.GroupVersion()}
	for _, one := range refs {
		versions = append(versions, one.kind.GroupVersion())
	}
	r.apis = fetchAll(versions, func(version schema.GroupVersion) ([]metav1.APIResource, error) {
		var list metav1.APIResourceList
		err := r.client.get(ctx, versionPath(version), acceptFull, &list)
		return list.APIResources, err
	})
	return r.apis[pods.GroupVersion()].err
}

func (r *reader) resourceOf(kind schema.GroupVersionKind) (metav1.APIResource, error) {
	api := r.apis[kind.GroupVersion()]
	for _, resource := range api.value {
		if resource.Kind == kind.Kind && !strings.Contains(resource.Name, "/") {
			return resource, nil
		}
	}
	return metav1.APIResource{}, cmp.Or(api.err, errNotServed)
}

// applied returns the objects with the app's label, and a placeholder for each expected object that is not among them.
func (r *reader) applied(ctx context.Context, q Query, refs []ref) []*node {
	searches := make([]search, len(refs))
	for i := range refs {
		if resource, err := r.resourceOf(refs[i].kind); err == nil && !resource.Namespaced {
			refs[i].namespace = ""
		}
		searches[i] = search{refs[i].kind, refs[i].namespace, owner.AppLabel + "=" + q.App}
	}
	lists, byKey := r.listAll(ctx, searches), map[string]*node{}
	for _, list := range lists {
		for _, n := range list.value {
			byKey[n.Key] = n
		}
	}
	// A chart that the site renders may have other objects than the hub's preview.
	preview := len(q.Bundles) > 0 && q.Bundles[0].Chart != nil
	for i, one := range refs {
		switch err := lists[searches[i]].err; {
		case one.name == "" && one.kind != secrets:
			r.note(one.kind.Kind, err)
		case one.name != "" && byKey[one.key()] == nil && (err != nil || !preview):
			byKey[one.key()] = absent(one, err)
		}
	}
	return slices.Collect(maps.Values(byKey))
}

func (r *reader) listAll(ctx context.Context, searches []search) map[search]*result[[]*node] {
	return fetchAll(searches, func(s search) ([]*node, error) { return r.list(ctx, s) })
}

func (r *reader) list(ctx context.Context, s search) (nodes []*node, err error) {
	if s.kind.GroupKind() == secrets.GroupKind() {
		return nil, errSecret
	}
	resource, err := r.resourceOf(s.kind)
	if err != nil {
		return nil, err
	}
	accept := acceptFull
	if metadataOnly(s.kind) {
		accept = acceptMetadata
	}
	at := s.kind.GroupVersion().WithResource(resource.Name)
	var list unstructured.UnstructuredList
	err = r.client.get(ctx, listPath(at, s.namespace, s.selector), accept, &list)
	if err != nil {
		return nil, err
	}
	for i := range min(len(list.Items), maxListed) {
		o := &list.Items[i]
		o.SetGroupVersionKind(s.kind)
		nodes = append(nodes, present(o, resourcePath(at, o.GetNamespace())+"/"+url.PathEscape(o.GetName())))
	}
	if list.GetContinue() != "" || len(list.Items) > maxListed {
		return nodes, errPartial
	}
	return nodes, nil
}

// metadataOnly reports whether a kind's objects are too large to cross the uplink at every refresh.
func metadataOnly(kind schema.GroupVersionKind) bool {
	return kind == configMaps || kind == definitions
}

func versionPath(version schema.GroupVersion) string {
	if version.Group == "" {
		return "/api/" + url.PathEscape(version.Version)
	}
	return "/apis/" + url.PathEscape(version.Group) + "/" + url.PathEscape(version.Version)
}

func resourcePath(resource schema.GroupVersionResource, namespace string) string {
	path := versionPath(resource.GroupVersion())
	if namespace != "" {
		path += "/namespaces/" + url.PathEscape(namespace)
	}
	return path + "/" + url.PathEscape(resource.Resource)
}

func listPath(resource schema.GroupVersionResource, namespace, selector string) string {
	query := url.Values{"limit": {fmt.Sprint(maxListed)}, "labelSelector": {selector}}
	return resourcePath(resource, namespace) + "?" + query.Encode()
}
