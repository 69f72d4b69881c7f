package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
	"github.com/atollhq/atoll/pkg/version"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate"
	"github.com/atollhq/atoll/pkg/volume/migrate/order"
)

// addMigrationOrders adds what carries out the site's VolumeMigration. A site without replicated volumes answers too,
// or it would fail the fleet's rollout.
func (n *Node) addMigrationOrders(g *run.Group, site *siteServer, own *run.Handle) (migrate.Turns, error) {
	cfg, err := clientcmd.BuildConfigFromFlags("", n.paths.AdminKubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", n.paths.AdminKubeconfig, err)
	}
	cfg.QPS, cfg.Burst = 50, 100
	orders := &order.Controller{Gate: n.migrationGate, Log: n.log}
	if orders.Orders, err = dynamic.NewForConfig(cfg); err != nil {
		return nil, err
	}
	if orders.Client, err = kubernetes.NewForConfig(cfg); err != nil {
		return nil, err
	}
	orders.Local = n.localByDefault(orders.Client)
	follow := election.FollowConfig{Name: "volume-migration", Leads: func() bool { return true }, Confirm: func(context.Context) error { return nil }}
	if !n.externalDatastore() {
		follow.Leads, follow.Confirm = site.leads.Settled, site.leads.Confirm
	}
	g.Add(election.Follow(follow, orders.Run, n.log), run.Needs(own), run.Restartable())
	return migrationTurns{n, operation.Migration, orders}, nil
}

// localByDefault returns nil for a site that has no class to move such claims to.
func (n *Node) localByDefault(client kubernetes.Interface) func(context.Context, []corev1.PersistentVolumeClaim) ([]corev1.PersistentVolumeClaim, error) {
	if !n.hasAutomaticClass() {
		return nil
	}
	volumes, nodes := n.informers.Core().V1().PersistentVolumes(), n.informers.Core().V1().Nodes()
	objects := claims.Objects{Volumes: volumes.Lister(), Nodes: nodes.Lister()}
	return func(ctx context.Context, all []corev1.PersistentVolumeClaim) ([]corev1.PersistentVolumeClaim, error) {
		if !volumes.Informer().HasSynced() || !nodes.Informer().HasSynced() {
			return nil, errors.New("the server is starting")
		}
		return migrate.LocalByDefault(ctx, client, objects, all)
	}
}

// migrationGate says why the site's windows, its hold, its power or another operation let no app stop, or returns "".
func (n *Node) migrationGate(ctx context.Context, labels map[string]string) string {
	// An older server would stop the app for the whole copy, whatever the window says.
	return cmp.Or(n.mixedVersions(), n.windowGate(ctx, labels), n.sessions.site.SwapGate(ctx, operation.Migration))
}

// mixedVersions names a server that runs another version, or returns "".
func (n *Node) mixedVersions() string {
	for _, node := range n.otherNodes() {
		if claims.IsServer(node) && node.Annotations[rolling.VersionAnnotation] != version.Version {
			return "server " + node.Name + " runs another version of atoll"
		}
	}
	return ""
}

// migrationTurns implements migrate.Turns.
type migrationTurns struct {
	n      *Node
	op     operation.Name
	orders *order.Controller // nil for a restore, which no VolumeMigration orders
}

func (t migrationTurns) Postponed(ctx context.Context, ordered bool) string {
	if ordered {
		return t.orders.Postponed(ctx)
	}
	return t.n.sessions.site.SwapGate(ctx, t.op)
}

func (t migrationTurns) Begin(ctx context.Context) error {
	return t.n.sessions.site.Begin(ctx, t.op, t.n.cfg.NodeName, false)
}

func (t migrationTurns) End(ctx context.Context) { t.n.sessions.site.End(ctx, t.op) }

func (t migrationTurns) Closed(ctx context.Context) bool {
	return t.n.verdict.Verdict(ctx).State == status.CannotTrade
}
