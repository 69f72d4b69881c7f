package apply

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

func isAgents(e metav1.ManagedFieldsEntry) bool {
	return e.Manager == takeover.FieldManager && e.Operation == metav1.ManagedFieldsOperationApply
}

// appliedFields returns the fields of a live object that the agent has applied.
func appliedFields(live *unstructured.Unstructured) *fieldpath.Set {
	entries := live.GetManagedFields()
	if i := slices.IndexFunc(entries, isAgents); i >= 0 {
		return takeover.FieldsOf(entries[i])
	}
	return &fieldpath.Set{}
}

// controllerOwns reports whether a field is managed by something other than the agent or a tool that people use.
func controllerOwns(live *unstructured.Unstructured, path fieldpath.Path) bool {
	return slices.ContainsFunc(live.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool {
		return e.Manager != takeover.FieldManager && !takeover.IsTool(e) && takeover.FieldsOf(e).Has(path)
	})
}

// lastEditor names the field manager, other than the agent, that changed an object most recently; empty if none did.
func lastEditor(live *unstructured.Unstructured) string {
	var last metav1.ManagedFieldsEntry
	for _, e := range live.GetManagedFields() {
		if e.Manager != takeover.FieldManager && e.Subresource != "status" && !e.Time.Before(last.Time) {
			last = e
		}
	}
	return last.Manager
}

// blameEditor adds to a refusal the field manager whose fields may be the cause, such as a variable's value beside the
// manifest's valueFrom. Those fields are not removed: the manual lets people keep a field under their own manager.
func blameEditor(ctx context.Context, c *cluster.Cluster, changes []change, refusal error) error {
	if text := refusal.Error(); strings.Contains(text, "immutable") || strings.Contains(text, "updates to") {
		return refusal
	}
	for _, ch := range changes {
		if ch.editor != "" && apierrors.IsInvalid(validate(ctx, c, ch.object)) && validateNew(ctx, c, ch.object) == nil {
			return fmt.Errorf("the manifest is valid alone, so remove what the field manager %s has set at the site: %w", ch.editor, refusal)
		}
	}
	return refusal
}

// impliedFields returns the fields that the API server derived from what the agent applied earlier. They have no
// manager, so server-side apply would never remove them.
func impliedFields(wanted, live *unstructured.Unstructured) *fieldpath.Set {
	implied := droppedAccount(wanted, live)
	strategy := "updateStrategy"
	switch cluster.RefOf(wanted).GroupKind() {
	case "/Secret": // earlier versions of atoll applied stringData as it was, and the server moved its keys to data
		for _, key := range keysBelow(appliedFields(live), "stringData") {
			implied.Insert(fieldpath.MakePathOrDie("data", key))
		}
	case "apps/Deployment":
		strategy = "strategy"
		fallthrough
	case "apps/StatefulSet", "apps/DaemonSet": // the defaults of a rolling update are invalid beside another strategy
		kind, _, _ := unstructured.NestedString(wanted.Object, "spec", strategy, "type")
		defaults, found, _ := unstructured.NestedMap(live.Object, "spec", strategy, "rollingUpdate")
		if found && kind != "" && kind != "RollingUpdate" {
			implied.Insert(fieldpath.MakePathOrDie("spec", strategy, "rollingUpdate"))
			for key := range defaults {
				implied.Insert(fieldpath.MakePathOrDie("spec", strategy, "rollingUpdate", key))
			}
		}
	}
	return implied
}

// droppedAccount returns the deprecated field serviceAccount if a release drops serviceAccountName. The API server keeps
// a copy of the name there, and would restore the name from it.
func droppedAccount(wanted, live *unstructured.Unstructured) *fieldpath.Set {
	pod := []string{"spec", "template", "spec"}
	if cluster.RefOf(wanted).GroupKind() == "batch/CronJob" {
		pod = append([]string{"spec", "jobTemplate"}, pod...)
	} else if !cluster.RefOf(wanted).Rolls() {
		return &fieldpath.Set{}
	}
	name, _, _ := unstructured.NestedString(wanted.Object, append(pod, "serviceAccountName")...)
	if name != "" || !appliedFields(live).Has(pathOf(append(pod, "serviceAccountName"))) {
		return &fieldpath.Set{}
	}
	return fieldpath.NewSet(pathOf(append(pod, "serviceAccount")))
}

func pathOf(fields []string) (path fieldpath.Path) {
	for _, name := range fields {
		path = append(path, fieldpath.PathElement{FieldName: &name})
	}
	return path
}

// keysBelow lists the keys that a set has in a top-level map.
func keysBelow(set *fieldpath.Set, field string) (keys []string) {
	for path := range set.All() {
		if len(path) == 2 && path[0].FieldName != nil && *path[0].FieldName == field && path[1].FieldName != nil {
			keys = append(keys, *path[1].FieldName)
		}
	}
	return keys
}

// adoptFields records fields as applied by the agent, so that the next apply removes those that the manifest does not
// have. No value changes yet: a release that fails its dry run leaves the object as it was.
func adoptFields(ctx context.Context, c *cluster.Cluster, live *unstructured.Unstructured, fields *fieldpath.Set) error {
	if fields.Empty() {
		return nil
	}
	applied := appliedFields(live)
	if fields.Difference(applied).Empty() {
		return nil
	}
	raw, err := applied.Union(fields).ToJSON()
	if err != nil {
		return err
	}
	now := metav1.Now()
	return setManagedFields(ctx, c, live, append(slices.DeleteFunc(live.GetManagedFields(), isAgents), metav1.ManagedFieldsEntry{
		Manager: takeover.FieldManager, Operation: metav1.ManagedFieldsOperationApply, APIVersion: live.GetAPIVersion(), Time: &now,
		FieldsType: "FieldsV1", FieldsV1: metav1.NewFieldsV1(string(raw)),
	}))
}

// patchOperation is one step of a JSON patch.
type patchOperation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value"`
}

// setManagedFields replaces the managedFields of an object, and updates live. It fails with a conflict if the object
// has changed since it was read: the changed fields would lose their manager and stay for ever.
func setManagedFields(ctx context.Context, c *cluster.Cluster, live *unstructured.Unstructured, entries []metav1.ManagedFieldsEntry) error {
	body, err := json.Marshal([]patchOperation{
		{"add", "/metadata/managedFields", entries},
		{"replace", "/metadata/resourceVersion", live.GetResourceVersion()},
	})
	if err != nil {
		return err
	}
	return client.IgnoreNotFound(c.Client.Patch(ctx, live, client.RawPatch(types.JSONPatchType, body), client.FieldOwner(takeover.FieldManager)))
}
