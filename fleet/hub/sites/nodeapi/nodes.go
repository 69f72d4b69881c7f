// Package nodeapi shows sites as nodes: `kubectl get nodes` and `kubectl top nodes` on the hub list one Node for each site, with the sum of
// what its boxes have and use, its conditions, labels and last word.
//
// They are read-only pictures, made out of what package sites holds in memory when somebody asks. A Pod on one is a one-off run, and nothing is
// evicted; Front answers whoever tries to change one. Labels are the site's own.
package nodeapi

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Config is what the pictures are made of.
type Config struct {
	Store *sites.Store
	// Sites is the resource of sites, whose watch this one follows.
	Sites rest.Watcher
	// Rules bound what people see; nil bounds nobody.
	Rules *access.Rules
	// Heard tells when a site that is connected here was heard of last; zero when it is not.
	Heard func(site string) time.Time
}

// picked returns the sites that the user of a request may see and that the options choose, by name.
func (c Config) picked(ctx context.Context, o *metainternal.ListOptions) ([]*api.Site, int64) {
	if o == nil {
		o = &metainternal.ListOptions{}
	}
	scope := access.Everything()
	if c.Rules != nil {
		who, _ := request.UserFrom(ctx)
		scope = c.Rules.Of(who)
	}
	all, version := c.Store.AllRemembered()
	all = slices.DeleteFunc(all, func(s *api.Site) bool { return !c.sees(scope, s) || !selects(o, s) })
	slices.SortFunc(all, func(a, b *api.Site) int { return strings.Compare(a.Name, b.Name) })
	return all, version
}

func (Config) sees(scope access.Scope, s *api.Site) bool {
	return !scope.Bounded() || scope.Allows(access.View, labels.Set(s.Labels))
}

func selects(o *metainternal.ListOptions, s *api.Site) bool {
	if o.LabelSelector != nil && !o.LabelSelector.Matches(labels.Set(s.Labels)) {
		return false
	}
	return o.FieldSelector == nil || o.FieldSelector.Matches(fields.Set{"metadata.name": s.Name, "spec.unschedulable": "true"})
}

// one returns a site by its name.
func (c Config) one(ctx context.Context, name string) (*api.Site, bool) {
	found, _ := c.picked(ctx, &metainternal.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", name)})
	if len(found) == 0 {
		return nil, false
	}
	return found[0], true
}

// nodes is the resource.
type nodes struct {
	table
	cfg Config
}

var (
	_ rest.Getter               = &nodes{}
	_ rest.Lister               = &nodes{}
	_ rest.Watcher              = &nodes{}
	_ rest.Scoper               = &nodes{}
	_ rest.SingularNameProvider = &nodes{}
	_ rest.ShortNamesProvider   = &nodes{}
)

// Nodes returns the resource "nodes" of the core group.
func Nodes(cfg Config) rest.Storage { return &nodes{cfg: cfg} }

func (*nodes) New() runtime.Object     { return &corev1.Node{} }
func (*nodes) NewList() runtime.Object { return &corev1.NodeList{} }
func (*nodes) Destroy()                {}
func (*nodes) NamespaceScoped() bool   { return false }
func (*nodes) GetSingularName() string { return "node" }
func (*nodes) ShortNames() []string    { return []string{"no"} }

// Get implements rest.Getter.
func (n *nodes) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	site, ok := n.cfg.one(ctx, name)
	if !ok {
		return nil, apierrors.NewNotFound(corev1.Resource("nodes"), name)
	}
	return n.cfg.nodeOf(site), nil
}

// List implements rest.Lister. A page goes on after a name, so sites that come and go meanwhile do no harm.
func (n *nodes) List(ctx context.Context, o *metainternal.ListOptions) (runtime.Object, error) {
	all, version := n.cfg.picked(ctx, o)
	list := &corev1.NodeList{ListMeta: metav1.ListMeta{ResourceVersion: strconv.FormatInt(version, 10)}, Items: []corev1.Node{}}
	if o != nil && o.Continue != "" {
		after, err := base64.RawURLEncoding.DecodeString(o.Continue)
		if err != nil {
			return nil, apierrors.NewBadRequest("the continue token is not one of this server")
		}
		at, found := slices.BinarySearchFunc(all, string(after), func(s *api.Site, name string) int { return strings.Compare(s.Name, name) })
		if found {
			at++
		}
		all = all[at:]
	}
	if o != nil && o.Limit > 0 && int64(len(all)) > o.Limit {
		left := int64(len(all)) - o.Limit
		all = all[:o.Limit]
		list.Continue, list.RemainingItemCount = base64.RawURLEncoding.EncodeToString([]byte(all[len(all)-1].Name)), &left
	}
	for _, site := range all {
		list.Items = append(list.Items, *n.cfg.nodeOf(site))
	}
	return list, nil
}

// Watch implements rest.Watcher.
func (n *nodes) Watch(ctx context.Context, o *metainternal.ListOptions) (watch.Interface, error) {
	if o != nil && o.FieldSelector != nil {
		if _, exact := o.FieldSelector.RequiresExactMatch("metadata.name"); !exact && !o.FieldSelector.Empty() {
			return nil, apierrors.NewBadRequest("sites as nodes can be watched by their name alone")
		}
	}
	inner, err := n.cfg.Sites.Watch(ctx, o)
	if err != nil {
		return nil, err
	}
	return watch.Filter(inner, func(e watch.Event) (watch.Event, bool) {
		site, ok := e.Object.(*api.Site)
		if !ok {
			return e, true
		}
		if e.Type == watch.Bookmark {
			e.Object = &corev1.Node{ObjectMeta: site.ObjectMeta}
		} else {
			e.Object = n.cfg.nodeOf(site)
		}
		return e, true
	}), nil
}

var errReadOnly = errors.New("a Node of the hub is a picture of a whole site: it cannot be changed, drained or deleted; change the Site instead: kubectl edit site NAME")
