package health

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// Cluster is a node's view of the Kubernetes API. A client is nil until the node has connected, and checks that need it
// report nothing.
type Cluster struct {
	NodeName   string
	Kubelet    kubernetes.Interface
	Controller kubernetes.Interface // servers only
	Versions   dynamic.Interface    // reads the ClusterVersion; servers with the built-in datastore only
	// Correct replaces the stored readiness of pods by what the node observes while writes fail. It may be nil.
	Correct func([]corev1.Pod)
}

func (c Cluster) correct(pods []corev1.Pod) {
	if c.Correct != nil {
		c.Correct(pods)
	}
}

// Problems returns what the API shows to be wrong with this node, the agents and the site's version. It also fills in
// r.Pods and the versions of r.Servers.
func (c Cluster) Problems(ctx context.Context, r *status.Report) []status.Problem {
	if c.Kubelet == nil {
		return nil
	}
	node, err := c.Kubelet.CoreV1().Nodes().Get(ctx, c.NodeName, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil {
		return []status.Problem{{Severity: status.Failing, Text: fmt.Sprintf("the Kubernetes API does not know this node: %v", err), Remedy: "if components are still starting, wait; running pods are not affected"}}
	}
	var out []status.Problem
	for _, cond := range node.Status.Conditions {
		if cond.Type == corev1.NodeReady && cond.Status != corev1.ConditionTrue {
			out = append(out, status.Problem{Severity: status.Failing, Text: "the node is not Ready: " + cond.Message, Remedy: "see `atoll status --verbose`; `" + config.InstalledService(config.ServiceFile).Log() + "` has the details"})
		}
		if cond.Type != corev1.NodeReady && cond.Status == corev1.ConditionTrue {
			out = append(out, status.Problem{Severity: status.Degraded, Text: fmt.Sprintf("%s: %s", cond.Type, cond.Message), Remedy: "free the resource that is short, or move pods away; no new pods are scheduled here until then"})
		}
	}
	if node.Spec.Unschedulable {
		out = append(out, status.Problem{Severity: status.Note, Text: "the node is cordoned: no new pods are scheduled here", Remedy: "`atoll kubectl uncordon " + node.Name + "` when work on it is done"})
	}
	pods, err := c.Kubelet.CoreV1().Pods("").List(ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("spec.nodeName", c.NodeName).String(), ResourceVersion: "0",
	})
	if err == nil {
		c.correct(pods.Items)
		r.Pods = countPods(pods.Items)
	}
	return slices.Concat(out, c.agentProblems(ctx), c.versionProblems(ctx, r))
}

func countPods(pods []corev1.Pod) *status.Pods {
	var p status.Pods
	for _, pod := range pods {
		switch pod.Status.Phase {
		case corev1.PodSucceeded:
			continue
		case corev1.PodFailed:
			p.Failed++
			continue
		case corev1.PodRunning:
			p.Running++
		case corev1.PodPending, corev1.PodUnknown:
			p.Waiting++
		}
		if !podReady(&pod) && len(p.NotReady) < 10 {
			p.NotReady = append(p.NotReady, pod.Namespace+"/"+pod.Name)
		}
	}
	return &p
}

func podReady(pod *corev1.Pod) bool {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

// versionProblems reports a stalled upgrade and nodes that run different versions, and fills in the versions of
// r.Servers.
func (c Cluster) versionProblems(ctx context.Context, r *status.Report) (out []status.Problem) {
	if c.Controller == nil || c.Versions == nil {
		return nil
	}
	if p := rolling.Problem(ctx, c.Versions); p != nil {
		out = append(out, *p)
	}
	nodes, err := c.Controller.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return out
	}
	versions := map[string]string{}
	for _, node := range nodes.Items {
		if v := node.Annotations[rolling.VersionAnnotation]; v != "" {
			versions[node.Name] = v
		}
	}
	for i := range r.Servers {
		r.Servers[i].Version = versions[r.Servers[i].Name]
	}
	if text := otherVersions(versions, r.Version); text != "" {
		out = append(out, status.Problem{Severity: status.Note, Text: "other nodes run another version of atoll: " + text, Remedy: "wait if the site is being upgraded or a node is off; else upgrade it again"})
	}
	return out
}

// otherVersions lists the nodes that do not run the version own.
func otherVersions(versions map[string]string, own string) string {
	var others []string
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		if versions[name] != own {
			others = append(others, name+" "+versions[name])
		}
	}
	return strings.Join(others, ", ")
}
