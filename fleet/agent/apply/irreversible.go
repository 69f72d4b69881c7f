package apply

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
)

// guardedError says that an object would have to be recreated, and that a guard or a mark forbids that.
type guardedError struct {
	cause, guard string
}

func (e *guardedError) Error() string {
	return e.cause + ", and the object is not deleted because " + e.guard
}

// leaveIrreversible takes the objects out of a rollback that exist and refuse their earlier manifest, such as a ConfigMap
// that the failed release has made immutable. An object that cannot be created stays an error.
func leaveIrreversible(ctx context.Context, c *cluster.Cluster, changes []change) {
	for i, ch := range changes {
		if ch.stage != inPlace {
			continue
		}
		refusal := validate(ctx, c, ch.object)
		if !apierrors.IsInvalid(refusal) || portTaken(refusal) {
			continue
		}
		live, err := c.Get(ctx, ch.object.GroupVersionKind(), ch.object.GetNamespace(), ch.object.GetName())
		if err == nil && live != nil {
			changes[i].stage, changes[i].remark = notApplied, cannotGoBack(live, invalidFields(refusal)+" cannot be changed in place")
		}
	}
}

func cannotGoBack(o *unstructured.Unstructured, cause string) string {
	text := cluster.RefOf(o).String() + " is not restored: " + cause
	if cluster.RefOf(o).IsConfig() { // for other kinds, a new object may mean lost data
		text += "; give the object a new name"
	}
	return text
}
