package sitectl

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	reasonInvalid = "Invalid"
	// conditionReachable of a ServiceImport says how the latest connections went: a client only sees a reset.
	conditionReachable = "atoll.dev/Reachable"
)

// condition is true if err is nil.
func condition[T, R ~string](kind T, err error, ifTrue, ifFalse R) metav1.Condition {
	if err == nil {
		return metav1.Condition{Type: string(kind), Status: metav1.ConditionTrue, Reason: string(ifTrue)}
	}
	return metav1.Condition{Type: string(kind), Status: metav1.ConditionFalse, Reason: string(ifFalse), Message: explain(err)}
}

// explain is bounded, because the text may come from another site.
func explain(err error) string {
	text := err.Error()
	if try := remedy.Of(err); try != "" {
		text += "; " + try
	}
	return fmt.Sprintf("%.1000s", text)
}

func withConditions(old []metav1.Condition, generation int64, set ...metav1.Condition) (conditions []metav1.Condition, changed bool) {
	conditions = slices.Clone(old)
	for _, c := range set {
		c.ObservedGeneration = generation
		changed = meta.SetStatusCondition(&conditions, c) || changed
	}
	return conditions, changed
}

func (v *view) replaceStatus(ctx context.Context, plural string, o metav1.Object, status any) error {
	return v.set(ctx, plural, o, "/status", status, "status")
}

// set replaces the value at a JSON pointer.
func (v *view) set(ctx context.Context, plural string, o metav1.Object, path string, value any, subresources ...string) error {
	patch, err := json.Marshal([]struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		Value any    `json:"value"`
	}{{"add", path, value}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err = v.objects.Resource(mcs.Resource(plural)).Namespace(o.GetNamespace()).
		Patch(ctx, o.GetName(), types.JSONPatchType, patch, metav1.PatchOptions{FieldManager: mcs.FieldManager}, subresources...)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write %s of %s %s/%s: %w", path, plural, o.GetNamespace(), o.GetName(), err)
	}
	return nil
}
