package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/rancher/wrangler/v3/pkg/apply"
	"github.com/rancher/wrangler/v3/pkg/kv"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/restmapper"

	"github.com/atollhq/atoll/internal/contract/guarded"
	"github.com/atollhq/atoll/internal/retention"
)

// keptPath names the set of the objects that have left their files and must stay. No server holds that set, so none
// prunes it, not even a server of a release without guards.
const keptPath = packagedPrefix + "kept"

// declared maps the objects that files have to the path of their file.
type declared map[Key]string

// pathOf returns the file that has a live object, or "".
func (d declared) pathOf(live *unstructured.Unstructured) string {
	key := keyOf(Document{Object: live})
	if path, ok := d[key]; ok || live.GetNamespace() != "" {
		return path
	}
	for other, path := range d { // the API ignores a namespace that a file gives to a cluster-scoped object
		if other.Namespace = key.Namespace; other == key {
			return path
		}
	}
	return ""
}

// guard runs before the set of path becomes docs, and moves out of that set what must not be pruned. It returns the
// kinds that it has moved to keptPath, also with an error.
func (c *cluster) guard(ctx context.Context, path string, docs []Document, old []schema.GroupVersionKind, files declared) ([]schema.GroupVersionKind, error) {
	own, kinds := declared{}, slices.Clone(old)
	for _, d := range docs {
		own[keyOf(d)] = path
		kinds = addKinds(kinds, d.Object.GroupVersionKind())
	}
	keptBefore, err := c.takeBack(ctx, own, kinds)
	if err != nil {
		return nil, err
	}
	members, err := c.members(ctx, path, kinds)
	if err != nil {
		return nil, err
	}
	var leaving []*unstructured.Unstructured
	for _, o := range members {
		switch other := files.pathOf(o); {
		case own.pathOf(o) != "":
		case other == "" || other == path:
			leaving = append(leaving, o)
		default: // the other file could not take it over: creating a Service fails on its port, for example
			if err := c.move(ctx, o, other); err != nil {
				return nil, err
			}
		}
	}
	stay, err := c.staying(ctx, leaving, keptBefore, len(docs) == 0)
	if err != nil {
		return nil, err
	}
	// What a workload needs goes first. After an interruption, the workload must still be here to speak for it.
	var kept []schema.GroupVersionKind
	for _, o := range slices.Backward(stay) {
		if o.GetLabels()[apply.LabelPrune] == "false" {
			continue
		}
		kept = addKinds(kept, o.GroupVersionKind())
		if err := c.move(ctx, o, keptPath); err != nil {
			return kept, err
		}
	}
	return kept, nil
}

// takeBack returns kept objects to a file that has them again, and returns the others. Left to itself, wrangler would
// first try to create a claim, which a quota may refuse.
func (c *cluster) takeBack(ctx context.Context, own declared, kinds []schema.GroupVersionKind) (others []retention.Manifest, err error) {
	kept, err := c.members(ctx, keptPath, kinds)
	if err != nil {
		return nil, err
	}
	for _, o := range kept {
		if path := own.pathOf(o); path == "" {
			others = append(others, o.Object)
		} else if err := c.move(ctx, o, path); err != nil {
			return nil, err
		}
	}
	return others, nil
}

// staying returns those of leaving that hold data or would take data along, followed by what their pods, and
// those of keptBefore, need.
func (c *cluster) staying(ctx context.Context, leaving []*unstructured.Unstructured, keptBefore []retention.Manifest, removed bool,
) (stay []*unstructured.Unstructured, err error) {
	mapper := restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(c.discovery))
	cascade := retention.NewCascade(mapper, c.metadata, guarded.Object.IsGuarded)
	var holders, rest []retention.Manifest
	for _, o := range leaving {
		holds := retention.NameOf(o).IsGuarded()
		if !holds {
			if _, holds, err = cascade.Takes(ctx, o); err != nil {
				return nil, err
			}
		}
		if holds {
			stay, holders = append(stay, o), append(holders, o.Object)
		} else {
			rest = append(rest, o.Object)
		}
	}
	for i := range retention.Needed(append(holders, keptBefore...), rest, removed) {
		stay = append(stay, &unstructured.Unstructured{Object: rest[i]})
	}
	return stay, nil
}

// kept implements putter.
func (c *cluster) kept(ctx context.Context, kinds []schema.GroupVersionKind) (map[string][]string, error) {
	members, err := c.members(ctx, keptPath, kinds)
	names := map[string][]string{}
	for _, o := range members {
		owner := o.GetAnnotations()[apply.LabelNamespace] + "/" + o.GetAnnotations()[apply.LabelName]
		path := strings.TrimPrefix(owner, metav1.NamespaceSystem+"/")
		names[path] = append(names[path], retention.NameOf(o).String())
	}
	return names, err
}

// members lists the objects of a set that are of the kinds and are not being deleted.
func (c *cluster) members(ctx context.Context, path string, kinds []schema.GroupVersionKind) (members []*unstructured.Unstructured, err error) {
	hash, err := hashOf(path)
	if err != nil {
		return nil, err
	}
	for _, gvk := range kinds {
		if ok, err := c.known(gvk); err != nil {
			return nil, err
		} else if !ok {
			continue
		}
		list, err := c.client.Resource(c.kinds[gvk]).List(ctx, metav1.ListOptions{LabelSelector: apply.LabelHash + "=" + hash})
		if err != nil {
			c.forget() // the kind may be gone
			return nil, fmt.Errorf("list objects of kind %s: %w", gvk.Kind, err)
		}
		for i := range list.Items {
			if o := &list.Items[i]; o.GetDeletionTimestamp() == nil {
				members = append(members, o)
			}
		}
	}
	return members, nil
}

// move puts an object that members has listed into the set of path. Its annotations still name the file that it was in.
func (c *cluster) move(ctx context.Context, o *unstructured.Unstructured, path string) error {
	hash, err := hashOf(path)
	if err != nil {
		return err
	}
	patch, err := json.Marshal(metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{apply.LabelHash: hash}}})
	if err != nil {
		return err
	}
	resource := c.client.Resource(c.kinds[o.GroupVersionKind()]).Namespace(o.GetNamespace())
	if _, err := resource.Patch(ctx, o.GetName(), types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("keep %s: %w", retention.NameOf(o), err)
	}
	return nil
}

const setID = "manifest"

// ownerOf returns the owner by which wrangler identifies the set of path.
func ownerOf(path string) *metav1.PartialObjectMetadata {
	owner := &metav1.PartialObjectMetadata{}
	owner.Namespace, owner.Name = kv.RSplit(metav1.NamespaceSystem+"/"+path, "/")
	owner.SetGroupVersionKind(setKind)
	return owner
}

// hashOf returns the value of the label that the members of a set have.
func hashOf(path string) (string, error) {
	labels, _, err := apply.GetLabelsAndAnnotations(setID, ownerOf(path))
	return labels[apply.LabelHash], err
}

// addKinds returns kinds with those of more that it lacks. It does not modify kinds.
func addKinds(kinds []schema.GroupVersionKind, more ...schema.GroupVersionKind) []schema.GroupVersionKind {
	for _, gvk := range more {
		if !slices.Contains(kinds, gvk) {
			kinds = append(slices.Clip(kinds), gvk)
		}
	}
	return kinds
}
