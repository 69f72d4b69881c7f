package claims

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/atollhq/atoll/internal/remedy"
)

const controlPlaneLabel = "node-role.kubernetes.io/control-plane"

// ClaimsOf names the claims that a pod uses.
func ClaimsOf(pod *corev1.Pod) (names []string) {
	for _, v := range pod.Spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			names = append(names, v.PersistentVolumeClaim.ClaimName)
		} else if v.Ephemeral != nil {
			names = append(names, pod.Name+"-"+v.Name)
		}
	}
	return names
}

// LocalNode names the node that holds a local-path volume; empty for other volumes.
func LocalNode(pv *corev1.PersistentVolume) string {
	if pv.Spec.Local == nil {
		return ""
	}
	return pv.Annotations["atoll.dev/node"] // set by pkg/volume/localpath
}

// checkMigration explains a request for a migration that no server will take up.
func (p *pass) checkMigration(claim *corev1.PersistentVolumeClaim) error {
	pv, err := p.Volumes.Get(claim.Spec.VolumeName)
	if err != nil || Handle(pv) != "" {
		return err
	}
	if node, err := p.Nodes.Get(LocalNode(pv)); err == nil && IsServer(node) {
		return nil
	}
	return remedy.Wrap(errors.New("only a local-path volume on a server can be migrated"), "create a replicated claim and copy the data with a pod")
}

// checkNode explains why a pod that may only run on agents does not start. The scheduler's and the kubelet's own
// messages speak of node affinity, and name neither the class nor a remedy.
func (p *pass) checkNode(ctx context.Context, pod *corev1.Pod) error {
	if pod.Status.Phase != corev1.PodPending || pod.DeletionTimestamp != nil || !p.agentsOnly(pod) {
		return nil
	}
	for _, name := range ClaimsOf(pod) {
		claim, err := p.Claims.PersistentVolumeClaims(pod.Namespace).Get(name)
		if err != nil {
			continue
		}
		ours := p.replicated(claim) != nil
		if claim.Spec.VolumeName == "" {
			class, err := p.classes.ours(ctx, claim)
			ours = err == nil && class != nil && !automatic(claim)
		}
		if ours {
			return remedy.Wrap(fmt.Errorf("claim %s is a replicated volume, which only servers can mount, and this pod is restricted to agents", name),
				"let the pod run on a server, or use the class local-path")
		}
	}
	return nil
}

func (p *pass) agentsOnly(pod *corev1.Pod) bool {
	nodes, _ := p.Nodes.List(labels.Everything())
	required := nodeaffinity.GetRequiredNodeAffinity(pod)
	nodes = slices.DeleteFunc(nodes, func(node *corev1.Node) bool {
		if pod.Spec.NodeName != "" {
			return node.Name != pod.Spec.NodeName
		}
		fits, err := required.Match(node)
		return err != nil || !fits
	})
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, IsServer)
}

// IsServer reports whether a node is one of the site's servers.
func IsServer(node *corev1.Node) bool {
	_, ok := node.Labels[controlPlaneLabel]
	return ok
}
