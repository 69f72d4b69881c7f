// Package maintenance makes the operations that disturb nodes take turns. It gathers a server's facts for the table in
// internal/contract/operation, keeps the site's turn in a Lease, says whether a node can be spared, and drains nodes.
//
// An operation takes the turn for one node, and needs nothing from another operation while it holds the turn. A turn
// that is not renewed expires, so a crash blocks the site for two minutes at most.
package maintenance

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/rekey"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status"
)

// UpgradePath, on the status socket, answers with the operation.Decision for a manual upgrade.
const UpgradePath = "/v1/maintenance/upgrade"

// Site is one node's view of its site. It implements operation.Site.
type Site struct {
	Node    string
	API     func() (kubernetes.Interface, error) // fails on an agent
	Servers func(context.Context) []status.Server
	Volumes func(context.Context) ([]volumeapi.Volume, error)
	Rekey   func(context.Context) (rekey.Status, error)
	// PowerGate says why the site's power allows no change, or returns "".
	PowerGate  func() string
	LowBattery func() bool
	// Upgrading reports whether this node is about to restart, or tries a new binary.
	Upgrading func() bool

	watched atomic.Pointer[coordinationv1.Lease]
	fleet   atomic.Pointer[func(context.Context) operation.Facts]
}

// UseFleet implements operation.Site.
func (s *Site) UseFleet(facts func(context.Context) operation.Facts) { s.fleet.Store(&facts) }

// Turn implements operation.Site.
func (s *Site) Turn() operation.Turn { return turnOf(s.watched.Load()) }

// Disturbed implements operation.Site.
func (s *Site) Disturbed() string {
	if t := s.Turn(); time.Since(t.Since) < operation.OverdueAfter {
		return t.String()
	}
	if s.LowBattery() {
		return "the low battery of the UPS"
	}
	return ""
}

// UnderWay implements operation.Site.
func (s *Site) UnderWay(ctx context.Context) operation.Facts { return s.underWay(ctx, "", "") }

func (s *Site) underWay(ctx context.Context, op operation.Name, node string) operation.Facts {
	f := rival(s.Turn(), op, node)
	// A rekey that is stuck may need a reboot or a retirement to go on.
	if r, _ := s.Rekey(ctx); r.Active() && !r.Stuck { // with an error comes the last known status
		f[operation.Rekey] = "the site is replacing its keys"
	}
	return f
}

// Facts returns what an operation on a node has to consider. Without a node, the runs of all nodes count.
func (s *Site) Facts(ctx context.Context, op operation.Name, node string) operation.Facts {
	ctx, cancel := context.WithTimeout(ctx, assessTimeout)
	defer cancel()
	f := s.underWay(ctx, op, node)
	f[operation.Battery], f[operation.Run] = s.PowerGate(), s.runOn(ctx, node)
	if fleet := s.fleet.Load(); fleet != nil {
		maps.Copy(f, (*fleet)(ctx))
	}
	return f
}

// runOn finds no run while the API fails. No node is drained or admitted to a reboot then.
func (s *Site) runOn(ctx context.Context, node string) string {
	api, err := s.API()
	if err != nil {
		return ""
	}
	pods, err := api.CoreV1().Pods("").List(ctx, metav1.ListOptions{LabelSelector: operation.RunLabel})
	if err != nil {
		return ""
	}
	for _, p := range pods.Items {
		if !finished(&p) && p.DeletionTimestamp == nil && (node == "" || node == p.Spec.NodeName) {
			return "run " + p.Labels[operation.RunLabel] + " is under way"
		}
	}
	return ""
}

func finished(p *corev1.Pod) bool {
	return p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
}

// UpgradeGate says why no further node may begin the upgrade to a ClusterVersion, or returns "". noSpare says why the
// volumes cannot spare a server. Releases do not count: the upgrade has waited for them before its activation, and is
// one of them now.
func (s *Site) UpgradeGate(ctx context.Context, noSpare string) string {
	f := s.UnderWay(ctx)
	f[operation.Battery], f[operation.NoSpare] = s.PowerGate(), noSpare
	return operation.Decide(operation.Upgrade, f, 0).Reason
}

// SwapGate says why this server may not stop an app to move its claim, for a migration or a restore, or returns "". The
// window and the hold do not count, because they bind only a migration that the fleet has ordered.
func (s *Site) SwapGate(ctx context.Context, op operation.Name) string {
	f := s.underWay(ctx, op, s.Node)
	f[operation.Battery], f[operation.Run] = s.PowerGate(), s.runOn(ctx, "")
	return operation.Decide(op, f, 0).Reason
}

// ManualUpgrade decides on the next node of `atoll upgrade`.
func (s *Site) ManualUpgrade(ctx context.Context) operation.Decision {
	return operation.Decide(operation.ManualUpgrade, s.Facts(ctx, operation.Upgrade, ""), 0)
}
