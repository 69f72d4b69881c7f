package settings

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// NetworkAnnotation on a Service names the Network on which the Service is published, instead of the main LAN.
	NetworkAnnotation = "atoll.dev/network"
	// NetworkLabelPrefix and a Network's name make the label of a Node that has a working interface in that Network.
	NetworkLabelPrefix = "network.atoll.dev/"
	// BuiltinLoadBalancer is the loadBalancerClass of the sites' own controller, which also serves Services without one.
	BuiltinLoadBalancer = "atoll.dev/node"
)

// Network is a further LAN of the nodes, which is kept apart from the main one.
type Network struct {
	Name       string   `json:"name"`
	Subnet     string   `json:"subnet"`
	VirtualIPs []string `json:"virtualIPs,omitempty"`
	Namespaces []string `json:"namespaces,omitempty"`
}

// Prefix returns the subnet, or the zero prefix if Validate refuses it.
func (n Network) Prefix() netip.Prefix {
	p, err := netip.ParsePrefix(n.Subnet)
	if err != nil || !p.Addr().Is4() || !p.Addr().IsGlobalUnicast() || p != p.Masked() || p.Bits() < 8 || p.Bits() > 30 {
		return netip.Prefix{}
	}
	return p
}

// Addresses returns the virtual IPs.
func (n Network) Addresses() (all []netip.Addr) {
	for _, text := range n.VirtualIPs {
		if addr, err := netip.ParseAddr(text); err == nil {
			all = append(all, addr)
		}
	}
	return all
}

// AttachedTo reports whether a node says that it has a working interface in the Network.
func (n Network) AttachedTo(node *corev1.Node) bool {
	return node.Labels[NetworkLabelPrefix+n.Name] != ""
}

// Networks is Spec.Networks.
type Networks []Network

// Contain reports whether addr belongs to one of the Networks.
func (ns Networks) Contain(addr netip.Addr) bool {
	return slices.ContainsFunc(ns, func(n Network) bool { return n.Prefix().Contains(addr) })
}

var dnsLabel = regexp.MustCompile(`^[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?$`)

// PodClients returns RouteToPodsFrom, without the empty entries that a variable may leave.
func (s Spec) PodClients() (all []netip.Prefix) {
	for _, text := range s.RouteToPodsFrom {
		if subnet, err := lan.ParseSubnet(text); err == nil {
			all = append(all, subnet)
		}
	}
	return all
}

func (s Spec) validateNetworks(ps *problems) {
	for i, text := range s.RouteToPodsFrom {
		if _, err := lan.ParseSubnet(text); err != nil && text != "" {
			ps.add(err.Error(), "write it like 192.168.1.7 or 192.168.1.0/24", "routeToPodsFrom", i)
		}
	}
	mainVIP, _ := netip.ParseAddr(s.VirtualIP)
	for i, n := range s.Networks {
		earlier, subnet := s.Networks[:i], n.Prefix()
		if !dnsLabel.MatchString(n.Name) {
			ps.add(fmt.Sprintf("%q is not the name of a network", n.Name), "use lower-case letters, digits and hyphens",
				"networks", i, "name")
		} else if slices.ContainsFunc(earlier, func(o Network) bool { return o.Name == n.Name }) {
			ps.add("network "+n.Name+" is listed twice", "give each network its own name", "networks", i, "name")
		}
		switch other := slices.IndexFunc(earlier, func(o Network) bool { return o.Prefix().Overlaps(subnet) }); {
		case !subnet.IsValid():
			ps.add(fmt.Sprintf("%q is not an IPv4 subnet", n.Subnet),
				"write its first address and a prefix length from 8 to 30, like 10.20.0.0/24", "networks", i, "subnet")
		case other >= 0:
			ps.add(fmt.Sprintf("%s overlaps the subnet of network %s", subnet, earlier[other].Name),
				"list each subnet once", "networks", i, "subnet")
		case subnet.Contains(mainVIP):
			ps.add(fmt.Sprintf("%s contains spec.virtualIP, which belongs to the main LAN", subnet),
				"list only further LANs", "networks", i, "subnet")
		}
		n.validateVirtualIPs(ps, i)
		for j, namespace := range n.Namespaces {
			if !dnsLabel.MatchString(namespace) {
				ps.add(fmt.Sprintf("%q is not the name of a namespace", namespace),
					"list each namespace by its name, without patterns", "networks", i, "namespaces", j)
			}
		}
	}
}

