package apiserver

import (
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/kubernetes/pkg/apis/apps"
	"k8s.io/kubernetes/pkg/apis/core"
)

// takenName refuses the pods that have a certain host name.
type takenName struct{}

func (takenName) CheckService(*corev1.ServiceSpec) error { return nil }

func (takenName) CheckPod(spec *corev1.PodSpec) error {
	if spec.Hostname == "taken" {
		return errors.New("port taken")
	}
	return nil
}

func TestOnlyANewClaimIsRefused(t *testing.T) {
	workload := func(name string) runtime.Object {
		return &apps.DaemonSet{Spec: apps.DaemonSetSpec{Template: core.PodTemplateSpec{Spec: core.PodSpec{Hostname: name}}}}
	}
	for name, row := range map[string]struct {
		before, after runtime.Object
		refused       bool
	}{
		"created":  {nil, workload("taken"), true},
		"added":    {workload("free"), workload("taken"), true},
		"kept":     {workload("taken"), workload("taken"), false},
		"harmless": {nil, workload("free"), false},
	} {
		a := admission.NewAttributesRecord(row.after, row.before, schema.GroupVersionKind{}, "shop", "app", schema.GroupVersionResource{}, "", admission.Update, nil, false, nil)
		if err := (ownPorts{func() Ports { return takenName{} }}).Validate(t.Context(), a, nil); (err != nil) != row.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
