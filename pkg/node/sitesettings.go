package node

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config/settings/controller"
	"github.com/atollhq/atoll/pkg/host/hardware"
	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/network/egress"
)

// loadSiteSettings must run before the first HTTP request, because Go reads the proxy variables only once.
func (n *Node) loadSiteSettings() error {
	n.settings.Load()
	n.trouble(n.settings.Problems)
	n.chooseProfile()
	if !n.externalDatastore() {
		n.vip.Follow(n.settings.Current)
	}
	if !(egress.Policy{Environ: n.environ}).FromEnvironment() {
		return nil
	}
	return os.Setenv("NO_PROXY", egress.KubernetesNoProxy(n.environ, n.cfg.ClusterDomain))
}

// followSiteSettings is ready when containerd has the site's settings. It waits for the image loader, since it may
// restart containerd.
func (n *Node) followSiteSettings(g *run.Group, api, loader *run.Handle) *run.Handle {
	return g.Add(n.settings.Follower(n.asAgent, n.pulls.Apply), run.Needs(api, loader))
}

// addSiteSettingsController adds what validates the SiteSettings and publishes them to all nodes.
func (n *Node) addSiteSettingsController(g *run.Group, site *siteServer, own *run.Handle) error {
	cfg, err := clientcmd.BuildConfigFromFlags("", n.paths.ControllerKubeconfig)
	if err != nil {
		return fmt.Errorf("read %s: %w", n.paths.ControllerKubeconfig, err)
	}
	objects, err := dynamic.NewForConfig(cfg)
	if err != nil {
		return err
	}
	c := &controller.Controller{
		Client: n.asController, Dynamic: objects, Nodes: n.informers.Core().V1().Nodes().Informer(), Log: n.log,
		Cluster: settings.Cluster{
			Domain: n.cfg.ClusterDomain, DNS: n.cfg.DNSAddress(), LAN: n.subnet(), Pods: n.cfg.ClusterCIDR, Services: n.cfg.ServiceCIDR,
			ExternalDatastore: n.externalDatastore(),
		},
	}
	site.settingsUnusable = func(error) {} // servers that all write the status would disagree about it
	const name = "site-settings-controller"
	var component run.Component = run.Func(name, func(ctx context.Context, ready func()) error { ready(); return c.Run(ctx) })
	var follow election.FollowConfig
	if !n.externalDatastore() { // otherwise there is no leader, and every server publishes the same
		follow = election.FollowConfig{Name: name, Leads: site.leads.Settled, Confirm: site.leads.Confirm}
		component = election.Follow(follow, c.Run, n.log)
		site.settingsUnusable = c.SetUnusable
		c.VirtualIP = n.vip.Inspector(n.addr, site.box.Servers)
		n.vip.OnChange(c.Wake)
	}
	g.Add(component, run.Needs(own), run.Restartable())
	classes := hardware.Config{Settings: n.settings.Current, Client: n.asController, Health: &n.health, Log: n.log}
	g.Add(hardware.DeviceClassController(classes, n.informers.Core().V1(), follow), run.Needs(own), run.Restartable())
	return nil
}

// egress is how this node reaches hosts outside the site now.
func (n *Node) egress() egress.Policy {
	d := n.settings.Current()
	route := egress.Route{Proxy: d.Accepted.ProxyURL(), CAs: d.Accepted.CABundle()}
	if proxy := d.Accepted.Spec.Proxy; proxy != nil {
		route.NoProxy = strings.Join(proxy.NoProxy, ",")
	}
	return egress.Policy{Environ: n.environ, Route: route, Site: egress.Site{
		Networks: []netip.Prefix{n.cfg.ClusterCIDR, n.cfg.ServiceCIDR, n.subnet()},
		Nodes:    d.Nodes, Domain: n.cfg.ClusterDomain,
	}}
}
