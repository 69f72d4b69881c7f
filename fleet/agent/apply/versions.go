package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/fluxcd/pkg/ssa"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/internal/prose"
)

// keepStoredVersions adds to a wanted CustomResourceDefinition the versions in which objects may be stored. Kubernetes
// refuses to drop those, which would otherwise block the rollback of an operator's upgrade.
func keepStoredVersions(wanted, live *unstructured.Unstructured) (remark string, err error) {
	var have apiextensionsv1.CustomResourceDefinition
	err = runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &have)
	if err != nil || cluster.Marked(forced, wanted, live) {
		return "", err
	}
	versions, _, _ := unstructured.NestedSlice(wanted.Object, "spec", "versions") // applying reports a malformed list
	var kept []string
	for _, v := range have.Spec.Versions {
		if !slices.Contains(have.Status.StoredVersions, v.Name) || slices.ContainsFunc(versions, isVersion(v.Name)) {
			continue
		}
		v.Storage = false
		entry, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&v)
		if err != nil {
			return "", err
		}
		versions, kept = append(versions, entry), append(kept, v.Name)
	}
	if len(kept) == 0 {
		return "", nil
	}
	// Without their converter, the stored objects would be read with the wrong schema, and lose fields at the next write.
	converter, has, _ := unstructured.NestedMap(live.Object, "spec", "conversion")
	strategy, _, _ := unstructured.NestedString(wanted.Object, "spec", "conversion", "strategy")
	if has && strategy != string(apiextensionsv1.WebhookConverter) {
		err = unstructured.SetNestedMap(wanted.Object, converter, "spec", "conversion")
	}
	if err == nil {
		err = unstructured.SetNestedSlice(wanted.Object, versions, "spec", "versions")
	}
	return fmt.Sprintf("%s keeps %s, which status.storedVersions lists", cluster.RefOf(live), prose.List(kept)), err
}

func isVersion(name string) func(entry any) bool {
	return func(entry any) bool {
		fields, _ := entry.(map[string]any)
		return fields["name"] == name
	}
}

// followVersion moves an object's managedFields to the API version of its manifest. Server-side apply converts the
// object to each entry's version, which fails if a CRD has lost that version, or has gained a field without having a
// converter. The move is left at those cases: where versions are converted, it would give the managers wrong paths.
func followVersion(ctx context.Context, c *cluster.Cluster, wanted, live *unstructured.Unstructured) error {
	otherVersion := func(e metav1.ManagedFieldsEntry) bool { return e.APIVersion != wanted.GetAPIVersion() }
	if !slices.ContainsFunc(live.GetManagedFields(), otherVersion) {
		return nil
	}
	refusal := fmt.Sprint(dryRun(ctx, c, wanted))
	if !strings.Contains(refusal, "field not declared in schema") && !strings.Contains(refusal, "to an invalid group/version") {
		return nil // applying reports any other error
	}
	patches, err := ssa.PatchMigrateToVersion(live, wanted.GetAPIVersion())
	if err != nil {
		return err
	}
	return setManagedFields(ctx, c, live, patches[0].Value)
}
