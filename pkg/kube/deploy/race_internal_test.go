package deploy

import (
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

func TestATakenServiceAddressFailsOnlyIfItLasts(t *testing.T) {
	r := result{waits: true, soon: true}
	r.add(Document{}, apierrors.NewInvalid(schema.GroupKind{Kind: "Service"}, "kube-dns", field.ErrorList{
		field.Invalid(field.NewPath("spec", "clusterIPs"), "10.43.0.10", "failed to allocate IP 10.43.0.10: provided IP is already allocated"),
	}))
	first, later := failure(FileStatus{}, attempt{n: 1, result: r}), failure(FileStatus{}, attempt{n: quickTries + 1, result: r})
	if first.State != Waiting || later.State != Failed {
		t.Errorf("the manifest is %v at first, and %v later", first.State, later.State)
	}
}
