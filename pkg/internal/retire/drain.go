package retire

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// annotation holds the baseline on the Node object.
const annotation = "atoll.dev/retiring"

// Begun reports whether a retirement of the node was begun. The retirement may have been cancelled since.
func Begun(node *corev1.Node) bool { return node.Annotations[annotation] != "" }

// baseline is the state before the first eviction. With it, a repeated command still waits for the pods that the
// first one evicted, and a workload that was already broken blocks nothing.
type baseline struct {
	Ready map[string]int `json:"ready"` // ready pods in the site, for each workload with a pod on the node
	Pods  []types.UID    `json:"pods"`  // on the node
}

// drain returns what the retirement waits for, or "" when the node's pods run elsewhere.
func (c *Coordinator) drain(ctx context.Context, f facts, force bool) (waiting string, err error) {
	var before baseline
	if !f.node.Spec.Unschedulable || json.Unmarshal([]byte(f.node.Annotations[annotation]), &before) != nil {
		return "the node is cordoned", c.cordon(ctx, f.node, f.baseline())
	}
	if f.unreachable != nil { // no kubelet would confirm an eviction; the pods are deleted with the Node object
		return "", nil
	}
	evict, waits := f.planDrain(before, force)
	for _, p := range evict {
		pods, options := c.API.CoreV1().Pods(p.Namespace), metav1.NewPreconditionDeleteOptions(string(p.UID))
		if force {
			err = pods.Delete(ctx, p.Name, *options)
		} else {
			err = pods.EvictV1(ctx, &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}, DeleteOptions: options})
		}
		switch {
		case apierrors.IsTooManyRequests(err):
			waits = append(waits, "a PodDisruptionBudget keeps pod "+p.Namespace+"/"+p.Name)
		case err != nil && !apierrors.IsNotFound(err):
			return "", fmt.Errorf("evict pod %s/%s: %w", p.Namespace, p.Name, err)
		default:
			waits = append(waits, stopping(p))
		}
	}
	slices.Sort(waits)
	return strings.Join(waits, "; "), nil
}

func (c *Coordinator) cordon(ctx context.Context, node *corev1.Node, before baseline) error {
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

func (f facts) baseline() baseline {
	b, ready := baseline{Ready: map[string]int{}}, f.readyPods()
	for _, p := range f.Pods {
		if p.Spec.NodeName != f.node.Name || !movable(&p) {
			continue
		}
		b.Pods = append(b.Pods, p.UID)
		stranded := slices.ContainsFunc(claims(&p), func(claim string) bool { return slices.Contains(f.localClaims, claim) })
		if w := workload(&p); w != "" && !stranded {
			b.Ready[w] = ready[w]
		}
	}
	return b
}

// planDrain takes one ready pod of a workload at a time, so that an app without a PodDisruptionBudget stays up too.
func (f facts) planDrain(before baseline, force bool) (evict []*corev1.Pod, waits []string) {
	ready := f.readyPods()
	for _, w := range slices.Sorted(maps.Keys(before.Ready)) {
		if ready[w] < before.Ready[w] && !force {
			waits = append(waits, fmt.Sprintf("%s has %d of %d pods ready", w, ready[w], before.Ready[w]))
		}
	}
	var moving []string // a claim can move only when all its pods have left
	for _, p := range f.Pods {
		// A pod that tolerates the cordon returns after every eviction.
		if p.Spec.NodeName != f.node.Name || !movable(&p) || force && !slices.Contains(before.Pods, p.UID) {
			continue
		}
		w, shares := workload(&p), slices.ContainsFunc(claims(&p), func(claim string) bool { return slices.Contains(moving, claim) })
		switch {
		case p.DeletionTimestamp != nil:
			waits = append(waits, stopping(&p))
		case !isReady(&p):
			evict = append(evict, &p)
		case force || shares || ready[w] >= before.Ready[w]:
			evict = append(evict, &p)
			ready[w]--
		default:
			continue
		}
		moving = append(moving, claims(&p)...)
	}
	return evict, waits
}

func (f facts) readyPods() map[string]int {
	ready := map[string]int{}
	for _, p := range f.Pods {
		if isReady(&p) {
			ready[workload(&p)]++
		}
	}
	return ready
}

func stopping(p *corev1.Pod) string { return "pod " + p.Namespace + "/" + p.Name + " is stopping" }

func isReady(p *corev1.Pod) bool {
	return p.DeletionTimestamp == nil && slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// movable excludes finished pods, static pods and those of DaemonSets.
func movable(p *corev1.Pod) bool {
	owner := metav1.GetControllerOf(p)
	return p.Status.Phase != corev1.PodSucceeded && p.Status.Phase != corev1.PodFailed &&
		(owner == nil || owner.Kind != "DaemonSet" && owner.Kind != "Node")
}

// workload names the controller that keeps a pod running, or is empty. The name outlasts a Deployment's rollout.
func workload(p *corev1.Pod) string {
	owner := metav1.GetControllerOf(p)
	if owner == nil || owner.Kind == "Job" {
		return ""
	}
	if name, ok := strings.CutSuffix(owner.Name, "-"+p.Labels["pod-template-hash"]); ok && owner.Kind == "ReplicaSet" {
		return "Deployment " + p.Namespace + "/" + name
	}
	return owner.Kind + " " + p.Namespace + "/" + owner.Name
}

func claims(p *corev1.Pod) (names []string) {
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			names = append(names, p.Namespace+"/"+v.PersistentVolumeClaim.ClaimName)
		}
	}
	return names
}
