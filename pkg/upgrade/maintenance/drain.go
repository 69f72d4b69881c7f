package maintenance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	schedulinghelpers "k8s.io/component-helpers/scheduling/corev1"
)

// Baseline is the state before the first eviction. With it, a repeated command still waits for the pods that the
// first one evicted, and a workload that was already broken blocks nothing.
type Baseline struct {
	Ready map[string]int `json:"ready"` // ready pods in the site, for each workload with a pod on the node
	Pods  []types.UID    `json:"pods"`  // on the node
}

// Drain is the state of a site at one step of a node's drain.
type Drain struct {
	Pods        []corev1.Pod // of the whole site
	LocalClaims []string     // namespace/name of the claims that no other node can mount

	api   kubernetes.Interface
	node  *corev1.Node
	nodes []corev1.Node
}

// NewDrain reads the site's pods and volumes.
func NewDrain(ctx context.Context, api kubernetes.Interface, node *corev1.Node, nodes []corev1.Node) (Drain, error) {
	pods, podsErr := api.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	volumes, err := api.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err := errors.Join(err, podsErr); err != nil {
		return Drain{}, fmt.Errorf("list pods and volumes: %w", err)
	}
	d := Drain{Pods: pods.Items, api: api, node: node, nodes: nodes}
	for _, pv := range volumes.Items {
		if claim := pv.Spec.ClaimRef; claim != nil && d.holds(pv.Spec) {
			d.LocalClaims = append(d.LocalClaims, claim.Namespace+"/"+claim.Name)
		}
	}
	return d, nil
}

// holds reports whether only the drained node can mount a volume, whichever provisioner made the volume.
func (d Drain) holds(pv corev1.PersistentVolumeSpec) bool {
	if pv.NodeAffinity == nil {
		return false
	}
	for _, n := range d.nodes {
		// The API server has validated the selector.
		if fits, _ := schedulinghelpers.MatchNodeSelectorTerms(&n, pv.NodeAffinity.Required); fits != (n.Name == d.node.Name) {
			return false
		}
	}
	return true
}

// Step evicts the next pods. It returns what the drain waits for, or "" when the node's pods run elsewhere.
func (d Drain) Step(ctx context.Context, before Baseline, force bool) (waiting string, err error) {
	for w, ready := range before.Ready { // a release or an autoscaler may have lowered the replicas since
		before.Ready[w] = min(ready, d.replicas(ctx, w))
	}
	evict, waits := d.planDrain(before, force)
	for _, p := range evict {
		pods, options := d.api.CoreV1().Pods(p.Namespace), metav1.NewPreconditionDeleteOptions(string(p.UID))
		if force {
			err = pods.Delete(ctx, p.Name, *options)
		} else {
			err = pods.EvictV1(ctx, &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}, DeleteOptions: options})
			if err != nil && isTeams(ctx, d.api, p.Namespace) { // also when two budgets select the pod, which is another error
				err = pods.Delete(ctx, p.Name, *options)
			}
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

// replicas returns how many pods a workload is meant to have, or math.MaxInt if that is unknown.
func (d Drain) replicas(ctx context.Context, workload string) int {
	kind, object, _ := strings.Cut(workload, " ")
	namespace, name, _ := strings.Cut(object, "/")
	var wanted *int32
	var err error
	switch kind {
	case "Deployment":
		var o *appsv1.Deployment
		if o, err = d.api.AppsV1().Deployments(namespace).Get(ctx, name, metav1.GetOptions{}); err == nil {
			wanted = o.Spec.Replicas
		}
	case "StatefulSet":
		var o *appsv1.StatefulSet
		if o, err = d.api.AppsV1().StatefulSets(namespace).Get(ctx, name, metav1.GetOptions{}); err == nil {
			wanted = o.Spec.Replicas
		}
	}
	switch {
	case apierrors.IsNotFound(err):
		return 0
	case wanted == nil:
		return math.MaxInt
	}
	return int(*wanted)
}

// Baseline returns the present state, for all later steps.
func (d Drain) Baseline() Baseline {
	b, ready := Baseline{Ready: map[string]int{}}, d.readyPods()
	for _, p := range d.Pods {
		if p.Spec.NodeName != d.node.Name || !Movable(&p) {
			continue
		}
		b.Pods = append(b.Pods, p.UID)
		stranded := slices.ContainsFunc(claims(&p), func(claim string) bool { return slices.Contains(d.LocalClaims, claim) })
		if w := workload(&p); w != "" && !stranded {
			b.Ready[w] = ready[w]
		}
	}
	return b
}

// planDrain takes one ready pod of a workload at a time, so that an app without a PodDisruptionBudget stays up too.
func (d Drain) planDrain(before Baseline, force bool) (evict []*corev1.Pod, waits []string) {
	ready := d.readyPods()
	for _, w := range slices.Sorted(maps.Keys(before.Ready)) {
		if ready[w] < before.Ready[w] && !force {
			waits = append(waits, fmt.Sprintf("%s has %d of %d pods ready", w, ready[w], before.Ready[w]))
		}
	}
	var moving []string // a claim can move only when all its pods have left
	for _, p := range d.Pods {
		// A pod that tolerates the cordon returns after every eviction.
		if p.Spec.NodeName != d.node.Name || !Movable(&p) || (force && !slices.Contains(before.Pods, p.UID)) {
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

func (d Drain) readyPods() map[string]int {
	ready := map[string]int{}
	for _, p := range d.Pods {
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

// Movable excludes finished pods, static pods and those of DaemonSets.
func Movable(p *corev1.Pod) bool {
	owner := metav1.GetControllerOf(p)
	return !finished(p) && (owner == nil || (owner.Kind != "DaemonSet" && owner.Kind != "Node"))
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
