package failover

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// resumedAnnotation exists to change the Node's version, which makes a takeover fail that was decided before.
const resumedAnnotation = "atoll.dev/resumed-at"

// resume thaws the frozen pods that are still this node's. It kills the others, because the kubelet would let them run
// for their grace period.
func (f *Fence) resume(ctx context.Context) error {
	before := f.snapshot()
	// A leader may still hold evidence of the silence. It cannot use that on a Node which has the patient promise.
	if !before.doubt || (before.obeyed == quick.promise && !before.isSteady()) {
		return nil
	}
	frozen, err := f.cfg.Freezer.Frozen()
	if err != nil {
		return err
	}
	kept, err := f.killMoved(ctx, frozen)
	if err != nil {
		return err
	}
	if len(kept) > 0 {
		if ok, err := f.forestallTakeover(ctx); !ok {
			return err
		}
		if kept, err = f.killMoved(ctx, kept); err != nil { // a takeover may have come and gone since the first list
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if left := f.enforce(); left <= 0 || f.doubts != before.doubts {
		return nil
	}
	if err := f.thaw(kept); err != nil {
		return err
	}
	// The kubelet may still start a container in a killed pod, so such a pod is watched until its cgroup is gone.
	f.doubt = len(kept) < len(frozen)
	return nil
}

// forestallTakeover reports whether the node is in service, and will stay so until it falls silent again.
func (f *Fence) forestallTakeover(ctx context.Context) (bool, error) {
	// Reading first keeps a node that must give up its pods from failing the leader's writes with its own.
	reading, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	node, err := f.cfg.Client.CoreV1().Nodes().Get(reading, f.cfg.Node, metav1.GetOptions{})
	if err != nil || !keepsPods(node) {
		return false, err
	}
	node, err = f.annotate(ctx, resumedAnnotation, new(time.Now().UTC().Format(time.RFC3339Nano)))
	return err == nil && keepsPods(node), err
}

func keepsPods(node *corev1.Node) bool {
	return unfit.Of(node).Order.ID == "" && !slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool {
		return t.Key == corev1.TaintNodeOutOfService
	})
}

// killMoved kills those of the frozen pods that the API no longer assigns to this node, and returns the others.
func (f *Fence) killMoved(ctx context.Context, frozen []types.UID) (kept []types.UID, err error) {
	if len(frozen) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	here := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", f.cfg.Node).String()}
	list, err := f.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List(ctx, here)
	if err != nil {
		return nil, fmt.Errorf("list the node's pods: %w", err)
	}
	ours := map[types.UID]bool{}
	for _, p := range list.Items {
		ours[p.UID] = p.Spec.NodeName == f.cfg.Node && p.DeletionTimestamp == nil
	}
	for _, uid := range frozen {
		if ours[uid] {
			kept = append(kept, uid)
			continue
		}
		f.log.Info("pod runs elsewhere by now, ending it here", "uid", uid)
		if err := f.cfg.Freezer.Kill(uid); err != nil {
			f.log.Warn("pod is not ended, it stays paused", "uid", uid, "err", err)
		}
	}
	return kept, nil
}
