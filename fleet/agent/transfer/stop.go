package transfer

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// StopQuota allows no pods. Unlike scaling workloads down, a quota covers those of operators and people too, leaves
// nothing to remember, and holds across a restart and a rollback of atoll.
const StopQuota = "atoll-stopped"

// Stop forbids pods in the scope and deletes those that exist. It reports whether none is left and none can start.
func Stop(ctx context.Context, c client.Client, s Scope) (stopped bool, err error) {
	namespaces, err := s.Namespaces(ctx, c)
	if err != nil {
		return false, err
	}
	stopped = true
	for _, namespace := range namespaces {
		inForce, err := forbidPods(ctx, c, namespace)
		if err != nil {
			return false, fmt.Errorf("forbid pods in namespace %s: %w", namespace, err)
		}
		pods, err := listMetadata(ctx, c, "v1", "Pod", namespace)
		if err != nil {
			return false, err
		}
		stopped = stopped && inForce && len(pods) == 0
		for _, pod := range pods {
			if inForce && pod.DeletionTimestamp == nil {
				if err := c.Delete(ctx, &corev1.Pod{ObjectMeta: pod.ObjectMeta}); client.IgnoreNotFound(err) != nil {
					return false, fmt.Errorf("delete pod %s/%s: %w", namespace, pod.Name, err)
				}
			}
		}
	}
	return stopped, nil
}

// forbidPods reports whether the quota is in force, which it is only once its controller has written the status.
func forbidPods(ctx context.Context, c client.Client, namespace string) (inForce bool, err error) {
	quota := &corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: StopQuota}}
	if err = c.Get(ctx, client.ObjectKeyFromObject(quota), quota); apierrors.IsNotFound(err) {
		quota.Spec.Hard = corev1.ResourceList{corev1.ResourcePods: resource.MustParse("0")}
		err = c.Create(ctx, quota, client.FieldOwner(fieldManager))
	}
	return len(quota.Status.Hard) > 0, err
}

// Resume allows pods in the scope again. It deletes the claims that a cancelled restore has left without content.
func Resume(ctx context.Context, c client.Client, s Scope) error {
	namespaces, err := s.Namespaces(ctx, c)
	if err != nil {
		return err
	}
	for _, namespace := range namespaces {
		var claims corev1.PersistentVolumeClaimList
		err := c.List(ctx, &claims, client.InNamespace(namespace))
		for _, claim := range claims.Items {
			if claim.Annotations[annotationRecovery] != "" && claim.Spec.VolumeName == "" {
				err = errors.Join(err, client.IgnoreNotFound(c.Delete(ctx, &claim)))
			}
		}
		if err == nil {
			err = c.Delete(ctx, &corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: StopQuota}})
		}
		if client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("allow pods in namespace %s: %w", namespace, err)
		}
	}
	return nil
}

// Wake makes the controllers try their pods at once. After a long stop their backoff is up to a quarter of an hour.
func Wake(ctx context.Context, c client.Client, s Scope) error {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{"fleet.atoll.dev/resumed":%q}}}`, time.Now().UTC().Format(time.RFC3339))
	var errs []error
	for _, kind := range [][2]string{{"apps/v1", "ReplicaSet"}, {"apps/v1", "StatefulSet"}, {"apps/v1", "DaemonSet"}, {"batch/v1", "Job"}} {
		workloads, err := listMetadata(ctx, c, kind[0], kind[1], metav1.NamespaceAll)
		errs = append(errs, err)
		for _, w := range workloads {
			if w.APIVersion, w.Kind = kind[0], kind[1]; s.Has(w.Namespace) {
				err := c.Patch(ctx, &w, client.RawPatch(types.MergePatchType, patch), client.FieldOwner(fieldManager))
				errs = append(errs, client.IgnoreNotFound(err))
			}
		}
	}
	return errors.Join(errs...)
}

func listMetadata(ctx context.Context, c client.Client, apiVersion, kind, namespace string) ([]metav1.PartialObjectMetadata, error) {
	list := metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{APIVersion: apiVersion, Kind: kind + "List"}}
	if err := c.List(ctx, &list, client.InNamespace(namespace)); err != nil {
		return nil, fmt.Errorf("list %ss: %w", kind, err)
	}
	return list.Items, nil
}
