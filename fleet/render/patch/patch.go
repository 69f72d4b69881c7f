// Package patch applies the patches of app.yaml to the output of any engine, with kustomize's own code.
package patch

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/api/provider"
	"sigs.k8s.io/kustomize/api/resmap"
	"sigs.k8s.io/kustomize/api/types"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/kustomize/kyaml/resid"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Result is what patches made of a list of objects.
type Result struct {
	// Changed holds the new JSON of each object that a patch selected, by its index: null when the patch deleted it.
	Changed map[int]json.RawMessage `json:"changed,omitempty"`
	// Failed holds the error of each patch that could not be applied, by its index.
	Failed map[int]string `json:"failed,omitempty"`
	// Unused lists the patches that selected no object.
	Unused []int `json:"unused,omitempty"`
}

// Deleted reports whether an entry of Result.Changed stands for a deleted object.
func Deleted(object json.RawMessage) bool { return string(object) == "null" }

// Apply applies patches in order to objects, which are JSON. An object without a namespace counts as being in namespace.
// Objects are patched one at a time: a hook may share its name with another object, which kustomize refuses in one build.
func Apply(objects []json.RawMessage, patches []wire.ObjectPatch, namespace string) Result {
	result := Result{Changed: map[int]json.RawMessage{}, Failed: map[int]string{}}
	heads := make([]resmap.ResMap, len(objects))
	for n, p := range patches {
		selector, err := selectorOf(p)
		used := false
		for i := 0; i < len(objects) && err == nil; i++ {
			object, changed := result.Changed[i]
			if !changed {
				object = objects[i]
			}
			if Deleted(object) {
				continue
			}
			if heads[i] == nil {
				heads[i] = headOf(object, namespace)
			}
			var selected bool
			if selected, err = selects(selector, heads[i]); !selected {
				continue
			}
			if object, err = applyOne(object, p.Patch); err == nil {
				used, result.Changed[i], heads[i] = true, object, nil
			}
		}
		if err != nil {
			result.Failed[n] = err.Error()
		} else if !used {
			result.Unused = append(result.Unused, n)
		}
	}
	return result
}

// head is the part of an object by which patches select it.
type head struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Metadata   struct {
		Name        string            `json:"name"`
		Namespace   string            `json:"namespace,omitempty"`
		Labels      map[string]string `json:"labels,omitempty"`
		Annotations map[string]string `json:"annotations,omitempty"`
	} `json:"metadata"`
}

// headOf returns an empty map for an object that is too malformed to select; the checks of the push report that object.
func headOf(object json.RawMessage, namespace string) resmap.ResMap {
	var h head
	if json.Unmarshal(object, &h) != nil {
		return resmap.New()
	}
	if h.Metadata.Namespace == "" {
		h.Metadata.Namespace = namespace
	}
	text, err := json.Marshal(h)
	if err != nil {
		return resmap.New()
	}
	m, err := resmap.NewFactory(provider.NewDefaultDepProvider().GetResourceFactory()).NewResMapFromBytes(text)
	if err != nil {
		return resmap.New()
	}
	return m
}

func selects(s types.Selector, object resmap.ResMap) (bool, error) {
	found, err := object.Select(s)
	return len(found) > 0, err
}

func selectorOf(p wire.ObjectPatch) (types.Selector, error) {
	if t := p.Target; t != nil {
		id := resid.ResId{Gvk: resid.Gvk{Group: t.Group, Version: t.Version, Kind: t.Kind}, Name: t.Name, Namespace: t.Namespace}
		return types.Selector{ResId: id, LabelSelector: t.LabelSelector, AnnotationSelector: t.AnnotationSelector}, nil
	}
	var h struct {
		Kind     string
		Metadata struct{ Name, Namespace string }
	}
	if yaml.Unmarshal([]byte(p.Patch), &h) != nil || h.Kind == "" || h.Metadata.Name == "" {
		return types.Selector{}, errors.New("a patch needs a target, or a kind and metadata.name of its own")
	}
	id := resid.ResId{Gvk: resid.Gvk{Kind: h.Kind}, Name: regexp.QuoteMeta(h.Metadata.Name), Namespace: h.Metadata.Namespace}
	return types.Selector{ResId: id}, nil
}

// Kustomize builds a directory, and returns kustomize's panics as errors. It keeps an object's earlier names in a list
// with commas, and panics if a name has one.
func Kustomize(options *krusty.Options, files filesys.FileSystem, dir string) (built resmap.ResMap, err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("kustomize has failed, as it does on a comma in a kind, name or namespace: %v", reason)
		}
	}()
	return krusty.MakeKustomizer(options).Run(files, dir)
}

func applyOne(object json.RawMessage, patch string) (json.RawMessage, error) {
	if list, err := yaml.YAMLToJSON([]byte(patch)); err == nil && strings.HasPrefix(patch, "[") {
		patch = string(list) // kustomize takes whatever begins with a bracket for JSON
	}
	kustomization, err := json.Marshal(types.Kustomization{
		Resources: []string{"object.json"},
		Patches:   []types.Patch{{Patch: patch, Target: &types.Selector{ResId: resid.ResId{Name: ".*"}}}},
	})
	if err != nil {
		return nil, err
	}
	files := filesys.MakeFsInMemory()
	err = errors.Join(files.WriteFile("/object.json", object), files.WriteFile("/kustomization.yaml", kustomization))
	if err != nil {
		return nil, err
	}
	built, err := Kustomize(krusty.MakeDefaultOptions(), files, "/")
	if err != nil {
		return nil, err
	}
	if built.Size() == 0 {
		return json.RawMessage("null"), nil
	}
	patched, err := built.Resources()[0].MarshalJSON()
	if err != nil {
		return nil, fmt.Errorf("write the patched object: %w", err)
	}
	return patched, nil
}
