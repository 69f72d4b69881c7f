package apply

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/podneeds"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/retention/podconfigs"
)

// A release that changes a ConfigMap or Secret rolls the workloads that read it. The object gets the time of the change
// in the same write as its new data, and the pod template of each reader lists these times. A time, unlike a checksum,
// reveals nothing about a secret, is absent until the first change, and is new on a rollback too. See DESIGN.md.
const (
	AnnotationChangedAt = "fleet.atoll.dev/changed-at" // on a ConfigMap or Secret
	annotationConfig    = takeover.AnnotationConfig    // on a pod template
	// annotationRestart with the value "false" on a workload keeps its pods running when their configuration changes.
	annotationRestart = takeover.AnnotationRestart
)

var (
	NoRestart   = map[string]string{annotationRestart: "false"}
	ConfigStamp = []string{"spec", "template", "metadata", "annotations", annotationConfig}
)

// MarkChanges gives each wanted ConfigMap and Secret its time of change, and returns those that change now. Only a new
// release is a change: a repair restores what the pods started with. On the first install there are no pods to roll.
// Nor is it a change if one of the objects in returning is created.
func MarkChanges(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, newRelease, installed bool, returning []cluster.Ref) (changed []cluster.Ref, err error) {
	configs := slices.DeleteFunc(slices.Clone(objects), func(o *unstructured.Unstructured) bool { return !cluster.RefOf(o).IsConfig() })
	now := time.Now().UTC().Format(time.RFC3339Nano)
	err = EachObject(ctx, configs, func(ctx context.Context, _ int, o *unstructured.Unstructured) error {
		live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil {
			return err
		}
		at := ChangedAt(live)
		added := live == nil && installed && !slices.ContainsFunc(returning, cluster.RefOf(o).Is)
		edited := func() bool { return live != nil && !cluster.Marked(cluster.LeftAlone, live) && DataDiffers(o, live) }
		if newRelease && !cluster.Marked(cluster.LeftAlone, o) && (added || edited()) {
			at = now
		}
		if at == "" {
			return nil
		}
		return SetAnnotation(o, at, "metadata", "annotations", AnnotationChangedAt)
	})
	for _, o := range configs {
		if ChangedAt(o) == now {
			changed = append(changed, cluster.RefOf(o).Same())
		}
	}
	return changed, err
}

// Required lists what the workloads among objects cannot start without.
func Required(objects []*unstructured.Unstructured) (refs []cluster.Ref) {
	for _, o := range objects {
		if !cluster.RefOf(o).Rolls() {
			continue
		}
		var pod corev1.PodSpec
		spec, _, _ := unstructured.NestedFieldNoCopy(o.Object, "spec", "template", "spec")
		fields, _ := spec.(wire.Manifest)
		err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &pod)
		if err != nil {
			continue // the apply reports that
		}
		for _, r := range podneeds.ToRun(&pod) {
			refs = append(refs, cluster.Ref{Kind: r.Kind, Namespace: o.GetNamespace(), Name: r.Name})
		}
	}
	return refs
}

func ChangedAt(config *unstructured.Unstructured) string {
	if config == nil {
		return ""
	}
	return config.GetAnnotations()[AnnotationChangedAt]
}

// SetAnnotation sets a string at a path. Charts often render an empty map of annotations as null.
func SetAnnotation(o *unstructured.Unstructured, value string, path ...string) error {
	parent := path[:len(path)-1]
	if annotations, found, _ := unstructured.NestedFieldNoCopy(o.Object, parent...); found && annotations == nil {
		unstructured.RemoveNestedField(o.Object, parent...)
	}
	return unstructured.SetNestedField(o.Object, value, path...)
}

