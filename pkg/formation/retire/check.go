package retire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

// Assessment is what the checks of a reboot and of `atoll member remove` say about a node.
type Assessment struct {
	Quorum     []string // objections that no flag overrides
	Objections []string
	SoleCopies []string // replicated volumes without a current copy elsewhere
	Notes      []string
}

type facts struct {
	Assessment
	maintenance.Drain
	node        *corev1.Node
	nodes       []corev1.Node
	servers     []status.Server
	keys        retired.Keys
	unreachable error
}

func (c *Coordinator) observe(ctx context.Context, node *corev1.Node, nodes []corev1.Node) (f facts, err error) {
	f = facts{node: node, nodes: nodes, servers: c.Site.Servers(ctx)}
	if f.Assessment, err = c.Site.Assess(ctx, node.Name); err != nil {
		return f, fmt.Errorf("check the site: %w", err)
	}
	if f.Drain, err = maintenance.NewDrain(ctx, c.API, node, nodes); err != nil {
		return f, err
	}
	if f.keys, f.unreachable = c.Site.Leave(ctx, node.Name, false); f.unreachable != nil {
		f.keys = retired.Kept
	}
	return f, nil
}

// check returns all obstacles at once. Those that a flag overrides become notes.
func (f facts) check(r Request) (notes []string, err error) {
	var obstacles []error
	object := func(overridden bool, try string, texts ...string) {
		if overridden {
			notes = append(notes, texts...)
		} else if len(texts) > 0 {
			obstacles = append(obstacles, remedy.Wrap(errors.New(strings.Join(texts, "; ")), "%s", try))
		}
	}
	object(false, "switch on or add other servers first; to close the whole site, run `atoll node retire --local` on each node", f.Quorum...)
	for _, n := range f.nodes {
		if n.Name != r.Node && isServer(&n) && Begun(&n) && n.Spec.Unschedulable {
			object(false, "finish that first, or cancel it with `atoll kubectl uncordon "+n.Name+"`", "server "+n.Name+" is being retired")
		}
	}
	votersLeft, named := 0, 0
	for _, s := range f.servers {
		if s.Name == r.Node {
			named++
		} else if s.Role == "voter" || s.State == "alive" { // a learner is promoted to the free seat
			votersLeft++
		}
	}
	if named > 1 {
		object(false, "wait until `atoll member list` shows one of them", "two servers are named "+r.Node)
	}
	if f.unreachable != nil {
		object(r.Unreachable, "switch the node on, unlock it or upgrade it; if the node is dead or has already left, add --unreachable",
			"the keys of "+r.Node+" cannot be destroyed: "+f.unreachable.Error())
	}
	if len(f.LocalClaims) > 0 {
		object(r.AbandonVolumes, "move the data with `atoll volume migrate`, or give it up with --abandon-volumes",
			"only "+r.Node+" has the data of the local volumes "+strings.Join(f.LocalClaims, ", "))
	}
	if len(f.SoleCopies) > 0 {
		object(r.AbandonVolumes, "wait until `atoll volume list` shows more current copies, or give the data up with --abandon-volumes",
			"no other server has a current copy of "+strings.Join(f.SoleCopies, ", "))
	}
	object(r.Force, "wait or repair that first; --force retires the node all the same", f.Objections...)
	for _, p := range f.Pods {
		if p.Spec.NodeName == r.Node && maintenance.Movable(&p) && p.DeletionTimestamp == nil && metav1.GetControllerOf(&p) == nil {
			object(r.Force, "delete such pods, or add --force", "no controller would recreate pod "+p.Namespace+"/"+p.Name)
		}
	}
	if named > 0 && votersLeft < 3 {
		notes = append(notes, "fewer than three servers remain, so the site cannot lose another until you add one")
	}
	err = errors.Join(obstacles...) // only one remedy travels between nodes
	return slices.Concat(notes, f.Notes), remedy.Instead(err, "%s", strings.Join(remedy.All(err), "\n       "))
}
