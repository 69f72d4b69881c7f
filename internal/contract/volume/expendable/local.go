package expendable

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const cloudNativePG = "postgresql.cnpg.io"

// replicating are the API groups of operators whose StatefulSets keep all data on each replica.
var replicating = []string{"k8s.mariadb.com", "mongodbcommunity.mongodb.com", "mysql.oracle.com", "psmdb.percona.com", "pxc.percona.com"}

// StaysLocal says why a claim without a class needs no replicated volume, or returns "". The claim may be unbound.
func (r Reader) StaysLocal(ctx context.Context, claim *corev1.PersistentVolumeClaim) (reason string, err error) {
	if owner := metav1.GetControllerOf(claim); groupOf(owner) == cloudNativePG {
		if instances, err := r.instances(ctx, claim.Namespace, owner); err != nil {
			return "", fmt.Errorf("read the claim's Cluster %s: %w", owner.Name, err)
		} else if instances > 1 {
			return "its operator replicates the data", nil
		}
	}
	workloads, err := r.workloads(ctx)
	if err != nil {
		return "", fmt.Errorf("list the workloads: %w", err)
	}
	return whyLocal(claim, workloads), nil
}

func whyLocal(claim *corev1.PersistentVolumeClaim, workloads []workload) string {
	replicates := func(w workload) bool {
		return w.replicas > 1 && w.uses(claim) && slices.Contains(replicating, groupOf(metav1.GetControllerOf(w.meta)))
	}
	switch {
	case ephemeral(claim):
		return "it ends with its pod"
	case accepted(claim, workloads):
		return "it is marked " + Annotation + ": accepted"
	case slices.ContainsFunc(workloads, replicates):
		return "its operator replicates the data"
	}
	return ""
}

func groupOf(owner *metav1.OwnerReference) string {
	if owner == nil {
		return ""
	}
	group, _, _ := strings.Cut(owner.APIVersion, "/")
	return group
}

func (r Reader) instances(ctx context.Context, namespace string, cluster *metav1.OwnerReference) (int, error) {
	data, err := r.Apps.RESTClient().Get().AbsPath("/apis", cluster.APIVersion).Namespace(namespace).Resource("clusters").Name(cluster.Name).DoRaw(ctx)
	if err != nil {
		return 0, err
	}
	var object struct{ Spec struct{ Instances int } }
	err = json.Unmarshal(data, &object)
	return object.Spec.Instances, err
}
