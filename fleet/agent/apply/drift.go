package apply

import (
	"context"

	"github.com/fluxcd/pkg/ssa"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// peoplesTools are the names under which tools change fields that people use by hand. kubectl has one for each of its commands.
func peoplesTools(group string) (all []ssa.FieldManager) {
	for _, tool := range takeover.Tools(group) {
		for _, operation := range []metav1.ManagedFieldsOperationType{metav1.ManagedFieldsOperationUpdate, metav1.ManagedFieldsOperationApply} {
			all = append(all, ssa.FieldManager{Name: tool.Name, ExactMatch: tool.Exact, OperationType: operation})
		}
	}
	return all
}

func applyOptions() ssa.ApplyOptions {
	o := ssa.DefaultApplyOptions()
	o.ExclusionSelector = cluster.LeftAlone
	return o
}

// whatOthersAdd stays on objects that say so. One that somebody has marked to be kept would lose the mark, and then be deleted.
var whatOthersAdd = map[string]string{cluster.AnnotationDrift: "merge", takeover.LabelPrune: "never"}

// restartedAt is where `kubectl rollout restart` notes its time. To take it back would start all pods once more.
var restartedAt = []string{"spec", "template", "metadata", "annotations", takeover.AnnotationRestarted}

// takeOver makes what people have changed on objects the agent's, so that it goes when they are applied, and keeps what they have only done.
func takeOver(ctx context.Context, c *cluster.Cluster, o, there *unstructured.Unstructured) error {
	if r := cluster.RefOf(o); r.Group == "apps" && r.HasPods() {
		_, wanted, _ := unstructured.NestedString(o.Object, restartedAt...)
		if at, ok, _ := unstructured.NestedString(there.Object, restartedAt...); ok && !wanted {
			_ = unstructured.SetNestedField(o.Object, at, restartedAt...) // fails only where the API will say what is wrong
		}
	}
	if cluster.RefOf(o).GroupKind() == "atoll.dev/Device" {
		return nil // a desired value that the agent owns is written to the device, however long ago a person has set it
	}
	if cluster.Marked(whatOthersAdd, o, there) || (cluster.Marked(cluster.NeverDeleted, there) && !cluster.Marked(cluster.NeverDeleted, o)) {
		return nil
	}
	patches, err := ssa.PatchReplaceFieldsManagers(there, peoplesTools(cluster.RefOf(o).Group), takeover.FieldManager)
	if err != nil || len(patches) == 0 {
		return err
	}
	// Only as it was read: what somebody has changed meanwhile would be nobody's, and stay for ever. That is why this is not left to the library.
	return setManagedFields(ctx, c, there, patches[0].Value)
}
