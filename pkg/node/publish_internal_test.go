package node

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/pki"
)

// A server was put out and comes back under its name as a new box. Its kubelet takes over the node object of before, which must not be forgotten
// with the box of before: the kubelet would not make another one.
func TestAServerKeepsTheNodeObjectOfItsName(t *testing.T) {
	node := func(name string) *corev1.Node {
		return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{members.BoxAnnotation: "old-" + name}}}
	}
	client := fake.NewClientset(node("n2"), node("n3"))
	for _, name := range []string{"n2", "new"} {
		if err := claimNode(t.Context(), client, name, "new-"+name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := (members.KubeNodes{Client: client, Log: slog.New(slog.DiscardHandler)}).Orphans(t.Context(), map[string]bool{"new-n2": true}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.CoreV1().Nodes().Get(t.Context(), "n2", metav1.GetOptions{}); err != nil {
		t.Errorf("the node of a server: %v", err)
	}
	if _, err := client.CoreV1().Nodes().Get(t.Context(), "n3", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("the node of a box that is gone: %v", err)
	}
}

// What the site leaves out is a setting of its servers. Agents hear of it when they join.
func TestAnAgentLeavesOutWhatItsSiteDoes(t *testing.T) {
	cfg := config.Default()
	cfg.DataDir, cfg.Role = t.TempDir(), config.Agent
	log := slog.New(slog.DiscardHandler)
	if _, err := pki.Ensure(cfg.DataDir, pki.Subject{NodeName: "n1"}, &pki.Clock{}, log); err != nil {
		t.Fatal(err)
	}
	n := New(cfg, time.Time{}, log)
	if err := n.adopt(formation.Cluster{
		ClusterCIDRs: []netip.Prefix{cfg.ClusterCIDR}, ServiceCIDRs: []netip.Prefix{cfg.ServiceCIDR}, ClusterDNS: []netip.Addr{cfg.DNSAddress()},
		Disable: []string{string(config.NetworkPolicy)},
	}); err != nil {
		t.Fatal(err)
	}
	if !n.cfg.Disabled(config.NetworkPolicy) || n.cfg.Disabled(config.CoreDNS) {
		t.Errorf("it leaves out %v", n.cfg.Disable)
	}
}
