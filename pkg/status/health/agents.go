package health

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/status"
)

// agentProblems reports, on a server, the agents that are not Ready. The verdict names the servers.
func (c Cluster) agentProblems(ctx context.Context) (out []status.Problem) {
	if c.Controller == nil {
		return nil
	}
	nodes, err := c.Controller.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0", LabelSelector: "!" + registration.ServerLabel})
	if err != nil {
		return nil // Problems has just read this node from the same API
	}
	for i := range nodes.Items {
		if p, troubled := agentProblem(&nodes.Items[i]); troubled {
			out = append(out, p)
		}
	}
	return out
}

func agentProblem(node *corev1.Node) (p status.Problem, troubled bool) {
	p.Severity = status.Degraded
	if node.Spec.Unschedulable { // somebody works on it
		p.Severity = status.Note
	}
	for _, c := range node.Status.Conditions {
		switch {
		case c.Type != corev1.NodeReady || c.Status == corev1.ConditionTrue:
		case c.Status == corev1.ConditionUnknown:
			p.Text = "agent " + node.Name + " is down: it has stopped reporting"
			p.Remedy = "check the power and the cable of " + node.Name + "; if it is gone for good, run `atoll kubectl delete node " + node.Name + "`"
			return p, true
		default:
			p.Text, p.Remedy = "agent "+node.Name+" is not Ready: "+c.Message, "run `sudo atoll status` on "+node.Name
			return p, true
		}
	}
	return p, false
}
