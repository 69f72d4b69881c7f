package health

import (
	"context"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
)

// maxClaims limits the claims of one app that are checked.
const maxClaims = 256

// ClaimWarnings reports what an app's pods do not show: a volume that was replaced by an empty one, a claim that has
// not grown, and a full local disk.
func ClaimWarnings(ctx context.Context, c *cluster.Cluster, kv records.KV, lister Volumes, app string, refs []cluster.Ref) ([]string, error) {
	claims, err := boundClaims(ctx, c, refs)
	if err != nil || len(claims) == 0 {
		return nil, err
	}
	warnings, err := emptiedClaims(ctx, kv, lister, app, claims)
	for _, claim := range claims {
		if failure := claimstatus.ResizeFailure(claim); failure != "" {
			warnings = append(warnings, fmt.Sprintf("%s %s", claimRef(claim), failure))
		}
		if c := claimstatus.Condition(claim, claimstatus.DiskProblem); c.Reason != "" {
			warnings = append(warnings, fmt.Sprintf("%s is %s; %s", claimRef(claim), c.Message, claimstatus.DiskRemedy(c.Reason)))
		}
	}
	return warnings, err
}

func claimRef(claim *corev1.PersistentVolumeClaim) cluster.Ref {
	return cluster.Ref{Version: "v1", Kind: "PersistentVolumeClaim", Namespace: claim.Namespace, Name: claim.Name}
}

// boundClaims returns an app's own claims and those of its StatefulSets.
func boundClaims(ctx context.Context, c *cluster.Cluster, refs []cluster.Ref) (claims []*corev1.PersistentVolumeClaim, err error) {
	seen := map[client.ObjectKey]bool{}
	for _, r := range refs {
		names, err := claimNames(ctx, c, r)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", r, err)
		}
		for _, name := range names {
			key, claim := client.ObjectKey{Namespace: r.Namespace, Name: name}, &corev1.PersistentVolumeClaim{}
			if seen[key] || len(seen) == maxClaims {
				continue
			}
			seen[key] = true
			if err := c.Client.Get(ctx, key, claim); client.IgnoreNotFound(err) != nil {
				return nil, fmt.Errorf("read claim %s: %w", key, err)
			}
			if claim.Status.Phase == corev1.ClaimBound && claim.Annotations[annotationHealth] != "off" {
				claims = append(claims, claim)
			}
		}
	}
	return claims, nil
}

func claimNames(ctx context.Context, c *cluster.Cluster, r cluster.Ref) (names []string, err error) {
	if r.IsClaim() {
		return []string{r.Name}, nil
	}
	if r.GroupKind() != "apps/StatefulSet" {
		return nil, nil
	}
	var set appsv1.StatefulSet
	if err := c.Client.Get(ctx, client.ObjectKey{Namespace: r.Namespace, Name: r.Name}, &set); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	first := ptr.Deref(set.Spec.Ordinals, appsv1.StatefulSetOrdinals{}).Start
	for i := range min(ptr.Deref(set.Spec.Replicas, 1), maxClaims) {
		for _, template := range set.Spec.VolumeClaimTemplates {
			names = append(names, fmt.Sprintf("%s-%s-%d", template.Name, set.Name, first+i))
		}
	}
	return names, nil
}
