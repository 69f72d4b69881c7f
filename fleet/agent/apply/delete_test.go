package apply_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/cluster"
)

func TestDeletionSteps(t *testing.T) {
	for _, row := range []struct {
		group, kind, finalizers string
		want                    apply.DeletionStep
	}{
		{"example.com", "Queue", "", apply.Operands},
		{"networking.k8s.io", "Ingress", "ingress.k8s.aws/resources", apply.Operands},
		{"admissionregistration.k8s.io", "ValidatingWebhookConfiguration", "", apply.Operands},
		{"", "Secret", "notkubernetes.io/keep", apply.Operands},
		{"apiextensions.k8s.io", "CustomResourceDefinition", "example.com/a", apply.Definitions},
		{"", "PersistentVolumeClaim", "kubernetes.io/pvc-protection", apply.Remainder},
		{"", "Service", "service.kubernetes.io/load-balancer-cleanup atoll.dev/a", apply.Remainder},
		{"apps", "Deployment", "foregroundDeletion", apply.Remainder},
		{"", "Namespace", "example.com/a", apply.Remainder},
	} {
		o := cluster.Ref{Group: row.group, Version: "v1", Kind: row.kind, Name: "a"}.Object()
		o.SetFinalizers(strings.Fields(row.finalizers))
		if got := apply.StepOf(o); got != row.want {
			t.Errorf("%+v is deleted in step %d", row, got)
		}
	}
}
