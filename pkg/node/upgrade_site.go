package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// addClusterVersion adds what brings all boxes to the version that the site's ClusterVersion names.
func (n *Node) addClusterVersion(g *run.Group, site *siteServer, plan snapshotPlan, own *run.Handle) error {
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
		Versions: versions, API: n.asController, Client: status.Client(StatusSocket), Here: n.upgrades.program, Shelf: n.upgrades.shelf, Log: n.log,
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
		Online: func() bool {
			n.mu.Lock()
			online := n.hubOnline
			n.mu.Unlock()
			return online != nil && online()
		},
	}
	g.Add(election.Follow(election.FollowConfig{
		Name: "cluster-version", Leads: site.leads.Settled, Confirm: site.leads.Confirm,
	}, controller.Run, n.log), run.Needs(own), run.Restartable())
	return nil
}

// versionProblems says why the site does not run the version that it is to run, and when its boxes run different ones. It notes that of each server in the report.
func (n *Node) versionProblems(ctx context.Context, r *status.Report) (out []status.Problem) {
	n.mu.Lock()
	client, versions := n.asController, n.versions
	n.mu.Unlock()
	if client == nil || versions == nil {
		return nil
	}
	if p := rolling.Problem(ctx, versions); p != nil {
		out = append(out, *p)
	}
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return out
	}
	runs := map[string]string{}
	for _, node := range nodes.Items {
		if v := node.Annotations[rolling.VersionAnnotation]; v != "" {
			runs[node.Name] = v
		}
	}
	for i := range r.Servers {
		r.Servers[i].Version = runs[r.Servers[i].Name]
	}
	if text := otherVersions(runs, r.Version); text != "" {
		out = append(out, status.Problem{Severity: status.Note, Text: "other nodes run another version of atoll: " + text, Remedy: "wait if the site is being upgraded or a node is off; else upgrade it again"})
	}
	return out
}

// otherVersions lists boxes that run another version than this one.
func otherVersions(runs map[string]string, own string) string {
	var others []string
	for _, name := range slices.Sorted(maps.Keys(runs)) {
		if runs[name] != own {
			others = append(others, name+" "+runs[name])
		}
	}
	return strings.Join(others, ", ")
}
