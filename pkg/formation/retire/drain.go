package retire

import (
	"context"
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

// annotation holds the baseline on the Node object.
const annotation = "atoll.dev/retiring"

// Begun reports whether a retirement of the node was begun. The retirement may have been cancelled since.
func Begun(node *corev1.Node) bool { return node.Annotations[annotation] != "" }

// drain returns what the retirement waits for, or "" when the node's pods run elsewhere.
func (c *Coordinator) drain(ctx context.Context, f facts, force bool) (waiting string, err error) {
	var before maintenance.Baseline
	if !f.node.Spec.Unschedulable || json.Unmarshal([]byte(f.node.Annotations[annotation]), &before) != nil {
		return "the node is cordoned", c.cordon(ctx, f.node, f.Baseline())
	}
	if f.unreachable != nil { // no kubelet would confirm an eviction; the pods are deleted with the Node object
		return "", nil
	}
	return f.Step(ctx, before, force)
}

func (c *Coordinator) cordon(ctx context.Context, node *corev1.Node, before maintenance.Baseline) error {
	text, err := json.Marshal(before)
	if err != nil {
		return err
	}
	node.Spec.Unschedulable = true
	metav1.SetMetaDataAnnotation(&node.ObjectMeta, annotation, string(text))
	if _, err := c.API.CoreV1().Nodes().Update(ctx, node, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("cordon node %s: %w", node.Name, err)
	}
	return nil
}
