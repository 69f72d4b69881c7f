package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// Kubernetes lets neither a claim nor a StatefulSet's claim template change its class. Git and the site still come to
// disagree, in either order: a release names the class replicated, or `atoll volume migrate` moves a claim there. The
// live class then stays, so the app goes on with its data, and a remark says what is left to do.

var classPath = []string{"spec", "storageClassName"}

func classOf(claim map[string]any) string {
	class, _, _ := unstructured.NestedString(claim, classPath...)
	return class
}

// keepClass gives a wanted claim or template the live one's class, if they differ and one of them is replicated.
func keepClass(ctx context.Context, c *cluster.Cluster, wanted, live map[string]any) (kept bool, err error) {
	want, have := classOf(wanted), classOf(live)
	if want == have {
		return false, nil
	}
	for _, name := range []string{want, have} {
		class := storagev1.StorageClass{}
		if name != "" && name != volumeapi.ClassName {
			if err := c.Site().Client.Get(ctx, client.ObjectKey{Name: name}, &class); client.IgnoreNotFound(err) != nil {
				return false, err
			}
		}
		kept = kept || name == volumeapi.ClassName || class.Provisioner == volumeapi.DriverName
	}
	switch {
	case kept && have == "":
		unstructured.RemoveNestedField(wanted, classPath...)
	case kept:
		err = unstructured.SetNestedField(wanted, have, classPath...)
	}
	return kept, err
}

func classRemark(claim *unstructured.Unstructured, want string) string {
	have, name := classOf(claim.Object), claim.GetNamespace()+"/"+claim.GetName()
	if claim.GetAnnotations()["atoll.dev/migrated-from"] == have && have != "" {
		return "" // its volume is replicated; a StatefulSet has created the claim again from the old template
	}
	switch {
	case have == want, want == "", have == volumeapi.AutomaticClass && want == volumeapi.ClassName:
		return ""
	case have == volumeapi.ClassName, have == volumeapi.AutomaticClass:
		return fmt.Sprintf("claim %s has class %s, and its manifest still names %s", name, have, want)
	}
	return fmt.Sprintf("claim %s stays on class %s: to move it to %s, run `atoll volume migrate %s` at the site", name, cmp.Or(have, "none"), want, name)
}

func keepClaimClass(ctx context.Context, c *cluster.Cluster, wanted, live *unstructured.Unstructured) (remark string, err error) {
	want := classOf(wanted.Object)
	if want == "" && !appliedFields(live).Has(fieldpath.MakePathOrDie("spec", "storageClassName")) {
		return "", nil // the API server has filled in the default, and applying leaves that alone
	}
	if want == "" { // a release that named the class was taken back
		return "", unstructured.SetNestedField(wanted.Object, classOf(live.Object), classPath...)
	}
	if kept, err := keepClass(ctx, c, wanted.Object, live.Object); err != nil || !kept {
		return "", err
	}
	return classRemark(live, want), nil
}

func claimTemplates(set *unstructured.Unstructured) (all []*unstructured.Unstructured) {
	value, _, _ := unstructured.NestedFieldNoCopy(set.Object, "spec", "volumeClaimTemplates")
	items, _ := value.([]any)
	for _, item := range items {
		if template, ok := item.(map[string]any); ok {
			all = append(all, &unstructured.Unstructured{Object: template})
		}
	}
	return all
}

// keepTemplateClasses remarks on the first claim of each template, which stands for the others.
func keepTemplateClasses(ctx context.Context, c *cluster.Cluster, wanted, live *unstructured.Unstructured) (remark string, err error) {
	present := claimTemplates(live)
	for _, template := range claimTemplates(wanted) {
		i := slices.IndexFunc(present, func(t *unstructured.Unstructured) bool { return t.GetName() == template.GetName() })
		if i < 0 {
			continue
		}
		want := classOf(template.Object)
		kept, err := keepClass(ctx, c, template.Object, present[i].Object)
		if err != nil {
			return "", err
		}
		if !kept {
			continue
		}
		first, _, _ := unstructured.NestedInt64(live.Object, "spec", "ordinals", "start")
		name := fmt.Sprintf("%s-%s-%d", template.GetName(), live.GetName(), first)
		claim, err := c.Get(ctx, cluster.Ref{Version: "v1", Kind: "PersistentVolumeClaim"}.GVK(), live.GetNamespace(), name)
		if err != nil {
			return "", err
		}
		if claim != nil {
			remark = message.Join(remark, classRemark(claim, want))
		}
	}
	return remark, nil
}
