package preflight

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/internal/podneeds"
)

// groups has the API group of each kind that a pod can refer to.
var groups = map[string]string{
	"Secret": "", "ConfigMap": "", "ServiceAccount": "", "PersistentVolumeClaim": "",
	"PriorityClass": "scheduling.k8s.io", "RuntimeClass": "node.k8s.io", "StorageClass": "storage.k8s.io",
	"ResourceClaim": "resource.k8s.io", "ResourceClaimTemplate": "resource.k8s.io",
}

// Missed reports whether the deletion of an object of this kind can keep a pod from starting.
func Missed(kind string) bool {
	_, referable := groups[kind]
	return referable || kind == "LimitRange"
}

// target is an object that pods refer to.
type target struct {
	gone    string // why no pod can use the object, or ""
	keys    []string
	hasKeys bool // keys have been read
}

// references covers both ways to start again: a new pod is made from the template, and after a power cut the node
// starts the existing pods. Pods that a rolling update is about to replace may refer to what the release has deleted.
func (w *workload) references() (all []podneeds.Reference) {
	if w.template != nil {
		all = podneeds.ToCreate(&w.template.Spec)
	}
	if !w.outdated || w.manual {
		for _, pod := range w.pods {
			known := func(r podneeds.Reference) bool { return slices.Contains(all, r) }
			all = append(all, slices.DeleteFunc(podneeds.ToRun(&pod.Spec), known)...)
		}
	}
	return slices.DeleteFunc(all, func(r podneeds.Reference) bool { return r.Name == generatedClaim })
}

func (s *scan) checkReferences(ctx context.Context) error {
	for _, w := range s.workloads {
		for _, r := range w.references() {
			namespace := w.meta.Namespace
			if strings.HasSuffix(r.Kind, "Class") {
				namespace = ""
			}
			o := ObjectOf(r.Kind, namespace, r.Name)
			t, err := s.lookUp(ctx, namespace, r)
			if err != nil {
				return fmt.Errorf("read %s: %w", o, err)
			}
			trouble := Trouble{ID: fmt.Sprint(w.object, " ", o, " ", r.Key), Causes: []Object{o}}
			switch {
			case r.Key == "" && t.gone != "":
				w.lacking = w.lacking || r.Kind == "ServiceAccount" || namespace == ""
				trouble.Text = fmt.Sprintf("%s needs %s, which %s", w.object, o, t.gone)
				trouble.Remedy = fmt.Sprintf("restore %s, or remove the reference to it", o)
			case r.Key != "" && t.gone == "" && !slices.Contains(t.keys, r.Key):
				trouble.Text = fmt.Sprintf("%s needs the key %s, which %s lacks", w.object, r.Key, o)
				trouble.Remedy = fmt.Sprintf("restore the key in %s, or remove the reference to it", o)
			default:
				continue
			}
			s.add(w, trouble)
		}
	}
	return nil
}

func (s *scan) lookUp(ctx context.Context, namespace string, r podneeds.Reference) (*target, error) {
	object := ObjectOf(r.Kind, namespace, r.Name)
	if t := s.targets[object]; t != nil && (r.Key == "" || t.hasKeys || t.gone != "") {
		return t, nil
	}
	o, keys, err := s.read(ctx, namespace, r)
	t := &target{keys: keys, hasKeys: r.Key != ""}
	switch {
	case apierrors.IsNotFound(err):
		t.gone = "does not exist"
	case err != nil:
		return nil, err
	case o.DeletionTimestamp != nil && strings.HasSuffix(r.Kind, "Claim"): // only the running pod still holds it
		t.gone = "is being deleted"
	default:
		s.stamp(r.Kind, o, o.Annotations[apply.AnnotationChangedAt])
	}
	s.targets[object] = t
	return t, nil
}

// read fetches an object's data only if the reference is to a key.
func (s *scan) read(ctx context.Context, namespace string, r podneeds.Reference) (*metav1.ObjectMeta, []string, error) {
	fromCache := metav1.GetOptions{ResourceVersion: "0"}
	resource, _ := meta.UnsafeGuessKindToResource(schema.GroupVersionKind{Group: groups[r.Kind], Version: "v1", Kind: r.Kind})
	switch {
	case strings.ContainsAny(r.Name, "/%") || strings.Trim(r.Name, ".") == "":
		// A volume may have such a name. The client would refuse it, and one workload would fail every scan.
		return nil, nil, apierrors.NewNotFound(resource.GroupResource(), r.Name)
	case r.Key == "":
		o, err := s.metadata.Resource(resource).Namespace(namespace).Get(ctx, r.Name, fromCache)
		if err != nil {
			return nil, nil, err
		}
		return &o.ObjectMeta, nil, nil
	case r.Kind == "Secret":
		o, err := s.kube.CoreV1().Secrets(namespace).Get(ctx, r.Name, fromCache)
		if err != nil {
			return nil, nil, err
		}
		return &o.ObjectMeta, slices.Collect(maps.Keys(o.Data)), nil
	}
	o, err := s.kube.CoreV1().ConfigMaps(namespace).Get(ctx, r.Name, fromCache)
	if err != nil {
		return nil, nil, err
	}
	return &o.ObjectMeta, slices.AppendSeq(slices.Collect(maps.Keys(o.Data)), maps.Keys(o.BinaryData)), nil
}
