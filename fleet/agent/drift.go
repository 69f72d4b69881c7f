package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/fluxcd/pkg/ssa"
	ssautils "github.com/fluxcd/pkg/ssa/utils"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// What people change by hand on objects of the fleet is taken back, also what they add: server-side apply alone would leave that, for it is somebody
// else's. So their tools lose their fields to the agent, which does not want them. Fields of controllers stay theirs: replicas of an autoscaler, the
// state that an operator notes in annotations.

// annotationDrift on an object, in the repository or at the site, says what becomes of changes: "merge" leaves what others add, "ignore" leaves the object as
// it is, whatever is released.
const annotationDrift = takeover.AnnotationDrift

var leftAlone = map[string]string{annotationDrift: "ignore"}

// peoplesTools are the names under which tools change fields that people use by hand. kubectl has one for each of its commands.
func peoplesTools() (all []ssa.FieldManager) {
	for _, tool := range takeover.Tools() {
		for _, operation := range []metav1.ManagedFieldsOperationType{metav1.ManagedFieldsOperationUpdate, metav1.ManagedFieldsOperationApply} {
			all = append(all, ssa.FieldManager{Name: tool.Name, ExactMatch: tool.Exact, OperationType: operation})
		}
	}
	return all
}

func applyOptions() ssa.ApplyOptions {
	o := ssa.DefaultApplyOptions()
	o.ExclusionSelector = leftAlone
	return o
}

// whatOthersAdd stays on objects that say so. One that somebody has marked to be kept would lose the mark, and then be deleted.
var whatOthersAdd = map[string]string{annotationDrift: "merge", LabelPrune: "never"}

// restartedAt is where `kubectl rollout restart` notes its time. To take it back would start all pods once more.
var restartedAt = []string{"spec", "template", "metadata", "annotations", takeover.AnnotationRestarted}

// takeOver makes what people have changed on objects the agent's, so that it goes when they are applied, and keeps what they have only done.
func (c *cluster) takeOver(ctx context.Context, o, there *unstructured.Unstructured) error {
	if r := refOf(o); r.Group == "apps" && r.hasPods() {
		_, wanted, _ := unstructured.NestedString(o.Object, restartedAt...)
		if at, ok, _ := unstructured.NestedString(there.Object, restartedAt...); ok && !wanted {
			_ = unstructured.SetNestedField(o.Object, at, restartedAt...) // fails only where the API will say what is wrong
		}
	}
	if marked(whatOthersAdd, o, there) || marked(neverDeleted, there) && !marked(neverDeleted, o) {
		return nil
	}
	patches, err := ssa.PatchReplaceFieldsManagers(there, peoplesTools(), fieldManager)
	if err != nil || len(patches) == 0 {
		return err
	}
	// Only as it was read: what somebody has changed meanwhile would be nobody's, and stay for ever. That is why this is not left to the library.
	return c.setManagedFields(ctx, there, patches[0].Value)
}

// leave notes which of some objects are left alone now.
func (s *appState) leave(of []*unstructured.Unstructured, alone []string) {
	for _, o := range of {
		name := ssautils.FmtUnstructured(o)
		s.alone = slices.DeleteFunc(s.alone, func(a string) bool { return a == name })
	}
	s.alone = append(s.alone, alone...)
}

// remark is what there is to say of an app that is well.
func (s *appState) remark() string {
	note := joinTexts(append([]string{s.note}, s.remarks...)...)
	if len(s.alone) == 0 {
		return note
	}
	text := fmt.Sprintf("left as they are (%s: ignore): %s", annotationDrift, strings.Join(s.alone[:min(3, len(s.alone))], ", "))
	if more := len(s.alone) - 3; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return joinTexts(note, text)
}

// joinTexts joins the parts of a status that are not empty.
func joinTexts(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}
