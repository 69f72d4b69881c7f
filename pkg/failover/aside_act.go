package failover

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// hungAfter is how long a replicator must hang beside a silent atoll before the machine counts as silent too.
const hungAfter = 5 * time.Second

// Fitness is what a Controller needs to set a server aside.
type Fitness struct {
	Standings func() map[string]fitness.Standing
	Claims    corelisters.PersistentVolumeClaimLister
	Volumes   corelisters.PersistentVolumeLister
	// Needed reports whether the shop needs a pod to trade.
	Needed func(*corev1.Pod) bool
	// SoleCopies returns the mounted volumes whose only current copy is on a server.
	SoleCopies func(server string) []string
}

func (c *Controller) standings() map[string]fitness.Standing {
	if c.cfg.Fitness == nil {
		return nil
	}
	return c.cfg.Fitness.Standings()
}

// hangs reports whether a machine's kernel is all that still works there. Nothing could confirm an order then, and only
// the volumes' epochs fence its pods.
func (c *Controller) hangs(node string, standings map[string]fitness.Standing) bool {
	return standings[node].Hung >= hungAfter && c.guarded(node)
}

func (c *Controller) guarded(node string) bool { return c.cfg.Guarded != nil && c.cfg.Guarded(node) }

func (c *Controller) healthOf(o *observer, node *corev1.Node, standings map[string]fitness.Standing, leading bool) *health {
	standing, watched := standings[node.Name]
	if !watched {
		return nil
	}
	h := &health{Standing: standing, aside: unfit.Aside(node), vacated: unfit.Vacated(node), mark: unfit.Of(node)}
	o.nodes[node.Name].aside.note(o.now, h)
	if leading && !h.vacated && (h.aside || h.Unfit) {
		h.plan, h.guarded = c.planFor(node.Name), c.guarded(node.Name)
	}
	return h
}

func (c *Controller) planFor(server string) plan {
	f := c.cfg.Fitness
	nodes, _ := c.nodes.List(labels.Everything()) // listers do not fail
	pods, _ := c.pods.List(labels.Everything())
	site := placement{
		nodes: nodes, pods: pods, needed: f.Needed, storage: listers{c.pods, f.Claims, f.Volumes},
		soleCopies: f.SoleCopies(server),
	}
	return site.plan(server)
}

func (c *Controller) doAside(ctx context.Context, kind Kind, node *corev1.Node, h *health) error {
	switch kind {
	case setAside:
		taints := node.Spec.Taints
		if !h.aside {
			taints = append(slices.Clone(taints), unfit.Taint())
		}
		return c.writeMark(ctx, node, taints, new(h.nextMark(rand.Text()).Encode()))
	case vacate:
		err := c.setTaints(ctx, node, append(slices.Clone(node.Spec.Taints), unfit.VacatedTaint()))
		if err != nil {
			return err
		}
		return c.evacuate(ctx, node.Name, h.mark, true)
	case evacuate:
		return c.evacuate(ctx, node.Name, h.mark, h.vacated)
	case restore:
		return c.writeMark(ctx, node, withoutAside(node.Spec.Taints), nil)
	}
	return nil
}

func withoutAside(taints []corev1.Taint) []corev1.Taint {
	vacated := unfit.VacatedTaint()
	return slices.DeleteFunc(append([]corev1.Taint{}, taints...), func(t corev1.Taint) bool {
		return t.Key == unfit.Key || (t.MatchTaint(&vacated) && t.Value == vacated.Value)
	})
}

// writeMark replaces the taints and the mark together, unless the Node has changed since the decision.
func (c *Controller) writeMark(ctx context.Context, node *corev1.Node, taints []corev1.Taint, mark *string) error {
	var patch struct {
		Metadata struct {
			ResourceVersion string             `json:"resourceVersion"`
			Annotations     map[string]*string `json:"annotations"`
		} `json:"metadata"`
		Spec struct {
			Taints []corev1.Taint `json:"taints"`
		} `json:"spec"`
	}
	patch.Metadata.ResourceVersion, patch.Spec.Taints = node.ResourceVersion, taints
	patch.Metadata.Annotations = map[string]*string{unfit.Key: mark}
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = c.cfg.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, data, metav1.PatchOptions{})
	return err
}

// evacuate deletes the pods that a mark names. Those of the order go without waiting for the server's kubelet, but only
// once they are known to have stopped, or to be unable to commit.
func (c *Controller) evacuate(ctx context.Context, server string, mark unfit.Mark, stopped bool) error {
	ordered := func(p *corev1.Pod) bool { return stopped && slices.Contains(mark.Order.Pods, string(p.UID)) }
	pods, _ := c.pods.List(labels.Everything()) // listers do not fail
	pods = slices.DeleteFunc(pods, func(p *corev1.Pod) bool {
		leaves := slices.Contains(mark.Leaving, string(p.UID))
		if p.DeletionGracePeriodSeconds != nil && *p.DeletionGracePeriodSeconds == 0 {
			// The API server deletes a pod in two writes. If the request ends between them, only the kubelet or another
			// request finishes it, and this server's kubelet may be gone.
			return len(p.Finalizers) > 0 || (!ordered(p) && !leaves)
		}
		return !ordered(p) && (p.DeletionTimestamp != nil || !leaves)
	})
	return eachPod(pods, func(p *corev1.Pod) error {
		options := metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(p.UID))}
		// The other pods of StatefulSets that leave are those whose annotation allows them to run twice.
		if ordered(p) || ofStatefulSet(p) {
			options.GracePeriodSeconds = new(int64(0))
		}
		err := c.cfg.Client.CoreV1().Pods(p.Namespace).Delete(ctx, p.Name, options)
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			return nil
		}
		if err == nil {
			c.log.Info("pod of an unfit server removed", "namespace", p.Namespace, "pod", p.Name, "node", server)
		}
		return err
	})
}
