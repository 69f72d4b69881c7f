package hostnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	coreinformers "k8s.io/client-go/informers/core/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/hostnet/firewall"
)

// admit turns a reconcile of the host's firewall into a check, and keeps its blocks for the status.
func (k *Keeper) admit(id ID, reconcile func(context.Context) ([]string, []firewall.Block, error)) repairFunc {
	return func(ctx context.Context) (repaired []string, err error) {
		opened, blocks, err := reconcile(ctx)
		for _, chain := range opened {
			repaired = append(repaired, "the accept rules for pods in "+chain)
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		if !slices.Equal(blocks, k.blocks[id]) {
			for _, block := range firewall.Explain(blocks) {
				k.cfg.Ledger.log.Warn("the host's firewall drops traffic", "err", block, "try", remedy.Of(block))
			}
		}
		k.blocks[id] = blocks
		return repaired, err
	}
}

// Problems returns the traffic that the site depends on and the host's firewall drops.
func (k *Keeper) Problems() []error { return k.blocked(true) }

// Notes returns the other traffic that the host's firewall drops, and the virtual IPs that have expired.
func (k *Keeper) Notes() []error { return append(k.blocked(false), k.lapses()...) }

// BlocksServices reports whether the site publishes ports on the LAN, and the host's firewall drops all their traffic.
// Ingresses count if there are other nodes, whose proxies reach this node's pods from the LAN.
func (k *Keeper) BlocksServices() bool {
	k.mu.Lock()
	blocked := slices.ContainsFunc(k.blocks[Firewall], func(b firewall.Block) bool { return b.Need == firewall.Published })
	k.mu.Unlock()
	return blocked && (k.cfg.Needs(firewall.Published) || (k.cfg.Needs(firewall.Peers) && k.cfg.Needs(firewall.Ingress)))
}

func (k *Keeper) blocked(needed bool) (errs []error) {
	k.mu.Lock()
	blocks := slices.Concat(k.blocks[Firewall], k.blocks[LegacyFirewall])
	k.mu.Unlock()
	blocks = slices.DeleteFunc(blocks, func(b firewall.Block) bool { return k.cfg.Needs(b.Need) != needed })
	for _, err := range firewall.Explain(blocks) {
		errs = append(errs, fmt.Errorf("host firewall: %w", err))
	}
	return errs
}

// SiteNeeds returns a Config.Needs. The caller starts the informers.
func SiteNeeds(core coreinformers.Interface) func(firewall.Need) bool {
	nodes, services, pods := core.Nodes().Lister(), core.Services().Lister(), core.Pods().Lister()
	return func(need firewall.Need) bool {
		switch need {
		case firewall.Peers:
			all, _ := nodes.List(labels.Everything()) // listers do not fail
			return len(all) != 1                      // an empty cache may be the firewall's doing
		case firewall.Published, firewall.PublishedNearby:
			allServices, _ := services.List(labels.Everything())
			allPods, _ := pods.List(labels.Everything())
			return slices.ContainsFunc(allPods, hasHostPort) || slices.ContainsFunc(allServices, func(s *corev1.Service) bool {
				onMainLAN := s.Annotations[settings.NetworkAnnotation] == ""
				return onMainLAN && (s.Spec.Type == corev1.ServiceTypeLoadBalancer || s.Spec.Type == corev1.ServiceTypeNodePort)
			})
		case firewall.Ingress:
			return listens("80") || listens("443")
		default:
			return need == firewall.Always
		}
	}
}

func hasHostPort(pod *corev1.Pod) bool {
	return !pod.Spec.HostNetwork && slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool {
		return slices.ContainsFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.HostPort != 0 })
	})
}

func listens(port string) bool {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort("127.0.0.1", port), 100*time.Millisecond)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}
