package adopt

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/value"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// asApplied returns a copy of a bundle's object as the agent sends it to the API server.
func asApplied(object wire.Manifest, app string) (*unstructured.Unstructured, error) {
	text, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}
	o := &unstructured.Unstructured{}
	if err := o.UnmarshalJSON(text); err != nil {
		return nil, fmt.Errorf("an object of app %s has no kind", app)
	}
	delete(o.Object, "status")
	unstructured.RemoveNestedField(o.Object, "metadata", "creationTimestamp")
	setText(o, app, "metadata", "labels", takeover.LabelApp)
	if plain, ok := o.Object["stringData"].(map[string]any); ok && o.GetKind() == "Secret" {
		for key, v := range plain {
			text, _ := v.(string) // null is empty
			setText(o, base64.StdEncoding.EncodeToString([]byte(text)), "data", key)
		}
		delete(o.Object, "stringData")
	}
	return o, nil
}

// setText replaces a parent that is null, as charts render an empty map.
func setText(o *unstructured.Unstructured, text string, path ...string) {
	node := o.Object
	for _, key := range path[:len(path)-1] {
		child, ok := node[key].(map[string]any)
		if !ok {
			child = map[string]any{}
			node[key] = child
		}
		node = child
	}
	node[path[len(path)-1]] = text
}

// keepWhatRuns copies to a wanted workload what the agent keeps of the live one.
func (c *Cluster) keepWhatRuns(ctx context.Context, wanted, live *unstructured.Unstructured, images []wire.Image) error {
	takeover.KeepImages(wanted, live, images)
	if !rolls(wanted) {
		return nil
	}
	for _, key := range []string{takeover.AnnotationRestarted, takeover.AnnotationConfig} {
		path := []string{"spec", "template", "metadata", "annotations", key}
		_, named, _ := unstructured.NestedString(wanted.Object, path...)
		if text, ok, _ := unstructured.NestedString(live.Object, path...); ok && !named {
			setText(wanted, text, path...)
		}
	}
	scalers, err := c.typed.AutoscalingV2().HorizontalPodAutoscalers(live.GetNamespace()).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	want, asked := takeover.Replicas(wanted, live)
	if !asked || want == 0 {
		return nil
	}
	have, _, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
	for _, scaler := range scalers.Items {
		target := scaler.Spec.ScaleTargetRef
		if target.Kind == live.GetKind() && target.Name == live.GetName() && (have > 0 || len(scaler.OwnerReferences) > 0) {
			want = have
		}
	}
	return unstructured.SetNestedField(wanted.Object, want, "spec", "replicas")
}

// predict returns an object as it will be after the agent's first apply. The agent first takes the fields of tools
// such as kubectl, which a dry run cannot do. So the fields that only those tools hold are removed here, and a second
// dry run puts the defaults back.
func predict(ctx context.Context, client dynamic.ResourceInterface, wanted, live *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	dryRun := []string{metav1.DryRunAll}
	merged, err := client.Apply(ctx, wanted.GetName(), wanted, metav1.ApplyOptions{FieldManager: takeover.FieldManager, Force: true, DryRun: dryRun})
	if err != nil || keepsOthersFields(wanted, live) {
		return merged, err
	}
	dropped, kept := &fieldpath.Set{}, &fieldpath.Set{}
	for _, e := range merged.GetManagedFields() {
		if takeover.IsTool(e) && e.Subresource == "" {
			dropped = dropped.Union(takeover.FieldsOf(e))
		} else {
			kept = kept.Union(takeover.FieldsOf(e))
		}
	}
	merged.SetManagedFields(nil)
	removeFields(merged.Object, dropped, kept)
	return client.Update(ctx, merged, metav1.UpdateOptions{FieldManager: takeover.FieldManager, DryRun: dryRun})
}

func keepsOthersFields(wanted, live *unstructured.Unstructured) bool {
	return marked(takeover.AnnotationDrift, "merge", wanted, live) || marked(takeover.LabelPrune, "never", wanted, live) ||
		(marked(wire.ResourcePolicyAnnotation, "keep", live) && !marked(wire.ResourcePolicyAnnotation, "keep", wanted))
}

// removeFields deletes from a JSON value the dropped fields that neither are kept nor contain a kept one.
func removeFields(node any, dropped, kept *fieldpath.Set) any {
	if dropped.Empty() {
		return node
	}
	goes := func(e fieldpath.PathElement) bool {
		return dropped.Members.Has(e) && !kept.Members.Has(e) && kept.WithPrefix(e).Empty()
	}
	switch n := node.(type) {
	case map[string]any:
		for key, child := range n {
			if e := (fieldpath.PathElement{FieldName: &key}); goes(e) {
				delete(n, key)
			} else {
				n[key] = removeFields(child, dropped.WithPrefix(e), kept.WithPrefix(e))
			}
		}
	case []any:
		elements := slices.AppendSeq(slices.Collect(dropped.Members.All()), dropped.Children.All())
		left := []any{}
		for _, item := range n {
			i := slices.IndexFunc(elements, func(e fieldpath.PathElement) bool { return selects(e, item) })
			if i < 0 {
				left = append(left, item)
			} else if e := elements[i]; !goes(e) {
				left = append(left, removeFields(item, dropped.WithPrefix(e), kept.WithPrefix(e)))
			}
		}
		return left
	}
	return node
}

// selects reports whether a path element names an item of a list.
func selects(e fieldpath.PathElement, item any) bool {
	if e.Value != nil {
		return value.Equals(*e.Value, value.NewValueInterface(item))
	}
	fields, ok := item.(map[string]any)
	return ok && e.Key != nil && !slices.ContainsFunc(*e.Key, func(f value.Field) bool {
		return !value.Equals(f.Value, value.NewValueInterface(fields[f.Name]))
	})
}

func content(o *unstructured.Unstructured) map[string]any {
	out := maps.Clone(o.Object)
	delete(out, "metadata")
	delete(out, "status")
	return out
}

// differences lists the paths at which two JSON values differ. An empty map or list equals an absent one.
func differences(path string, a, b any) (paths []string) {
	mapA, isMapA := a.(map[string]any)
	mapB, isMapB := b.(map[string]any)
	listA, isListA := a.([]any)
	listB, isListB := b.([]any)
	switch {
	case (isMapA || a == nil) && (isMapB || b == nil):
		keys := slices.AppendSeq(slices.Collect(maps.Keys(mapA)), maps.Keys(mapB))
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			paths = append(paths, differences(path+"."+key, mapA[key], mapB[key])...)
		}
	case (isListA || a == nil) && (isListB || b == nil) && len(listA) == len(listB):
		for i := range listA {
			paths = append(paths, differences(fmt.Sprintf("%s[%d]", path, i), listA[i], listB[i])...)
		}
	case !reflect.DeepEqual(a, b):
		paths = []string{strings.TrimPrefix(path, ".")}
	}
	return paths
}
