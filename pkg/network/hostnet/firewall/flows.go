package firewall

import (
	"fmt"
	"math"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/ports"
)

// Need says when a site depends on a kind of traffic.
type Need uint8

// The needs.
const (
	Always    Need = iota
	Peers          // the site has several nodes
	Published      // the site has a LoadBalancer, a NodePort or a hostPort
	Ingress        // the node serves an Ingress
	Optional       // owners block such traffic on purpose
	// PublishedNearby is Published for clients in the node's subnet. The tills may be in another subnet that is admitted.
	PublishedNearby
)

const podLinkPrefix = "veth"

// narrowestLAN leaves a node with a /32 address some neighbours.
const narrowestLAN = 24

// flow is a kind of traffic. It is blocked if all its packets are.
type flow struct {
	name    string // empty if a block is not worth a report
	need    Need
	packets []packet
	grant   *grant // for traffic that stays inside the cluster
}

func (c Config) flows(lan link) []flow {
	pod, pods := link{name: podLinkPrefix + "00000000", index: math.MaxInt32}, c.PodRange
	forward := func(in, out link, from, to netip.Prefix, dnat bool) []packet {
		return []packet{{hook: unix.NF_INET_FORWARD, in: in, out: out, from: from, to: to, protocol: unix.IPPROTO_TCP, dnat: dnat}}
	}
	var anywhere netip.Prefix
	between := &grant{from: pods, to: pods}
	all := []flow{
		{"between pods", Always, forward(pod, pod, pods, pods, false), between},
		{"to the pods of other nodes", Peers, forward(pod, lan, pods, pods, false), between},
		{"from the pods of other nodes", Peers, forward(lan, pod, pods, pods, false), between},
		{"from other nodes to pods", Peers, forward(lan, pod, lan.subnet, pods, false), nil},
		{"from the LAN to LoadBalancers, NodePorts and hostPorts", Published, forward(lan, pod, anywhere, pods, true), nil},
		{"from the node's own subnet to Services", PublishedNearby, forward(lan, pod, lan.subnet, pods, true), nil},
		{"from pods to the LAN and the internet", Optional, forward(pod, lan, pods, anywhere, false), nil},
		{"from the node to pods", Always, []packet{{hook: unix.NF_INET_LOCAL_OUT, out: pod, to: pods, protocol: unix.IPPROTO_TCP}}, nil},
		{"from the LAN to Ingresses", Ingress, []packet{inbound(lan, 80), inbound(lan, 443)}, nil},
		{"from other nodes to the kubelet", Peers, []packet{inbound(lan, 10250)}, nil},
	}
	if c.Server {
		all = append(all, flow{"from other nodes to the API", Peers, []packet{inbound(lan, uint16(c.APIPort))}, nil})
	}
	for _, port := range ports.Table(c.APIPort) {
		api := c.Server && port.First == c.APIPort && port.Protocol == "tcp"
		if port.First == 0 || (!api && port.Clients != ports.Pods && port.Clients != ports.PodsAndNodes) {
			continue
		}
		p := inbound(pod, uint16(port.First))
		p.from, p.dnat = pods, true // pods use a Service's address
		if port.Protocol == "udp" {
			p.protocol = unix.IPPROTO_UDP
		}
		if port.Address == ports.PodNetwork {
			p.to, p.dnat = pods, false // another node may have translated the address
		}
		f := flow{packets: []packet{p}, grant: &grant{pods, p.to, p.protocol, p.port, uint16(port.Last)}}
		if api || port.First == 53 {
			f.name = fmt.Sprintf("from pods to the node's port %s", port)
		}
		all = append(all, f)
	}
	return all
}

func inbound(in link, port uint16) packet {
	return packet{hook: unix.NF_INET_LOCAL_IN, in: in, protocol: unix.IPPROTO_TCP, port: port}
}

// lanLink returns the interface with the node's address, or a name that no rule mentions.
func (c Config) lanLink() link {
	addrs, _ := netlink.AddrList(nil, netlink.FAMILY_V4)
	for _, a := range addrs {
		if a.IP.Equal(c.NodeIP.AsSlice()) {
			if found, err := net.InterfaceByIndex(a.LinkIndex); err == nil {
				bits, _ := a.Mask.Size()
				return link{found.Name, uint32(found.Index), netip.PrefixFrom(c.NodeIP, min(bits, narrowestLAN)).Masked()}
			}
		}
	}
	return link{name: "?", index: math.MaxInt32 - 1}
}
