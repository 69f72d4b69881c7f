package maintenance

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status"
)

// State is what the datastore's leader knows of its site.
type State struct {
	Servers []status.Server
	Nodes   []corev1.Node
	Pods    []corev1.Pod
	Budgets []policyv1.PodDisruptionBudget
	Volumes []volumeapi.Volume
}

// Assess returns why the site cannot spare a node, and what a reboot interrupts all the same.
func (s State) Assess(node string) (objections, notes []string) {
	return slices.Concat(s.quorum(node), s.capacity(node), s.volumes(node), s.budgets(node)), s.interrupted(node)
}

func (s State) quorum(node string) []string {
	voters, left := 0, 0
	var missing []string
	for _, server := range s.Servers {
		if server.Role != "voter" {
			continue
		}
		voters++
		if server.Name != node && server.State == "alive" {
			left++
		} else if server.Name != node {
			missing = append(missing, server.Name)
		}
	}
	switch {
	case left > voters/2:
		return nil
	case len(missing) > 0:
		return []string{fmt.Sprintf("the datastore would lose its quorum, because %s does not answer", strings.Join(missing, ", "))}
	}
	return []string{fmt.Sprintf("the datastore would lose its quorum: %d of %d voters would remain", left, voters)}
}

func (s State) capacity(node string) []string {
	if slices.ContainsFunc(s.Nodes, func(n corev1.Node) bool { return n.Name != node && !n.Spec.Unschedulable && nodeReady(n) }) {
		return nil
	}
	return []string{"no other node is ready for pods"}
}

func nodeReady(n corev1.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// volumes objects where fewer than two current copies would remain, because writes need two. A volume that is
// tied to a server stops with that server, as a local-path volume does.
func (s State) volumes(node string) (objections []string) {
	for _, v := range s.Volumes {
		here, elsewhere := false, 0
		for _, c := range v.Copies {
			if c.State == volumeapi.Current && c.Node == node {
				here = true
			} else if c.State == volumeapi.Current {
				elsewhere++
			}
		}
		if here && elsewhere < 2 && v.Claim != "" && v.TiedTo == "" {
			objections = append(objections, fmt.Sprintf("volume %s/%s would have %d of the 2 current copies that it needs", v.Namespace, v.Claim, elsewhere))
		}
	}
	return objections
}

func (s State) budgets(node string) (objections []string) {
	for _, b := range s.Budgets {
		selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		if err != nil { // the API server has validated it
			continue
		}
		here := 0
		for _, p := range s.Pods {
			if p.Namespace == b.Namespace && p.Spec.NodeName == node && isReady(&p) && selector.Matches(labels.Set(p.Labels)) {
				here++
			}
		}
		if here > int(b.Status.DisruptionsAllowed) {
			objections = append(objections, fmt.Sprintf("PodDisruptionBudget %s/%s allows %d of its pods to stop, and %d would",
				b.Namespace, b.Name, b.Status.DisruptionsAllowed, here))
		}
	}
	return objections
}

// maxNotes keeps the notes within the size of a header.
const maxNotes = 12

// interrupted names the workloads whose ready pods are all on the node.
func (s State) interrupted(node string) (notes []string) {
	elsewhere := map[string]bool{}
	for _, p := range s.Pods {
		kind, name := "Pod", p.Name
		if owner := metav1.GetControllerOf(&p); owner != nil {
			kind, name = owner.Kind, owner.Name
		}
		if hash := p.Labels["pod-template-hash"]; kind == "ReplicaSet" && hash != "" {
			kind, name = "Deployment", strings.TrimSuffix(name, "-"+hash)
		}
		if workload := kind + " " + p.Namespace + "/" + name; isReady(&p) {
			elsewhere[workload] = elsewhere[workload] || p.Spec.NodeName != node
		}
	}
	for _, workload := range slices.Sorted(maps.Keys(elsewhere)) {
		if !elsewhere[workload] {
			notes = append(notes, workload+" runs only on "+node+" and is interrupted")
		}
	}
	return notes
}

func shorten(lines []string) []string {
	if len(lines) > maxNotes {
		return append(lines[:maxNotes:maxNotes], fmt.Sprintf("and %d more", len(lines)-maxNotes))
	}
	return lines
}

// Problem says why no node may be touched. Risks that a reboot does not add to, such as a late backup, delay no patch.
func Problem(nodes []corev1.Node, trade status.Trade, volumes []volumeapi.Volume) error {
	for _, n := range nodes {
		if !nodeReady(n) {
			return fmt.Errorf("%s is not ready", n.Name)
		}
	}
	for _, r := range trade.Reasons {
		down := trade.State == status.CannotTrade && r.Cause != status.NoApps
		if down || slices.Contains([]status.TradeCause{status.NotAssessed, status.ServersMissing, status.ServerUnfit, status.CheckUnsteady}, r.Cause) {
			return errors.New(r.Text)
		}
	}
	for _, v := range volumes {
		for _, c := range v.Copies {
			if c.State != volumeapi.Current && v.Claim != "" && v.TiedTo == "" {
				return fmt.Errorf("the copy of volume %s/%s on %s is not current", v.Namespace, v.Claim, c.Node)
			}
		}
	}
	return nil
}
