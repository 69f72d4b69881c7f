package diagnose

import (
	"cmp"
	"strings"

	"github.com/atollhq/atoll/internal/pathmtu"
)

func (u UplinkFacts) assess() Check {
	target := "the hub " + u.Hub
	if u.Proxy != "" {
		target += " through proxy " + u.Proxy
	}
	reached := u.HTTPStatus != 0
	switch {
	case !u.Measured:
		return finding(Unknown, "the uplink was not tested")
	case u.Intercepted:
		return finding(Broken, "a captive portal or a web filter answers in place of %s", target).
			try("sign in at the portal, or have the nodes exempted; if the network has neither, check --hub")
	case reached && u.HTTPStatus >= 500:
		return finding(Broken, "%s answers with status %d: the uplink works, the hub does not", target, u.HTTPStatus).
			try("check the hub and its load balancer; the site keeps running without them")
	case reached && u.Disconnected:
		return finding(Broken, "%s answers, but the site has no session with it", target).
			try("see `atoll status`: the usual causes are a refused enrolment and a firewall that replaces certificates")
	case u.BlackHole:
		return finding(Warning, "%s answers, but the uplink drops large packets without ICMP (an MTU black hole)", target).try(pathmtu.Remedy)
	case reached:
		return finding(OK, "%s answers", target)
	case u.Router == "" && u.Hub == "":
		return finding(Warning, "there is no default route, so nothing outside the LAN is reachable").
			try("if the site should be online, check the router and its DHCP settings")
	case u.Router == "":
		return finding(Broken, "there is no default route, so %s is not reachable", target).
			try("check the router, its cable and its DHCP settings")
	case u.RouterDead:
		return finding(Broken, "the router %s does not answer on the LAN", u.Router).try("check the router's power and cable")
	case u.Hub == "":
		return finding(Unknown, "this node has no --hub, so nothing beyond the router %s was tested", u.Router)
	case u.Unresolved:
		return finding(Unknown, "%s was not tried, because a name does not resolve: %s", target, u.Error).try("see the DNS check")
	case u.ProxyError:
		return finding(Broken, "the proxy %s cannot be reached: %s", u.Proxy, u.Error).
			try("check the proxy, and its address in the SiteSettings, --hub-proxy or HTTPS_PROXY")
	case u.Refused:
		return finding(Broken, "%s refuses connections", target).
			try("check that the hub runs, that --hub has its port, and that no firewall rejects that port")
	}
	return finding(Broken, "%s is not reachable beyond the router %s: %s", target, u.Router, u.Error).
		try("check the router's internet connection and firewall, and the proxy's credentials if there is one; " +
			"if other sites are cut off too, check the hub")
}

func (d DNSFacts) assess(uplink UplinkFacts) Check {
	var failed, working []string
	var notFound *Lookup
	for _, l := range d.Upstreams {
		switch {
		case l.Error != "":
			failed = append(failed, l.Server+" ("+l.Error+")")
		case l.NotFound:
			notFound = &l
		default:
			working = append(working, l.Server)
		}
	}
	servers := "check those servers, or name others in " + d.ResolvConf + " or in the SiteSettings"
	switch {
	case d.Cluster.Error != "" || d.Cluster.NotFound:
		return finding(Broken, "the cluster DNS at %s does not resolve %s: %s", d.Cluster.Server, d.Cluster.Name,
			cmp.Or(d.Cluster.Error, "no such name")).
			try("see whether `atoll status --verbose` shows DNS and kube-proxy as ready, and that no firewall drops port 53")
	case len(working) == 0 && notFound != nil:
		return finding(Broken, "the DNS server %s does not know %s", notFound.Server, notFound.Name).
			try("check that name's spelling and its DNS record")
	case len(working) == 0 && len(failed) > 0:
		if uplink.HTTPStatus == 0 {
			servers = "check the uplink first if those servers are outside the site or forward there; otherwise " + servers
		}
		return finding(Broken, "names outside the cluster do not resolve, because no DNS server works: %s",
			strings.Join(failed, ", ")).try(servers)
	case uplink.Unresolved:
		return finding(Broken, "the host's resolver fails: %s", uplink.Error).
			try("check /etc/resolv.conf, and the DNS servers that DHCP hands out")
	case len(failed) > 0:
		return finding(Warning, "lookups are slow, because a DNS server fails: %s", strings.Join(failed, ", ")).try(servers)
	case d.Cluster.Server == "":
		return finding(Unknown, "the cluster DNS was not tested: %s", d.Skipped)
	case len(working) == 0:
		return finding(Warning, "cluster names resolve, but %s names no DNS server for other names", d.ResolvConf).
			try("add one if pods need names outside the cluster")
	}
	return finding(OK, "the cluster DNS and %s answer", strings.Join(working, ", "))
}

func (p PodNetworkFacts) assess(peers PeerFacts) Check {
	// Only a node whose kubelet answers on the LAN proves anything: any other is down, which is a finding of its own.
	blocked := peers.names(func(p Peer) bool { return p.LAN == Answers && p.Pods == Silent })
	unforwarded := peers.names(func(p Peer) bool { return p.LAN == Answers && p.Forwarded == Silent })
	reached := peers.names(func(p Peer) bool { return p.Pods == Answers || p.Pods == Refused })
	switch {
	case p.AtollStopped && (p.NoForwarding || p.AddressAbsent): // as after every boot
		return finding(Unknown, "atoll sets up the pod network, and does not run")
	case p.NoForwarding:
		return finding(Broken, "IP forwarding is off, so no traffic passes to or from this node's pods").
			try("run `sysctl -w net.ipv4.ip_forward=1`, and remove the line in /etc/sysctl.d that turns it off")
	case p.Address == "":
		return finding(Unknown, "this node's pod range is not known: %s", cmp.Or(peers.Error, "the site has assigned none"))
	case p.AddressAbsent:
		return finding(Broken, "this node lacks its address in the pod network, %s", p.Address).
			try("restart atoll, and keep NetworkManager and systemd-networkd away from atoll's interfaces")
	case blocked != "":
		return finding(Broken, "%s answers on the LAN, but not over the pod network", blocked).
			try("allow the pod range and UDP 8472 (51820 with WireGuard) in the firewalls of both nodes, and compare their routes in network.txt")
	case unforwarded != "":
		return finding(Broken, "%s answers over the pod network, but its pods do not", unforwarded).
			try("let that node's firewall forward the pod range; `sudo atoll check-config` there names the chain that drops it")
	case len(peers.Peers) == 0:
		return finding(OK, "this node forwards and has its address %s", p.Address)
	case reached == "":
		return finding(Unknown, "no other node is up to test against")
	}
	return finding(OK, "reaches %s", reached)
}