// DataDiffers reports whether applying a ConfigMap or Secret changes its data. Keys that others added do not count.
func DataDiffers(wanted, live *unstructured.Unstructured) bool {
	applied := appliedFields(live).Union(impliedFields(wanted, live))
	for _, field := range []string{"data", "binaryData"} {
		want, _ := wanted.Object[field].(map[string]any)
		have, _ := live.Object[field].(map[string]any)
		for key, value := range want {
			if value == nil { // the API server stores null as an empty value
				value = ""
			}
			if current, found := have[key]; !found || (current != nil && !reflect.DeepEqual(current, value)) || (current == nil && value != "") {
				return true
			}
		}
		for _, key := range keysBelow(applied, field) {
			_, stays := want[key]
			if _, exists := have[key]; exists && !stays {
				return true
			}
		}
	}
	return false
}

// StampWorkloads lists in each pod template when the workload's configuration last changed. The configuration may
// belong to another app.
func StampWorkloads(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, keepPods bool) error {
	own := map[cluster.Ref]*unstructured.Unstructured{}
	var workloads []*unstructured.Unstructured
	for _, o := range objects {
		if r := cluster.RefOf(o); r.IsConfig() {
			own[r.Same()] = o
		} else if r.Rolls() {
			workloads = append(workloads, o)
		}
	}
	return EachObject(ctx, workloads, func(ctx context.Context, _ int, o *unstructured.Unstructured) (err error) {
		var stamp string
		if keepPods || cluster.Marked(NoRestart, o) {
			stamp, err = liveStamp(ctx, c, o) // removing the stamp would roll the pods
		} else {
			stamp, err = stampOf(ctx, c, o, own)
		}
		if err != nil || stamp == "" {
			return err
		}
		return SetAnnotation(o, stamp, ConfigStamp...)
	})
}

func liveStamp(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured) (string, error) {
	live, err := c.Get(ctx, workload.GroupVersionKind(), workload.GetNamespace(), workload.GetName())
	if err != nil || live == nil {
		return "", err
	}
	stamp, _, _ := unstructured.NestedString(live.Object, ConfigStamp...)
	return stamp, nil
}

func stampOf(ctx context.Context, c *cluster.Cluster, workload *unstructured.Unstructured, own map[cluster.Ref]*unstructured.Unstructured) (string, error) {
	var entries []string
	for _, r := range ConfigsOf(workload) {
		config := own[r]
		if config == nil {
			var err error
			if config, err = c.Get(ctx, corev1.SchemeGroupVersion.WithKind(r.Kind), r.Namespace, r.Name); err != nil {
				return "", err
			}
		}
		if at := ChangedAt(config); at != "" {
			entries = append(entries, StampEntry(r, at))
		}
	}
	slices.Sort(entries)
	return strings.Join(entries, ","), nil
}

func StampEntry(config cluster.Ref, at string) string {
	return config.Kind + "/" + config.Name + "@" + at
}

// ConfigsOf lists the ConfigMaps and Secrets that the containers of a workload read, each once.
func ConfigsOf(workload *unstructured.Unstructured) (configs []cluster.Ref) {
	for _, c := range podconfigs.Of(workload) {
		configs = append(configs, cluster.Ref{Kind: c.Kind, Namespace: workload.GetNamespace(), Name: c.Name})
	}
	return configs
}

// Charts make a ConfigMap or Secret a hook when a migration needs it, and their workloads read it too. Such an object
// rolls its readers as any other does.

// MarkHookChange gives a hook's ConfigMap or Secret its time of change. Most hooks are created anew by each release, so
// the time of unchanged data is carried over.
func MarkHookChange(o, live *unstructured.Unstructured, installed bool) error {
	if !cluster.RefOf(o).IsConfig() {
		return nil
	}
	at := ChangedAt(live)
	if (live == nil && installed) || (live != nil && DataDiffers(o, live)) {
		at = time.Now().UTC().Format(time.RFC3339Nano)
	}
	if at == "" {
		return nil
	}
	return SetAnnotation(o, at, "metadata", "annotations", AnnotationChangedAt)
}
