package migrate

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

// checkQuotas refuses a claim that could be deleted and not created again. A dry run would count the claim twice.
func (m *Migrator) checkQuotas(ctx context.Context, p plan) error {
	quotas, err := m.Client.CoreV1().ResourceQuotas(p.Claim.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the quotas: %w", err)
	}
	needs := corev1.ResourceList{corev1.ResourcePersistentVolumeClaims: {}, corev1.ResourceRequestsStorage: {}}
	ofClass := corev1.ResourceName(p.Class.Name + ".storageclass.storage.k8s.io/")
	if claims.ClassOf(p.Claim) != p.Class.Name {
		needs[ofClass+corev1.ResourcePersistentVolumeClaims] = resource.MustParse("1")
		needs[ofClass+corev1.ResourceRequestsStorage] = *p.Claim.Spec.Resources.Requests.Storage()
	}
	for _, quota := range quotas.Items {
		for name, hard := range quota.Spec.Hard {
			more, counts := needs[name]
			used := quota.Status.Used[name].DeepCopy()
			if used.Add(more); counts && used.Cmp(hard) > 0 {
				return failure{remedy.Wrap(fmt.Errorf("the ResourceQuota %s leaves no room for the claim in %s", quota.Name, name), "raise the quota, or name another class")}
			}
		}
	}
	return nil
}
