package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/session"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/status"
)

const (
	// A node that was told to reboot looks healthy for a while. A Lease keeps a second one from following it, also when
	// the first was the leader.
	rebootLease   = "atoll-reboot"
	rebootHoldFor = 2 * time.Minute
	assessTimeout = 8 * time.Second
)

// Admission decides on reboots, on a server.
type Admission struct {
	API     func() (kubernetes.Interface, error)
	Servers func(context.Context) []status.Server
	Volumes func(context.Context) ([]volumeapi.Volume, error)
	// PowerGate, if set, says why the site's power allows no reboot, or returns "".
	PowerGate func() string
}

// Admit is a Config.Admit. A site that cannot be assessed cannot spare a node.
func (a Admission) Admit(ctx context.Context, r session.Request) (notes []string, release func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, assessTimeout)
	defer cancel()
	if a.PowerGate != nil && !r.Force {
		if reason := a.PowerGate(); reason != "" {
			return nil, nil, remedy.Wrap(fmt.Errorf("node %s is not rebooted: %s", r.Node, reason),
				"wait for mains power; --force reboots the node all the same")
		}
	}
	var objections []string
	release = func() {}
	api, site, err := a.observe(ctx)
	if err != nil {
		objections = []string{"the site's state is unknown: " + err.Error()}
	} else if objections, notes = site.Assess(r.Node); len(objections) == 0 || r.Force {
		if release, err = takeTurn(ctx, api, r, time.Now()); err != nil {
			objections = append(objections, err.Error())
		}
	}
	if objections = shorten(objections); len(objections) > 0 && !r.Force {
		try := "wait or repair that first; --force reboots the node all the same"
		if len(site.Servers) == 1 && site.Servers[0].Name == r.Node {
			try = "a site with one server is down while that server reboots: choose a quiet time, and add --force"
		}
		return nil, nil, remedy.Wrap(fmt.Errorf("the site cannot spare node %s: %s", r.Node, strings.Join(objections, "; ")), "%s", try)
	}
	for i := range objections {
		objections[i] = "forced, although " + objections[i]
	}
	return slices.Concat(objections, shorten(notes)), release, nil
}

func (a Admission) observe(ctx context.Context) (api kubernetes.Interface, s Site, err error) {
	s.Servers = a.Servers(ctx)
	if !slices.ContainsFunc(s.Servers, func(server status.Server) bool { return server.Here && server.Leader }) {
		return nil, s, errors.New("the datastore has no leader that reaches the hub")
	}
	if api, err = a.API(); err != nil {
		return nil, s, err
	}
	nodes, nodesErr := api.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	pods, podsErr := api.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	budgets, budgetsErr := api.PolicyV1().PodDisruptionBudgets("").List(ctx, metav1.ListOptions{})
	if err := cmp.Or(nodesErr, podsErr, budgetsErr); err != nil {
		return nil, s, err
	}
	s.Nodes, s.Pods, s.Budgets = nodes.Items, pods.Items, budgets.Items
	s.Volumes, err = a.Volumes(ctx)
	return api, s, err
}

// takeTurn takes the Lease, unless another node has it. release is never nil.
func takeTurn(ctx context.Context, api kubernetes.Interface, r session.Request, now time.Time) (release func(), err error) {
	release = func() {}
	leases := api.CoordinationV1().Leases(metav1.NamespaceSystem)
	lease, err := leases.Get(ctx, rebootLease, metav1.GetOptions{})
	exists := err == nil
	if apierrors.IsNotFound(err) {
		lease, err = &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: rebootLease}}, nil
	}
	if err != nil {
		return release, fmt.Errorf("other reboots are unknown: %w", err)
	}
	before := lease.Spec
	if before.HolderIdentity != nil && *before.HolderIdentity != r.Node && before.AcquireTime != nil {
		if ago := now.Sub(before.AcquireTime.Time); ago.Abs() < rebootHoldFor {
			return release, fmt.Errorf("node %s began to reboot %s ago, and the next may follow after %s",
				*before.HolderIdentity, ago.Round(time.Second), rebootHoldFor)
		}
	}
	if r.DryRun {
		return release, nil
	}
	lease.Spec = coordinationv1.LeaseSpec{HolderIdentity: &r.Node, AcquireTime: &metav1.MicroTime{Time: now}}
	if exists {
		lease, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
	} else {
		lease, err = leases.Create(ctx, lease, metav1.CreateOptions{})
	}
	if err != nil {
		return release, fmt.Errorf("another reboot may be beginning: %w", err)
	}
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), assessTimeout) // the assessment has ended
		defer cancel()
		lease.Spec = before
		_, _ = leases.Update(ctx, lease, metav1.UpdateOptions{}) // otherwise it expires
	}, nil
}
