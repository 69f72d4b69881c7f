package clusterdns

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/dns"
	"github.com/atollhq/atoll/pkg/network/resolvconf"
	"github.com/atollhq/atoll/pkg/node/registration"
)

const (
	// resolvConfAnnotation on a Node holds the host's name servers and search domains. Older releases do not set it.
	resolvConfAnnotation = "atoll.dev/resolv-conf"
	publishEvery         = 5 * time.Second
)

// Resolvers is the component that shares the host's resolv.conf with the other nodes. Each node answers the pods of
// all nodes, so each needs name servers, and must know every search domain.
type Resolvers struct {
	NodeName   string
	ResolvConf string // the value of --resolv-conf
	Site       func() dns.Site
	Nodes      corelisters.NodeLister
	Client     kubernetes.Interface
	Log        *slog.Logger
}

// Name implements run.Component.
func (Resolvers) Name() string { return "dns-resolvers" }

// Run implements run.Component.
func (r Resolvers) Run(ctx context.Context, ready func()) error {
	ready()
	for range loop.NowAndEvery(ctx, publishEvery) {
		if err := r.publish(ctx); err != nil {
			r.Log.Debug("the name servers are not published yet", "err", err)
		}
	}
	return nil
}

func (r Resolvers) publish(ctx context.Context) error {
	self, err := r.Nodes.Get(r.NodeName)
	if err != nil {
		return err
	}
	own := resolvconf.OfHost(r.ResolvConf).String()
	if stored, ok := self.Annotations[resolvConfAnnotation]; ok && stored == own {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, publishEvery)
	defer cancel()
	return registration.Patch(ctx, r.Client, r.NodeName, registration.Metadata{Annotations: map[string]string{resolvConfAnnotation: own}})
}

// peers merges the files of the other nodes, and names the nodes that have no name server.
func (r Resolvers) peers() (merged resolvconf.File, lacking []string) {
	nodes, _ := r.Nodes.List(labels.Everything()) // listers do not fail
	slices.SortFunc(nodes, func(a, b *corev1.Node) int { return cmp.Compare(a.Name, b.Name) })
	for _, node := range nodes {
		text, ok := node.Annotations[resolvConfAnnotation]
		if !ok || node.Name == r.NodeName {
			continue
		}
		file := resolvconf.Parse(text)
		if len(file.Servers) == 0 && registration.Ready(node) {
			lacking = append(lacking, node.Name)
		}
		merged = merged.Merge(file.WithoutStubs())
	}
	return merged, lacking
}

// Peers implements dns.Config.Peers.
func (r Resolvers) Peers() (servers, search []string) {
	merged, _ := r.peers()
	return merged.Servers, merged.Search
}

// Problems reports that this node lacks a name server while others have one. A site without any may be meant that way.
func (r Resolvers) Problems() []error {
	servers, _ := r.Peers()
	if len(servers) == 0 || r.hasOwn() || r.replaced() {
		return nil
	}
	err := fmt.Errorf("node %s has no name server for pods, and uses those of the other nodes: %s", r.NodeName, strings.Join(servers, ", "))
	return []error{remedy.Wrap(err, "add one to %s, or check this node's DHCP client", resolvconf.Upstream(r.ResolvConf))}
}

// Notes names the other nodes that have that problem.
func (r Resolvers) Notes() []error {
	_, lacking := r.peers()
	if len(lacking) == 0 || !r.hasOwn() || r.replaced() {
		return nil
	}
	err := fmt.Errorf("%s %s no name server for pods", prose.List(lacking), prose.Pick(len(lacking), "has", "have"))
	return []error{remedy.Wrap(err, "run `sudo atoll status` there")}
}

func (r Resolvers) hasOwn() bool { return len(resolvconf.OfHost(r.ResolvConf).Servers) > 0 }

// replaced reports whether the site's settings name the servers for outside names.
func (r Resolvers) replaced() bool {
	return slices.ContainsFunc(r.Site().Forwarders, func(f dns.Forwarder) bool { return f.Zone == "." })
}
