package transfer

import (
	"context"
	"fmt"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/internal/guest"
)

// Jobs lists the Jobs of the scope's apps. A site's own apps may also have some in system namespaces.
func (s Scope) Jobs(ctx context.Context, c client.Client) ([]unstructured.Unstructured, error) {
	var jobs unstructured.UnstructuredList
	jobs.SetGroupVersionKind(batchv1.SchemeGroupVersion.WithKind("JobList"))
	if err := c.List(ctx, &jobs, client.HasLabels{labelApp}); err != nil {
		return nil, fmt.Errorf("list the apps' Jobs: %w", err)
	}
	return slices.DeleteFunc(jobs.Items, func(job unstructured.Unstructured) bool {
		return !s.Has(job.GetNamespace()) && (s.Guest != nil || !guest.System(job.GetNamespace()))
	}), nil
}

// Restored sorts a plan's claims into those that are filled and those that start empty. After a failback, a claim
// without a backup is neither: it still has what the site wrote before.
func (p *Plan) Restored(ctx context.Context, c client.Client) (claims records.Restored, err error) {
	for _, claim := range p.Claims {
		claims.Filled = append(claims.Filled, claim.Namespace+"/"+claim.Name)
	}
	for _, claim := range p.Unsaved {
		var live corev1.PersistentVolumeClaim
		namespace, name, _ := strings.Cut(claim, "/")
		if err := c.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, &live); client.IgnoreNotFound(err) != nil {
			return claims, fmt.Errorf("read claim %s: %w", claim, err)
		}
		if live.Spec.VolumeName == "" {
			claims.Empty = append(claims.Empty, claim)
		}
	}
	return claims, nil
}
