package ports

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
)

// plainName matches the interface names that need no quotes in a shell.
var plainName = regexp.MustCompile(`^[\w.-]+$`)

// Firewall writes the commands that make a host's firewall pass a node's traffic.
//
// The rules for the pod range also cover the ports on the pod network, and LoadBalancer and NodePort Services: a filter
// sees their packets with a pod's address as the destination. Agents get the same ports, as they may become servers.
type Firewall struct {
	APIPort  int
	PodRange netip.Prefix
	// Interface has the node's address. Without it, firewalld's default zone is assumed.
	Interface string
}

// open returns the ports that other machines reach at the node's own addresses.
func (f Firewall) open() (open []string) {
	for _, p := range Table(f.APIPort) {
		if (p.Address == All || p.Address == NodeIP) && p.Clients != Pods {
			open = append(open, p.String())
		}
	}
	return open
}

// UFW returns one line of shell for ufw.
func (f Firewall) UFW() string {
	return fmt.Sprintf("for p in %s; do ufw allow $p; done; for d in from to; do ufw allow $d %s; ufw route allow $d %[2]s; done",
		strings.ReplaceAll(strings.Join(f.open(), " "), "-", ":"), f.PodRange)
}

// Firewalld returns one line of shell for firewalld 0.9 or later. A zone's rules hold for the node itself, and only a
// policy passes what other nodes send on to its pods.
func (f Firewall) Firewalld() string {
	toPods := fmt.Sprintf("--add-rich-rule='rule family=ipv4 destination address=%s accept'", f.PodRange)
	var line strings.Builder
	zone := ""
	if plainName.MatchString(f.Interface) {
		// The first command fails for an interface without a zone, which belongs to the default zone.
		fmt.Fprintf(&line, "z=$(firewall-cmd --get-zone-of-interface=%s) || z=$(firewall-cmd --get-default-zone); ", f.Interface)
		zone = "--zone=$z "
	}
	for _, arguments := range []string{
		zone + "--add-port=" + strings.Join(f.open(), " --add-port="),
		"--zone=trusted --add-source=" + f.PodRange.String(),
		zone + toPods,
		"--new-policy=atoll",
		"--policy=atoll --add-ingress-zone=ANY",
		"--policy=atoll --add-egress-zone=ANY",
		"--policy=atoll " + toPods,
	} {
		line.WriteString("firewall-cmd --permanent " + arguments + "; ")
	}
	return line.String() + "firewall-cmd --reload"
}

// IPTables returns one line of shell for a chain of iptables. An input chain also gets the node's ports.
func (f Firewall) IPTables(command, chain string, input bool) string {
	line := fmt.Sprintf("for d in -s -d; do %s -I %s $d %s -j ACCEPT; done", command, chain, f.PodRange)
	if input {
		line += fmt.Sprintf("; for p in %s; do %s -I %s -p ${p#*/} --dport ${p%%/*} -j ACCEPT; done",
			strings.ReplaceAll(strings.Join(f.open(), " "), "-", ":"), command, chain)
	}
	return line
}

// NFT is IPTables for a chain of nftables, such as "inet filter input".
func (f Firewall) NFT(chain string, input bool) string {
	line := fmt.Sprintf("for d in saddr daddr; do nft insert rule %s ip $d %s accept; done", chain, f.PodRange)
	if input {
		line += fmt.Sprintf("; for p in %s; do nft insert rule %s ${p#*/} dport ${p%%/*} accept; done", strings.Join(f.open(), " "), chain)
	}
	return line
}
