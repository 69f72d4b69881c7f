package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/status"
)

const (
	assessTimeout = 8 * time.Second
	// reportWithin lets the turn reach the hub from a site that goes down with the node.
	reportWithin = 5 * time.Second
)

// ErrWait is in a refusal that the caller should wait out.
var ErrWait = errors.New("the reboot waits")

// Admit decides on `atoll fleet site reboot`. release is for a node that does not reboot after all.
func (s *Site) Admit(ctx context.Context, r session.Request) (notes []string, release func(), err error) {
	var f operation.Facts
	if leads(s.Servers(ctx)) { // a site without quorum is refused, or rebooted by force, without a wait for its API
		f = s.Facts(ctx, operation.Reboot, r.Node)
	}
	notes, err = s.Reboot(ctx, operation.Reboot, r, f)
	return notes, func() {
		if !r.DryRun {
			s.End(context.WithoutCancel(ctx), operation.Reboot) // the session has ended
		}
	}, err
}

// Reboot takes the turn for a reboot, if the facts allow that and the site can spare the node. A site that cannot be
// assessed cannot spare a node.
func (s *Site) Reboot(ctx context.Context, op operation.Name, r session.Request, f operation.Facts) ([]string, error) {
	var objections, notes []string
	state, unknown := s.observe(ctx)
	if unknown != nil {
		objections = []string{"the site's state is unknown: " + unknown.Error()}
	} else {
		objections, notes = state.Assess(r.Node)
	}
	d := operation.Decide(op, f, 0)
	if d.Action == operation.Wait && len(objections) == 0 && !r.Force {
		return nil, remedy.Wrap(fmt.Errorf("%w: %s", ErrWait, d.Reason), "wait for its end; --force reboots the node all the same")
	}
	if d.Reason != "" {
		objections = append(objections, d.Reason)
	}
	if unknown == nil && !r.DryRun && (len(objections) == 0 || r.Force) {
		if err := s.Begin(ctx, op, r.Node, r.Force); err != nil {
			objections = append(objections, err.Error())
		} else if len(state.quorum(r.Node)) > 0 {
			retry.Sleep(ctx, reportWithin)
		}
	}
	if objections = shorten(objections); len(objections) > 0 && !r.Force {
		try := "wait or repair that first; --force reboots the node all the same"
		if len(state.Servers) == 1 && state.Servers[0].Name == r.Node {
			try = "a site with one server is down while that server reboots: choose a quiet time, and add --force"
		}
		return nil, remedy.Wrap(fmt.Errorf("the site cannot spare node %s: %s", r.Node, strings.Join(objections, "; ")), "%s", try)
	}
	for i := range objections {
		objections[i] = "forced, although " + objections[i]
	}
	return slices.Concat(objections, d.Warnings, shorten(notes)), nil
}

// Removal says whether a site can spare a node that is drained first.
type Removal struct {
	State
	Quorum, Objections, Notes []string
}

// AssessRemoval applies the checks of a reboot, but for PodDisruptionBudgets, which a drain obeys pod by pod.
func (s *Site) AssessRemoval(ctx context.Context, node string) (Removal, error) {
	state, err := s.observe(ctx)
	if err != nil {
		return Removal{}, err
	}
	objections := slices.Concat(state.capacity(node), state.volumes(node))
	return Removal{State: state, Quorum: state.quorum(node), Objections: objections, Notes: state.interrupted(node)}, nil
}

// AssessRetirement adds the site's gates and other operations to AssessRemoval.
func (s *Site) AssessRetirement(ctx context.Context, node string) (Removal, error) {
	r, err := s.AssessRemoval(ctx, node)
	d := operation.Decide(operation.Retirement, s.Facts(ctx, operation.Retirement, node), 0)
	if r.Notes = append(d.Warnings, r.Notes...); d.Reason != "" {
		r.Objections = append(r.Objections, d.Reason)
	}
	return r, err
}

func leads(servers []status.Server) bool {
	return slices.ContainsFunc(servers, func(s status.Server) bool { return s.Here && s.Leader })
}

func (s *Site) observe(ctx context.Context) (state State, err error) {
	ctx, cancel := context.WithTimeout(ctx, assessTimeout)
	defer cancel()
	state.Servers = s.Servers(ctx)
	if !leads(state.Servers) {
		return state, errors.New("the datastore has no leader that reaches the hub")
	}
	api, err := s.API()
	if err != nil {
		return state, err
	}
	nodes, nodesErr := api.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	pods, podsErr := api.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	budgets, budgetsErr := api.PolicyV1().PodDisruptionBudgets("").List(ctx, metav1.ListOptions{})
	if err := cmp.Or(nodesErr, podsErr, budgetsErr); err != nil {
		return state, err
	}
	state.Nodes, state.Pods, state.Budgets = nodes.Items, pods.Items, budgets.Items
	state.Budgets = slices.DeleteFunc(state.Budgets, func(b policyv1.PodDisruptionBudget) bool { return isTeams(ctx, api, b.Namespace) })
	state.Volumes, err = s.Volumes(ctx)
	return state, err
}
