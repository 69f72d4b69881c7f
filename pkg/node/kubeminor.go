package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
)

// CheckData refuses a binary with Kubernetes 1.minor that must not run on the data of a node with these settings.
func CheckData(cfg config.Config, minor uint) error {
	return minorOnDisk(cfg).Check(kubeminor.Minor(minor))
}

// CheckPublishedFlags reports the flags and feature gates that another node has published and this binary lacks.
func CheckPublishedFlags(summary string) error { return kubeargs.CheckSummary(summary) }

func minorOnDisk(cfg config.Config) kubeminor.Disk {
	paths := layout.New(cfg.DataDir)
	disk := kubeminor.Disk{File: paths.KubernetesMinor, HasRun: paths.KubeletConfig, Agent: cfg.Role == config.Agent}
	if !disk.Agent && cfg.DatastoreEndpoint.IsEmpty() {
		disk.Datastore = paths.Datastore
	}
	return disk
}

func (n *Node) newMinor() *kubeminor.Node {
	minor := &kubeminor.Node{
		Binary: kubeminor.Own(), Disk: minorOnDisk(n.cfg), Restart: errAgain, Log: n.log,
		Emulate: func(minor uint) error { return kubeargs.Emulate(n.cfg, minor) },
	}
	n.advise(minor.Notes)
	return minor
}

func (n *Node) agentMinor() run.Component {
	agent := kubeminor.Agent{Node: n.newMinor(), API: n.asKubelet.Discovery().RESTClient()}
	n.upgrades.UseMinors(agent)
	return agent
}

func (n *Node) serverMinor(site *siteServer) run.Component {
	server := &kubeminor.Server{
		Node: n.newMinor(), Store: kubeminor.Datastore{KV: site.client, Prefix: kubeargs.StoragePrefix(n.cfg)},
		Exclusive: n.upgrades.Exclusive, ReserveRestart: n.upgrades.ReserveRestart, RestartGate: n.restartGate,
		Period: func(ctx context.Context) (time.Duration, error) { return kubeminor.Period(ctx, n.cluster().Versions) },
		Servers: func(ctx context.Context) ([]corev1.Node, error) {
			list, err := n.asController.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: registration.ServerLabel})
			if err != nil {
				return nil, err
			}
			return list.Items, nil
		},
		ConfirmGate: n.confirmGate,
	}
	if n.externalDatastore() {
		server.Store = server.Disk
	}
	n.upgrades.UseMinors(server)
	n.minor.Store(server)
	return server
}

// confirmGate keeps the way back open while a release may still need it. Only the leader knows releases and windows.
func (n *Node) confirmGate(ctx context.Context) string {
	if _, leads := n.sessions.leader(); !leads && !n.externalDatastore() {
		return "the leader decides; see its status"
	}
	if n.verdict.Verdict(ctx).State == status.CannotTrade {
		return "the site cannot trade"
	}
	return cmp.Or(n.siteUpgradeGate(ctx, nil), n.sessions.site.Facts(ctx, operation.Upgrade, "")[operation.Release])
}

func (n *Node) confirmMinor(ctx context.Context, _ struct{}) (kubeminor.Minor, error) {
	server := n.minor.Load()
	if server == nil {
		return 0, errors.New("this node is not a running server")
	}
	return server.Binary, server.Confirm(ctx)
}

func (n *Node) otherNodes() []*corev1.Node {
	return slices.DeleteFunc(slices.Clone(n.peers.Nodes()), func(o *corev1.Node) bool { return o.Name == n.cfg.NodeName })
}
