package health

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/internal/contract/appcert"
)

// CertificateWarnings reports the Services whose certificates are not issued or not renewed. It reads only the Services
// that were applied with the annotation.
func CertificateWarnings(ctx context.Context, c *cluster.Cluster, refs []cluster.Ref,
	applied map[cluster.Ref]*unstructured.Unstructured,
) (warnings []string, _ error) {
	for _, r := range refs {
		if o := applied[r.Same()]; o == nil || r.GroupKind() != "/Service" || o.GetAnnotations()[appcert.Annotation] == "" {
			continue
		}
		var service corev1.Service
		err := c.Client.Get(ctx, client.ObjectKey{Namespace: r.Namespace, Name: r.Name}, &service)
		if client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("read %s: %w", r, err)
		}
		condition := meta.FindStatusCondition(service.Status.Conditions, appcert.Condition)
		if condition != nil && condition.Status == metav1.ConditionFalse {
			warnings = append(warnings, fmt.Sprintf("the certificate of %s: %s", r, condition.Message))
		}
	}
	return warnings, nil
}
