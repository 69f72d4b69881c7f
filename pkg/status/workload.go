package status

import (
	"fmt"
	"strings"
)

// Workload is a Deployment, StatefulSet, DaemonSet or other owner of pods that has no ready pod.
type Workload struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Pod       string `json:"pod"`   // the pod that Cause describes
	Cause     string `json:"cause"` // in the words of the kubelet or the scheduler
	// NodeOnly is set when only this node's pods were considered: an agent may not list the others.
	NodeOnly bool `json:"nodeOnly,omitempty"`
}

func (w Workload) ref() string { return strings.Join([]string{w.Kind, w.Namespace, w.Name}, "/") }

func (w Workload) problem() Problem {
	state, where := "is down", ""
	if w.NodeOnly {
		state, where = "has no ready pod on this node", " on a server"
	}
	return Problem{
		Severity: Degraded,
		Text:     fmt.Sprintf("%s %s: %s", w.ref(), state, w.Cause),
		Remedy:   fmt.Sprintf("run `atoll kubectl -n %s describe pod %s`%s", w.Namespace, w.Pod, where),
	}
}
