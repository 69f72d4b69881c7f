package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

const localClass = "local-path"

// LocalByDefault returns those of all claims that have a directory on a server only because nobody chose a class, and
// that would get a replicated volume if they were new. all must have their managedFields. It needs no quorum.
func LocalByDefault(ctx context.Context, client kubernetes.Interface, objects claims.Objects, all []corev1.PersistentVolumeClaim) (local []corev1.PersistentVolumeClaim, err error) {
	reader := expendable.Reader{Core: client.CoreV1(), Apps: client.AppsV1()}
	for _, claim := range all {
		if claim.DeletionTimestamp != nil || expendable.Marked(&claim) || !hasDefaultClass(&claim) || !onServer(objects, &claim) {
			continue
		}
		if reason, err := reader.StaysLocal(ctx, &claim); err != nil {
			return nil, fmt.Errorf("decide on claim %s/%s: %w", claim.Namespace, claim.Name, err)
		} else if reason == "" {
			local = append(local, claim)
		}
	}
	return local, nil
}

func onServer(objects claims.Objects, claim *corev1.PersistentVolumeClaim) bool {
	pv, err := objects.Volumes.Get(claim.Spec.VolumeName)
	if err != nil {
		return false
	}
	node, err := objects.Nodes.Get(claims.LocalNode(pv))
	return err == nil && claims.IsServer(node)
}

func hasDefaultClass(claim *corev1.PersistentVolumeClaim) bool {
	class := claims.ClassOf(claim)
	return class == api.AutomaticClass || (class == localClass && !namesClass(claim))
}

// namesClass reports whether the claim's author has named its class. The API server fills in the default after it has
// recorded who wrote which field, so a default has no manager. Without any record, the class counts as named.
func namesClass(claim *corev1.PersistentVolumeClaim) bool {
	_, annotated := claim.Annotations[corev1.BetaStorageClassAnnotation]
	return annotated || len(claim.ManagedFields) == 0 || slices.ContainsFunc(claim.ManagedFields, func(entry metav1.ManagedFieldsEntry) bool {
		var fields struct {
			Spec struct {
				Class *struct{} `json:"f:storageClassName"`
			} `json:"f:spec"`
		}
		return entry.FieldsV1 != nil && json.Unmarshal(entry.FieldsV1.GetRawBytes(), &fields) == nil && fields.Spec.Class != nil
	})
}
