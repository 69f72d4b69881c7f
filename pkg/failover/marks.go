package failover

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// PromiseAnnotation on a Node says after how long without contact the server freezes its stateful pods: "12s" or "2s".
const PromiseAnnotation = "atoll.dev/freezes-after"

const serverLabel = "node-role.kubernetes.io/control-plane"

// marks is all that the decision stores, in the Node. A new leader goes on from there.
type marks struct {
	quiet   bool       // unfit.SilentKey
	aside   bool       // unfit.Taint
	mark    unfit.Mark // zero unless aside
	vacated bool       // unfit.VacatedTaint
	out     bool       // lostTaint
	poor    bool       // poorTaint
}

// lostTaint makes Kubernetes evict all pods and release their volumes. With another value it is a person's, and stays.
func lostTaint() corev1.Taint {
	taint := unfit.VacatedTaint()
	taint.Effect = corev1.TaintEffectNoExecute
	return taint
}

// poorTaint sends new pods to a server that is back at work but still sick only if no other can take them.
func poorTaint() corev1.Taint {
	return corev1.Taint{Key: unfit.Key, Effect: corev1.TaintEffectPreferNoSchedule}
}

func sameTaint(a corev1.Taint) func(corev1.Taint) bool {
	return func(b corev1.Taint) bool { return a.MatchTaint(&b) && a.Value == b.Value }
}

func marksOf(node *corev1.Node) marks {
	return marks{
		quiet: unfit.Silent(node), aside: unfit.Aside(node), mark: unfit.Of(node), vacated: unfit.Vacated(node),
		out: slices.ContainsFunc(node.Spec.Taints, sameTaint(lostTaint())), poor: slices.ContainsFunc(node.Spec.Taints, sameTaint(poorTaint())),
	}
}

// markPatch replaces a Node's marks, unless the Node has changed since it was read.
type markPatch struct {
	Metadata struct {
		ResourceVersion string             `json:"resourceVersion"`
		Annotations     map[string]*string `json:"annotations"`
	} `json:"metadata"`
	Spec struct {
		Taints []corev1.Taint `json:"taints"`
	} `json:"spec"`
}

func (m marks) patch(node *corev1.Node) (p markPatch) {
	p.Metadata.ResourceVersion = node.ResourceVersion
	p.Metadata.Annotations = map[string]*string{unfit.Key: nil, unfit.SilentKey: nil}
	if m.aside {
		p.Metadata.Annotations[unfit.Key] = new(m.mark.Encode())
	}
	if m.quiet {
		p.Metadata.Annotations[unfit.SilentKey] = new("true")
	}
	p.Spec.Taints = slices.Clone(node.Spec.Taints)
	set := func(taint corev1.Taint, wanted bool) {
		p.Spec.Taints = slices.DeleteFunc(p.Spec.Taints, sameTaint(taint))
		if wanted {
			p.Spec.Taints = append(p.Spec.Taints, taint)
		}
	}
	set(unfit.Taint(), m.aside)
	set(unfit.VacatedTaint(), m.vacated)
	set(lostTaint(), m.out)
	set(poorTaint(), m.poor)
	return p
}

func takenOutByPerson(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool {
		return t.Key == corev1.TaintNodeOutOfService && t.Value != lostTaint().Value
	})
}

// promiseOf returns 0 for a node that has promised nothing.
func promiseOf(node *corev1.Node) time.Duration {
	promise, _ := time.ParseDuration(node.Annotations[PromiseAnnotation])
	return max(0, promise)
}

func readiness(node *corev1.Node) corev1.ConditionStatus {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status
		}
	}
	return corev1.ConditionUnknown
}
