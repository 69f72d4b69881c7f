package ports

import "github.com/atollhq/atoll/pkg/config"

// Reservation is a port that no app may take from a node.
type Reservation struct {
	Protocol    string // "tcp" or "udp"
	Number      int
	Address     Address
	UsedBy      string // "the kubelet"
	ServersOnly bool
}

// OnLAN reports whether the port is bound to the node's address.
func (r Reservation) OnLAN() bool { return r.Address == All || r.Address == NodeIP }

// Reserved returns the ports of Table that the nodes of a site with these settings need. Those of the ingress are not
// among them, because the ingress gives way to apps.
func Reserved(cfg config.Config) []Reservation {
	all := []Reservation{
		{"tcp", cfg.HTTPSPort, All, "the Kubernetes API", true},
		{"udp", 6443, All, "the discovery of nodes", false},
		{"tcp", 10250, All, "kubelet", false},
		{"tcp", 10269, NodeIP, "replicated volumes", true},
		{"tcp", 10267, PodNetwork, "routing without quorum", false},
		{"tcp", 10268, PodNetwork, "images and telemetry", false},
		{"tcp", config.ProxyPort(cfg.HTTPSPort), Loopback, "the way to the API servers", false},
		{"tcp", 10248, Loopback, "kubelet", false},
		{"tcp", 10249, Loopback, "kube-proxy", false},
		{"tcp", 10256, Loopback, "kube-proxy", false},
		{"tcp", 10257, Loopback, "the controller manager", true},
		{"tcp", 10259, Loopback, "the scheduler", true},
	}
	add := func(needed bool, r Reservation) {
		if needed {
			all = append(all, r)
		}
	}
	add(cfg.FlannelBackend == "vxlan", Reservation{"udp", 8472, All, "VXLAN", false})
	add(cfg.FlannelBackend == "wireguard-native", Reservation{"udp", 51820, All, "WireGuard", false})
	add(cfg.DiskEncryption == "peers", Reservation{"udp", 10270, All, "the unlocking of disks", false})
	add(!cfg.Disabled(config.MetricsServer), Reservation{"tcp", 10261, Loopback, "the metrics API", true})
	add(!cfg.Disabled(config.CoreDNS), Reservation{"udp", 53, PodNetwork, "the cluster DNS", false})
	add(!cfg.Disabled(config.CoreDNS), Reservation{"tcp", 53, PodNetwork, "the cluster DNS", false})
	return all
}