func (n Network) validateVirtualIPs(ps *problems, i int) {
	subnet := n.Prefix()
	for j, text := range n.VirtualIPs {
		switch addr, err := netip.ParseAddr(text); {
		case err != nil || !addr.Is4():
			ps.add(fmt.Sprintf("%q is not an IPv4 address", text), "write one address, like 10.20.0.9",
				"networks", i, "virtualIPs", j)
		case slices.Contains(n.VirtualIPs[:j], text):
			ps.add(text+" is listed twice", "remove one entry", "networks", i, "virtualIPs", j)
		case subnet.IsValid() && (!subnet.Contains(addr) || addr == subnet.Addr() || !subnet.Contains(addr.Next())):
			ps.add(fmt.Sprintf("%s is not a host address in %s", addr, subnet), "choose an unused address of that subnet",
				"networks", i, "virtualIPs", j)
		}
	}
}

// CheckNetworks returns the conflicts with a site's own addresses. Closing such a subnet would cut the site off.
func (s Spec) CheckNetworks(c Cluster, nodes []netip.Addr) []Problem {
	var ps problems
	for i, n := range s.Networks {
		subnet := n.Prefix()
		switch node := slices.IndexFunc(nodes, subnet.Contains); {
		case subnet.Overlaps(c.LAN):
			ps.add(fmt.Sprintf("%s overlaps the servers' own subnet %s", subnet, c.LAN),
				"list only further LANs; spec.virtualIP serves the main one", "networks", i, "subnet")
		case node >= 0:
			ps.add(fmt.Sprintf("%s contains %s, the address by which a node belongs to the site", subnet, nodes[node]),
				"set node-ip on that node to its address on the main LAN", "networks", i, "subnet")
		case subnet.Overlaps(c.Pods) || subnet.Overlaps(c.Services):
			ps.add(fmt.Sprintf("%s overlaps the pod range %s or the Service range %s", subnet, c.Pods, c.Services),
				"give that LAN another subnet", "networks", i, "subnet")
		}
	}
	return ps
}

// WantsNetwork reports whether a Service must stay off the main LAN. An empty annotation counts, because a variable
// without a value must not publish a Service there.
func WantsNetwork(svc *corev1.Service) bool {
	_, annotated := svc.Annotations[NetworkAnnotation]
	return annotated
}

// CheckNetworkService returns why a Service that WantsNetwork can be published at no site, with a remedy.
func CheckNetworkService(svc *corev1.Service) error {
	refuse := func(text, try string) error { return remedy.Wrap(errors.New(text), "%s", try) }
	switch spec := svc.Spec; {
	case svc.Annotations[NetworkAnnotation] == "":
		return refuse("the annotation "+NetworkAnnotation+" is empty", "name a network, or remove the annotation")
	case spec.Type != corev1.ServiceTypeLoadBalancer:
		return refuse("only a Service of type LoadBalancer is published on a further network",
			"set that type, or remove the annotation "+NetworkAnnotation)
	case spec.LoadBalancerClass != nil && *spec.LoadBalancerClass != BuiltinLoadBalancer:
		return refuse("only the built-in load balancer publishes on a further network", "remove loadBalancerClass")
	case spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal:
		return refuse("externalTrafficPolicy is Local, but the server that holds a virtual IP may have no pod",
			"set it to Cluster")
	case len(spec.ExternalIPs) > 0:
		return refuse("externalIPs would publish the Service outside its network", "remove them")
	}
	return nil
}

// Place returns the Network and the virtual IP of a Service that WantsNetwork. An error has a remedy, and means that
// the Service is published nowhere.
func (ns Networks) Place(svc *corev1.Service) (n Network, addr netip.Addr, err error) {
	if err := CheckNetworkService(svc); err != nil {
		return n, addr, err
	}
	name := svc.Annotations[NetworkAnnotation]
	i := slices.IndexFunc(ns, func(n Network) bool { return n.Name == name })
	if i < 0 {
		return n, addr, remedy.Wrap(fmt.Errorf("the site has no network %.64q", name),
			"add it to spec.networks of the SiteSettings, or correct the annotation %s", NetworkAnnotation)
	}
	n = ns[i]
	addresses, chosen := n.Addresses(), svc.Spec.LoadBalancerIP
	switch {
	case !slices.Contains(n.Namespaces, svc.Namespace):
		return n, addr, remedy.Wrap(fmt.Errorf("namespace %s may not use network %s", svc.Namespace, name),
			"add it to that network's namespaces in the SiteSettings")
	case len(addresses) == 0:
		return n, addr, remedy.Wrap(fmt.Errorf("network %s has no virtual IP in force", name),
			"add one to that network's virtualIPs in the SiteSettings")
	case chosen == "":
		return n, addresses[0], nil
	}
	if i := slices.IndexFunc(addresses, func(a netip.Addr) bool { return a.String() == chosen }); i >= 0 {
		return n, addresses[i], nil
	}
	return n, addr, remedy.Wrap(fmt.Errorf("loadBalancerIP %.64q is not a virtual IP of network %s", chosen, name),
		"that network has %s", prose.List(n.VirtualIPs))
}
