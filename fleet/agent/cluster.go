package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/polling"
	"github.com/fluxcd/pkg/ssa"
	"github.com/fluxcd/pkg/ssa/normalize"
	ssautils "github.com/fluxcd/pkg/ssa/utils"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Labels and names that the agent puts on what it applies.
const (
	LabelApp     = takeover.LabelApp
	LabelPrune   = takeover.LabelPrune // annotation or label; "never" keeps an object
	fieldManager = takeover.FieldManager

	// annotationForce with the value "enabled" lets an object be deleted and made anew when a release changes what cannot be changed in place. Jobs need none.
	annotationForce = takeover.AnnotationForce
)

// cluster is the site's API.
type cluster struct {
	cfg      *rest.Config
	client   client.Client
	mapper   meta.RESTMapper
	manager  *ssa.ResourceManager
	metadata metadata.Interface
	http     *http.Client
	guest    *guest.Map // nil for the site's own apps
	adopted  bool       // see wire.Versions.Adopted
}

const (
	applyAtOnce  = 4
	applyTimeout = 15 * time.Minute // ten thousand objects take a while on a small box
)

func connect(cfg *rest.Config) (*cluster, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.QPS, cfg.Burst, cfg.UserAgent = 500, 1000, fieldManager // what bounds it is how many are asked at once
	web, err := rest.HTTPClientFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	mapper, err := apiutil.NewDynamicRESTMapper(cfg, web)
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	c, err := client.New(cfg, client.Options{HTTPClient: web, Mapper: mapper})
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	md, err := metadata.NewForConfigAndClient(metadata.ConfigFor(cfg), web)
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	manager := ssa.NewResourceManager(c, polling.NewStatusPoller(c, mapper, polling.Options{}), ssa.Owner{Field: fieldManager, Group: "fleet.atoll.dev"})
	manager.SetConcurrency(applyAtOnce)
	return &cluster{cfg: cfg, client: c, mapper: mapper, manager: manager, metadata: md, http: web}, nil
}

// objectsOf fills in the variables of a bundle and returns its objects as they are applied.
func (c *cluster) objectsOf(b *wire.Bundle, given map[string]any, hidden []secrets.Value) ([]*unstructured.Unstructured, error) {
	values, err := wire.Resolve(b.Variables, given)
	if err != nil {
		return nil, err
	}
	out := make([]*unstructured.Unstructured, 0, len(b.Objects))
	for i, raw := range b.Objects {
		var tree any = raw
		if !wire.Untouched(tree) {
			if tree, err = wire.Fill(tree, values); err != nil {
				return nil, err
			}
		}
		content, ok := tree.(map[string]any)
		if !ok {
			return nil, errors.New("an object of the bundle is none")
		}
		if secrets.IsEncrypted(content) {
			// After variables were filled in: a password may look like one.
			if err := secrets.Put(content, secrets.OfObject(hidden, i)); err != nil {
				return nil, fmt.Errorf("object %d of the bundle: %w", i+1, err)
			}
		}
		wire.PinImages(content, b.Images)
		plainNumbers(content)
		o := &unstructured.Unstructured{Object: content}
		// Server-side apply never removes a key that came as stringData. Other kinds stay as written: the round trip
		// through their Go types would add empty fields.
		if refOf(o).groupKind() == "/Secret" {
			if err := normalize.Unstructured(o); err != nil {
				return nil, fmt.Errorf("%s: %w", refOf(o), err)
			}
		}
		unstructured.RemoveNestedField(o.Object, "status")
		unstructured.RemoveNestedField(o.Object, "metadata", "creationTimestamp")
		labels := o.GetLabels()
		if labels == nil {
			labels = map[string]string{}
		}
		labels[LabelApp] = b.App
		o.SetLabels(labels)
		if err := markRun(o); err != nil {
			return nil, err
		}
		out = append(out, o)
	}
	return out, nil
}

// place gives objects of namespaces one, and takes it from those that have none. Kinds that are not known yet are left alone.
func (c *cluster) place(objects []*unstructured.Unstructured) {
	for _, o := range objects {
		gvk := o.GroupVersionKind()
		mapping, err := c.mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
		if err != nil {
			continue
		}
		namespaced := mapping.Scope.Name() == meta.RESTScopeNameNamespace
		if namespaced && o.GetNamespace() == "" {
			o.SetNamespace(c.guest.Namespace(metav1.NamespaceDefault))
		}
		if !namespaced && o.GetNamespace() != "" {
			o.SetNamespace("")
		}
	}
}

