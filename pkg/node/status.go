package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/internal/nodeip"
	"github.com/atollhq/atoll/pkg/pki"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/version"
)

// startPatience is how long a component may take before that is a problem of its own.
const startPatience = time.Minute

// statusPage is the component that answers `atoll status`. It comes first and needs nothing, so that it can tell about a node
// that does not get any further.
func (n *Node) statusPage(began time.Time) run.Component {
	return status.New(StatusSocket, func(ctx context.Context) status.Report {
		r := n.report(ctx, began)
		// These are about the site. They are not in report, by which an upgrade assesses this node alone.
		r.Down = n.downWorkloads(ctx)
		if r.Healthy {
			r.Problems = append(r.Problems, n.heartbeatProblems(ctx)...)
		}
		r.Conclude()
		return r
	}, n.onSocket(), n.log)
}

// ails is why this node does not do its work; empty when it does.
func (n *Node) ails() string { return worst(n.report(context.Background(), time.Time{}).Problems) }

// worst is the first problem that keeps a node from its work; empty without one.
func worst(problems []status.Problem) string {
	for _, p := range problems {
		if p.Severity == status.Failing {
			return p.Text
		}
	}
	return ""
}

func (n *Node) report(ctx context.Context, began time.Time) status.Report {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	r := status.Report{
		Node: n.cfg.NodeName, Role: string(n.cfg.Role), Version: version.Version,
		Since: began, Now: time.Now(), Components: n.components(),
	}
	if n.addr.IsValid() {
		r.Address = n.addr.String()
	} else {
		r.Problems = append(r.Problems, status.FromError(status.Failing, fmt.Errorf("waiting for the network: %w", nodeip.ErrNoAddress)))
	}
	r.Problems = append(r.Problems, DiskProblems(n.cfg.DataDir)...)
	for _, p := range n.pkiProblems() {
		r.Problems = append(r.Problems, status.Problem{Severity: status.Degraded, Text: p.Text, Remedy: p.Remedy})
	}
	r.Problems = append(r.Problems, status.OfComponents(r.Components, r.Now, startPatience)...)
	n.mu.Lock()
	sources, host := slices.Clone(n.troubles), n.host
	n.mu.Unlock()
	r.Manifests = n.manifestFiles()
	r.Shared, r.Clock = n.vip.status(), n.clockStatus()
	n.mu.Lock()
	servers := n.servers
	n.mu.Unlock()
	if servers != nil {
		r.Servers = servers(ctx)
	}
	r.Problems = append(r.Problems, sourceProblems(sources, r.Servers)...)
	if _, ok := nodeip.DefaultRouteAddress(netip.Addr{}); !ok {
		r.Problems = append(r.Problems, status.Problem{Severity: status.Note, Text: "there is no default route: nothing outside the LAN is reachable", Remedy: "check the router and its cable if the site should be online"})
	}
	r.Problems = append(r.Problems, n.clusterProblems(ctx, &r)...)
	r.Problems = append(r.Problems, host...)
	r.Conclude()
	return r
}

// trouble is somebody who has something to say on the status page.
type trouble struct {
	severity status.Severity
	ask      func() []error
}

// trouble adds somebody who is asked for what works only in part.
func (n *Node) trouble(sources ...func() []error) { n.ask(status.Degraded, sources...) }

// advise adds somebody who is asked for what works, and might one day not.
func (n *Node) advise(sources ...func() []error) { n.ask(status.Note, sources...) }

func (n *Node) ask(severity status.Severity, sources ...func() []error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, source := range sources {
		n.troubles = append(n.troubles, trouble{severity, source})
	}
}

// manifestFiles tells how the files of the manifests are doing.
func (n *Node) manifestFiles() []status.Manifest {
	n.mu.Lock()
	site := n.site
	n.mu.Unlock()
	if site == nil {
		return nil
	}
	var out []status.Manifest
	for _, f := range site.Status() {
		out = append(out, status.Manifest{Path: f.Path, State: string(f.State), Objects: f.Objects, Since: f.Since, Warnings: f.Warnings})
	}
	return out
}

// components lists all parts, those of a joined agent in the place of the part that runs them.
func (n *Node) components() []run.Status {
	parts := n.group.Status()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.member != nil {
		parts = append(parts, n.member.Status()...)
	}
	return parts
}

func (n *Node) pkiProblems() []pki.Problem {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pkiNow
}

// clusterProblems asks the API about this node and its pods.
func (n *Node) clusterProblems(ctx context.Context, r *status.Report) []status.Problem {
	n.mu.Lock()
	client := n.asKubelet
	n.mu.Unlock()
	if client == nil {
		return nil
	}
	node, err := client.CoreV1().Nodes().Get(ctx, n.cfg.NodeName, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil {
		return []status.Problem{{Severity: status.Failing, Text: fmt.Sprintf("the Kubernetes API does not know this node: %v", err), Remedy: "if components are still starting, wait; running pods are not affected"}}
	}
	var out []status.Problem
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue {
			out = append(out, status.Problem{Severity: status.Failing, Text: "the node is not Ready: " + c.Message, Remedy: "see `atoll status --verbose`; `" + config.InstalledService(config.ServiceFile).Log() + "` has the details"})
		}
		if c.Type != corev1.NodeReady && c.Status == corev1.ConditionTrue {
			out = append(out, status.Problem{Severity: status.Degraded, Text: fmt.Sprintf("%s: %s", c.Type, c.Message), Remedy: "free the resource that is short, or move pods away; no new pods are scheduled here until then"})
		}
	}
	if node.Spec.Unschedulable {
		out = append(out, status.Problem{Severity: status.Note, Text: "the node is cordoned: no new pods are scheduled here", Remedy: "`atoll kubectl uncordon " + node.Name + "` when work on it is done"})
	}
	pods, err := client.CoreV1().Pods("").List(ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("spec.nodeName", n.cfg.NodeName).String(), ResourceVersion: "0",
	})
	if err == nil {
		r.Pods = countPods(pods.Items)
	}
	return append(out, n.versionProblems(ctx, r)...)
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
