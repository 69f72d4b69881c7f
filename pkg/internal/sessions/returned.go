package sessions

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// Returned lets the next reboot follow at once, because the caller has seen the node come back.
func Returned(ctx context.Context, api kubernetes.Interface, node string) {
	leases := api.CoordinationV1().Leases(metav1.NamespaceSystem)
	lease, err := leases.Get(ctx, rebootLease, metav1.GetOptions{})
	if err == nil && lease.Spec.HolderIdentity != nil && *lease.Spec.HolderIdentity == node {
		lease.Spec.HolderIdentity = nil
		_, _ = leases.Update(ctx, lease, metav1.UpdateOptions{}) // otherwise the Lease expires
	}
}
