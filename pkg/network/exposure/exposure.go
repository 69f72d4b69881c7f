// Package exposure decides which LoadBalancer Services a node exposes at its address, and withdraws the addresses of a
// disabled ingress.
package exposure

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/ingress/controller"
	"github.com/atollhq/atoll/pkg/ingress/ingresses"
	"github.com/atollhq/atoll/pkg/network/servicelb"
)

// BalancerAddress returns addr for the Services that own their ports on this node, by servicelb's stored decision.
// A Service of a further network gets its virtual IP instead, which its status lacks if no server had the interface.
func BalancerAddress(addr netip.Addr, networks func() settings.Networks) func(*corev1.Service, *corev1.Node) string {
	return func(svc *corev1.Service, node *corev1.Node) string {
		if settings.WantsNetwork(svc) {
			if _, virtual, err := networks().Place(svc); err == nil && servicelb.OwnsNetworkPorts(svc) {
				return virtual.String()
			}
			return ""
		}
		decision := meta.FindStatusCondition(svc.Status.Conditions, servicelb.Condition)
		_, excluded := node.Labels[corev1.LabelNodeExcludeBalancers]
		if excluded || !servicelb.Ours(svc) || decision == nil ||
			(decision.Reason != servicelb.Assigned && decision.Reason != servicelb.NoLocalEndpoints) {
			return ""
		}
		return addr.String()
	}
}

// Ingress identifies what the ingress controller publishes for a node.
type Ingress struct {
	NodeName   string
	Server     bool
	Agent      kubernetes.Interface
	Controller kubernetes.Interface // used on a server only, as is Gateways
	Gateways   interface{ Withdraw(context.Context) error }
}

// Disabled returns the component that withdraws what an earlier run has published: this node's ports, and on a server
// the addresses of Ingresses and Gateways.
func (i Ingress) Disabled(log *slog.Logger) run.Component {
	withdraw := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		node, err := i.Agent.CoreV1().Nodes().Get(ctx, i.NodeName, metav1.GetOptions{ResourceVersion: "0"})
		if err == nil {
			err = controller.Announce(ctx, i.Agent, node, nil)
		}
		if err == nil && i.Server {
			err = errors.Join(ingresses.Withdraw(ctx, i.Controller), i.Gateways.Withdraw(ctx))
		}
		return err
	}
	return run.Func("no-ingress", func(ctx context.Context, ready func()) error {
		ready()
		for err := withdraw(ctx); err != nil && ctx.Err() == nil; err = withdraw(ctx) {
			log.Debug("ingress addresses not withdrawn yet", "err", err)
			retry.Sleep(ctx, 2*time.Second)
		}
		<-ctx.Done()
		return nil
	})
}
