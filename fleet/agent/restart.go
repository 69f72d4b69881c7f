package agent

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// A release that changes a ConfigMap or Secret rolls the workloads that read it. The object gets the time of the change
// in the same write as its new data, and the pod template of each reader lists these times. A time, unlike a checksum,
// reveals nothing about a secret, is absent until the first change, and is new on a rollback too. See DESIGN.md.
const (
	annotationChangedAt = "fleet.atoll.dev/changed-at" // on a ConfigMap or Secret
	annotationConfig    = takeover.AnnotationConfig    // on a pod template
	// annotationRestart with the value "false" on a workload keeps its pods running when their configuration changes.
	annotationRestart = takeover.AnnotationRestart
)

var (
	noRestart   = map[string]string{annotationRestart: "false"}
	configStamp = []string{"spec", "template", "metadata", "annotations", annotationConfig}
)

func (r ref) isConfig() bool { return r.groupKind() == "/ConfigMap" || r.groupKind() == "/Secret" }

// rolls reports whether an object replaces its pods when its pod template changes.
func (r ref) rolls() bool { return r.Group == "apps" && r.hasPods() }

// markChanges gives each wanted ConfigMap and Secret its time of change, and returns those that change now. Only a new
// release is a change: a repair restores what the pods started with. On the first install there are no pods to roll.
func (c *cluster) markChanges(ctx context.Context, objects []*unstructured.Unstructured, newRelease, installed bool) (changed []ref, err error) {
	configs := slices.DeleteFunc(slices.Clone(objects), func(o *unstructured.Unstructured) bool { return !refOf(o).isConfig() })
	now := time.Now().UTC().Format(time.RFC3339Nano)
	err = eachObject(ctx, configs, func(ctx context.Context, _ int, o *unstructured.Unstructured) error {
		live, err := c.get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil {
			return err
		}
		at := changedAt(live)
		if newRelease && !marked(leftAlone, o) && (live == nil && installed || live != nil && !marked(leftAlone, live) && dataDiffers(o, live)) {
			at = now
		}
		if at == "" {
			return nil
		}
		return setAnnotation(o, at, "metadata", "annotations", annotationChangedAt)
	})
	for _, o := range configs {
		if changedAt(o) == now {
			changed = append(changed, refOf(o).same())
		}
	}
	return changed, err
}

func changedAt(config *unstructured.Unstructured) string {
	if config == nil {
		return ""
	}
	return config.GetAnnotations()[annotationChangedAt]
}

// setAnnotation sets a string at a path. Charts often render an empty map of annotations as null.
func setAnnotation(o *unstructured.Unstructured, value string, path ...string) error {
	parent := path[:len(path)-1]
	if annotations, found, _ := unstructured.NestedFieldNoCopy(o.Object, parent...); found && annotations == nil {
		unstructured.RemoveNestedField(o.Object, parent...)
	}
	return unstructured.SetNestedField(o.Object, value, path...)
}

// dataDiffers reports whether applying a ConfigMap or Secret changes its data. Keys that others added do not count.
func dataDiffers(wanted, live *unstructured.Unstructured) bool {
	applied := appliedFields(live).Union(impliedFields(wanted, live))
	for _, field := range []string{"data", "binaryData"} {
		want, _ := wanted.Object[field].(map[string]any)
		have, _ := live.Object[field].(map[string]any)
		for key, value := range want {
			if value == nil { // the API server stores null as an empty value
				value = ""
			}
			if current, found := have[key]; !found || current != nil && !reflect.DeepEqual(current, value) || current == nil && value != "" {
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

// stampWorkloads lists in each pod template when the workload's configuration last changed. The configuration may
// belong to another app.
func (c *cluster) stampWorkloads(ctx context.Context, objects []*unstructured.Unstructured, keepPods bool) error {
	own := map[ref]*unstructured.Unstructured{}
	var workloads []*unstructured.Unstructured
	for _, o := range objects {
		if r := refOf(o); r.isConfig() {
			own[r.same()] = o
		} else if r.rolls() {
			workloads = append(workloads, o)
		}
	}
	return eachObject(ctx, workloads, func(ctx context.Context, _ int, o *unstructured.Unstructured) (err error) {
		var stamp string
		if keepPods || marked(noRestart, o) {
			stamp, err = c.liveStamp(ctx, o) // removing the stamp would roll the pods
		} else {
			stamp, err = c.stampOf(ctx, o, own)
		}
		if err != nil || stamp == "" {
			return err
		}
		return setAnnotation(o, stamp, configStamp...)
	})
}

func (c *cluster) liveStamp(ctx context.Context, workload *unstructured.Unstructured) (string, error) {
	live, err := c.get(ctx, workload.GroupVersionKind(), workload.GetNamespace(), workload.GetName())
	if err != nil || live == nil {
		return "", err
	}
	stamp, _, _ := unstructured.NestedString(live.Object, configStamp...)
	return stamp, nil
}

func (c *cluster) stampOf(ctx context.Context, workload *unstructured.Unstructured, own map[ref]*unstructured.Unstructured) (string, error) {
	var entries []string
	for _, r := range configsOf(workload) {
		config := own[r]
		if config == nil {
			var err error
			if config, err = c.get(ctx, corev1.SchemeGroupVersion.WithKind(r.Kind), r.Namespace, r.Name); err != nil {
				return "", err
			}
		}
		if at := changedAt(config); at != "" {
			entries = append(entries, stampEntry(r, at))
		}
	}
	slices.Sort(entries)
	return strings.Join(entries, ","), nil
}

func stampEntry(config ref, at string) string { return config.Kind + "/" + config.Name + "@" + at }

// configsOf lists the ConfigMaps and Secrets that the containers of a workload read, each once.
func configsOf(workload *unstructured.Unstructured) (configs []ref) {
	for _, c := range takeover.ConfigsOf(workload) {
		configs = append(configs, ref{Kind: c.Kind, Namespace: workload.GetNamespace(), Name: c.Name})
	}
	return configs
}