// plainNumbers turns json.Number into what Kubernetes' types take.
func plainNumbers(node any) any {
	switch n := node.(type) {
	case map[string]any:
		for k, v := range n {
			n[k] = plainNumbers(v)
		}
	case []any:
		for i, v := range n {
			n[i] = plainNumbers(v)
		}
	case json.Number:
		if i, err := n.Int64(); err == nil {
			return i
		}
		f, _ := n.Float64()
		return f
	}
	return node
}

// apply brings objects into the cluster: definitions and namespaces first, then, when those can be used, the rest. Within each step all are
// tried before the first is changed.
func (c *cluster) apply(ctx context.Context, objects []*unstructured.Unstructured, p policy) (did applied, err error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	if objects, err = c.withoutShared(ctx, objects); err != nil {
		return did, err
	}
	if err := c.installBuiltinCRDs(ctx, objects); err != nil {
		return did, err
	}
	var first, rest []*unstructured.Unstructured
	for _, o := range objects {
		if ssautils.IsClusterDefinition(o) || ssautils.IsClassDefinition(o) {
			first = append(first, o)
		} else {
			rest = append(rest, o)
		}
	}
	did.editors = map[ref]string{}
	if err := c.applyStep(ctx, first, p, &did); err != nil {
		return did, err
	}
	if err := awaitBriefly(ctx, first, c.unusable); err != nil {
		return did, err
	}
	err = c.applyStep(ctx, rest, p, &did)
	return did, err
}

// unusable says why objects cannot be created yet in a Namespace, or of a CustomResourceDefinition.
func (c *cluster) unusable(ctx context.Context, o *unstructured.Unstructured) (reason string, err error) {
	if !ssautils.IsCRD(o) && !ssautils.IsNamespace(o) {
		return "", nil
	}
	live, err := c.get(ctx, o.GroupVersionKind(), "", o.GetName())
	if err != nil || live == nil {
		return "", err
	}
	if live.GetDeletionTimestamp() != nil {
		return c.deletionStatus(ctx, live), nil
	}
	return judge(refOf(live), live).text, nil
}

// applied is what came of applying objects.
type applied struct {
	changed []string // created or changed, as KIND/NAMESPACE/NAME
	alone   []string // left as they are, because they say so
	remarks []string // where a manifest could not be followed

	editors map[ref]string // the field manager, other than the agent, that last changed an object
}

func (c *cluster) applyAll(ctx context.Context, objects []*unstructured.Unstructured, did *applied) error {
	set, err := c.manager.ApplyAll(ctx, objects, applyOptions())
	if err != nil {
		return err
	}
	for _, e := range set.Entries {
		switch e.Action {
		case ssa.CreatedAction, ssa.ConfiguredAction:
			did.changed = append(did.changed, e.Subject)
		case ssa.SkippedAction:
			did.alone = append(did.alone, e.Subject)
		}
	}
	return nil
}

// delete removes what an app has left behind, if it is still that app's. Kinds that are gone are gone.
func (c *cluster) delete(ctx context.Context, app string, refs []ref) error {
	objects := make([]*unstructured.Unstructured, 0, len(refs))
	for _, r := range refs {
		if _, err := c.mapper.RESTMapping(r.gvk().GroupKind(), r.Version); meta.IsNoMatchError(err) {
			continue
		}
		objects = append(objects, r.object())
	}
	_, err := c.manager.DeleteAll(ctx, objects, ssa.DeleteOptions{
		PropagationPolicy: metav1.DeletePropagationBackground, Inclusions: map[string]string{LabelApp: app},
		Exclusions: map[string]string{LabelPrune: "never", wire.ResourcePolicyAnnotation: "keep", annotationDrift: "ignore"},
	})
	return err
}

// get reads an object; nil when there is none.
func (c *cluster) get(ctx context.Context, gvk schema.GroupVersionKind, namespace, name string) (*unstructured.Unstructured, error) {
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(gvk)
	err := c.client.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, o)
	if apierrors.IsNotFound(err) || meta.IsNoMatchError(err) {
		return nil, nil
	}
	return o, err
}
