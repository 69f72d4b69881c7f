package node

import (
	"context"
	"encoding/json"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
	"github.com/atollhq/atoll/pkg/version"
)

const fieldManager = "atoll"

// serverLabel marks the nodes of servers. No node can set it itself.
const serverLabel = "node-role.kubernetes.io/control-plane"

// readiness waits until the node object says Ready, tells the init system, and says there what this box is.
func (n *Node) readiness(began time.Time, box string) run.Component {
	return run.Func("node", func(ctx context.Context, ready func()) error {
		patience := time.AfterFunc(startPatience, n.kubeLog.Settle)
		n.awaitReady(ctx)
		patience.Reset(5 * time.Second)
		if ctx.Err() != nil {
			return nil
		}
		n.rememberName()
		n.log.Info("node is ready", "node", n.cfg.NodeName, "address", n.addr, "after", time.Since(began).Round(time.Millisecond))
		ready()
		// Only now does the init system call the service started. Without one this does nothing.
		if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
			n.log.Warn("cannot tell the init system that the node is ready", "err", err)
		}
		annotations := map[string]string{rolling.VersionAnnotation: version.Version}
		if n.cfg.Role == config.Server {
			annotations[members.BoxAnnotation] = box
			n.mark(ctx, n.asController, map[string]any{"annotations": annotations, "labels": map[string]string{serverLabel: "true"}}) // no kubelet may set that label
		} else {
			n.mark(ctx, n.asKubelet, map[string]any{"annotations": annotations})
		}
		<-ctx.Done()
		return nil
	})
}

func (n *Node) awaitReady(ctx context.Context) {
	for ctx.Err() == nil {
		node, err := n.asKubelet.CoreV1().Nodes().Get(ctx, n.cfg.NodeName, metav1.GetOptions{ResourceVersion: "0"})
		if err == nil && nodeReady(node) {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func nodeReady(node *corev1.Node) bool {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

// claimWithin bounds how long the pods of a server wait for its claim. Without a majority it cannot be written, and nobody can forget the node.
const claimWithin = 15 * time.Second

// claim makes the node object of this server's name its own, before its kubelet takes it over.
func (n *Node) claim(box string) run.Component {
	return run.Func("claim", func(ctx context.Context, ready func()) error {
		within, cancel := context.WithTimeout(ctx, claimWithin)
		err := claimNode(within, n.asKubelet, n.cfg.NodeName, box)
		cancel()
		if err != nil && ctx.Err() == nil {
			n.log.Warn("the node object may still be that of a former node", "err", err)
		}
		ready()
		<-ctx.Done()
		return nil
	})
}

// claimNode says on a node object, if there is one, which box the server is. It may be that of a box that had the name before and is no member
// any more: the site forgets such nodes (members.KubeNodes), and a kubelet whose object is gone does not register again.
func claimNode(ctx context.Context, client kubernetes.Interface, name, box string) error {
	if node, err := client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"}); err == nil && node.Annotations[members.BoxAnnotation] == box {
		return nil // also without a majority
	}
	patch := []byte(`{"metadata":{"annotations":{"` + members.BoxAnnotation + `":"` + box + `"}}}`)
	for {
		_, err := client.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManager})
		if err == nil || apierrors.IsNotFound(err) {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// mark writes something into the metadata of the node object. It tries until it succeeds.
func (n *Node) mark(ctx context.Context, client kubernetes.Interface, marks map[string]any) {
	patch, err := json.Marshal(map[string]any{"metadata": marks})
	if err != nil {
		n.log.Error("the node is not marked", "err", err)
		return
	}
	for ctx.Err() == nil {
		_, err := client.CoreV1().Nodes().Patch(ctx, n.cfg.NodeName, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManager})
		if err == nil {
			return
		}
		n.log.Debug("cannot mark the node yet", "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(500 * time.Millisecond):
		}
	}
}
