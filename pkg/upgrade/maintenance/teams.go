package maintenance

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/owner"
)

// isTeams reports whether a namespace is a team's. A team's PodDisruptionBudgets do not bind the site's operations: no
// admission rule can tell whether a budget will ever allow an eviction, and one team must not stop the updates of all.
func isTeams(ctx context.Context, api kubernetes.Interface, namespace string) bool {
	live, err := api.CoreV1().Namespaces().Get(ctx, namespace, metav1.GetOptions{})
	return err == nil && live.Labels[owner.TeamLabel] != ""
}
