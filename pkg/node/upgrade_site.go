package node

import (
	"context"
	"fmt"
	"net/http"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/network/egress"
	"github.com/atollhq/atoll/pkg/node/backup"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// addClusterVersion adds what brings all boxes to the version that the site's ClusterVersion names.
func (n *Node) addClusterVersion(g *run.Group, site *siteServer, plan backup.Plan, own *run.Handle) error {
	cfg, err := clientcmd.BuildConfigFromFlags("", n.paths.ControllerKubeconfig)
	if err != nil {
		return fmt.Errorf("read %s: %w", n.paths.ControllerKubeconfig, err)
	}
	versions, err := dynamic.NewForConfig(cfg)
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.versions = versions
	n.mu.Unlock()
	controller := &rolling.Controller{
		Versions: versions, API: n.asController, Client: status.Client(StatusSocket), Here: n.upgrades.OpenBinary, Shelf: n.upgrades.Shelf(), Log: n.log,
		Download: &http.Client{Transport: &egress.Transport{Policy: n.egress}}, Downloads: n.upgrades.Downloads(),
		Report: func(ctx context.Context) (status.Report, error) { return status.Ask(ctx, StatusSocket) },
		Save: func(ctx context.Context) error {
			_, err := n.snapshotMaker(site, plan).Save(ctx, rolling.Snapshot)
			return err
		},
		Hub: func(sum string) (from rolling.Source, ok bool) {
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.hubPrograms == nil {
				return from, false
			}
			return n.hubPrograms(sum), true
		},
		Gate: n.siteUpgradeGate,
		Online: func() bool {
			n.mu.Lock()
			online := n.hubOnline
			n.mu.Unlock()
			return online != nil && online()
		},
	}
	n.staging = controller.Stager(n.stager)
	g.Add(election.Follow(election.FollowConfig{
		Name: "cluster-version", Leads: site.leads.Settled, Confirm: site.leads.Confirm,
	}, controller.Run, n.log), run.Needs(own), run.Restartable())
	return nil
}

// siteUpgradeGate is restartGate with the windows and the hold of a site that has a hub.
func (n *Node) siteUpgradeGate(ctx context.Context, labels map[string]string) string {
	if reason := n.windowGate(ctx, labels); reason != "" {
		return reason
	}
	return n.restartGate(ctx)
}

// windowGate says why the windows or the hold of a site with a hub postpone the app that labels name, or returns "".
func (n *Node) windowGate(ctx context.Context, labels map[string]string) string {
	n.mu.Lock()
	gate := n.upgradeGate
	n.mu.Unlock()
	if gate == nil {
		return ""
	}
	return gate(ctx, labels)
}

// restartGate says why power, volumes or another operation allow no server to restart now, or returns "".
func (n *Node) restartGate(ctx context.Context) string {
	noSpare := ""
	if n.volumes != nil {
		noSpare = n.volumes.UpgradeGate(ctx)
	}
	return n.sessions.site.UpgradeGate(ctx, noSpare)
}
