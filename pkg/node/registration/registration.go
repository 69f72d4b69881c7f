// Package registration owns a node's identity in the Kubernetes API: it chooses the node name, claims and labels the
// Node object, and revokes agents whose Node object is deleted.
package registration

import (
	"context"
	"encoding/json"
	"log/slog"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/formation/members"
)

// FieldManager is the manager of the fields that a node writes.
const FieldManager = "atoll"

// ServerLabel marks the Node objects of servers. A kubelet is not allowed to set it.
const ServerLabel = "node-role.kubernetes.io/control-plane"

// AwaitReady returns when the Node object is Ready or ctx ends.
func AwaitReady(ctx context.Context, client kubernetes.Interface, name string) {
	for ctx.Err() == nil {
		node, err := client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"})
		if err == nil && Ready(node) {
			return
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
}

// Ready reports whether the node's Ready condition is true.
func Ready(node *corev1.Node) bool {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

// claimTimeout bounds how long a server's pods wait for the claim. Without quorum the claim cannot be written, but then
// nothing can delete the Node object either.
const claimTimeout = 15 * time.Second

// Claim returns the component that claims the Node object for this server before the kubelet takes the object over.
// fingerprint is that of the server's key.
func Claim(client kubernetes.Interface, name, fingerprint string, log *slog.Logger) run.Component {
	return run.Func("claim", func(ctx context.Context, ready func()) error {
		claimCtx, cancel := context.WithTimeout(ctx, claimTimeout)
		err := claimNode(claimCtx, client, name, fingerprint)
		cancel()
		if err != nil && ctx.Err() == nil {
			log.Warn("the node object may still be that of a former node", "err", err)
		}
		ready()
		<-ctx.Done()
		return nil
	})
}

// claimNode writes the server's fingerprint to the Node object, if one exists. The object may be left from a former
// member of the same name. The site deletes the objects of former members (members.KubeNodes), and a kubelet whose
// object is deleted does not register again.
func claimNode(ctx context.Context, client kubernetes.Interface, name, fingerprint string) error {
	if node, err := client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"}); err == nil && node.Annotations[members.BoxAnnotation] == fingerprint {
		return nil // needs no quorum
	}
	patch := []byte(`{"metadata":{"annotations":{"` + members.BoxAnnotation + `":"` + fingerprint + `"}}}`)
	for {
		_, err := client.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: FieldManager})
		if err == nil || apierrors.IsNotFound(err) {
			return nil
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return err
		}
	}
}

// Metadata holds annotations and labels to add to a Node object.
type Metadata struct {
	Annotations map[string]string `json:"annotations,omitempty"`
	Labels      map[string]string `json:"labels,omitempty"`
}

// Patch merges m into the Node object, with a single request.
func Patch(ctx context.Context, client kubernetes.Interface, name string, m Metadata) error {
	patch, err := json.Marshal(struct {
		Metadata Metadata `json:"metadata"`
	}{m})
	if err != nil {
		return err
	}
	_, err = client.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: FieldManager})
	return err
}

// Mark retries Patch until it succeeds or ctx ends.
func Mark(ctx context.Context, client kubernetes.Interface, name string, m Metadata, log *slog.Logger) {
	for ctx.Err() == nil {
		err := Patch(ctx, client, name, m)
		if err == nil {
			return
		}
		log.Debug("cannot mark the node yet", "err", err)
		retry.Sleep(ctx, 500*time.Millisecond)
	}
}
