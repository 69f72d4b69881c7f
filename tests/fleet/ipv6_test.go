package fleet_test

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	ipv6HubName = "hub.atoll.test"
	ipv6Claim   = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: ledger}
spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
`
	ipv6Volume = "  volumes: [{name: ledger, persistentVolumeClaim: {claimName: ledger}}]\n"
)

// TestHubOverIPv6 installs a site from a hub on a machine without IPv4, and gives the site a release and a backup.
func TestHubOverIPv6(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	t.Run("literal", func(t *testing.T) { siteOverIPv6(t, "") })
	t.Run("name", func(t *testing.T) { siteOverIPv6(t, ipv6HubName) })
}

// siteOverIPv6 uses the hub's address in its URL if name is empty.
func siteOverIPv6(t *testing.T, name string) {
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 1, Servers: 1, Images: []string{}})
	n := l.Site(1).Node(1)
	noError(t, n.PowerOn(t.Context()))
	address, err := n.AddIPv6()
	noError(t, err)
	h := hubWithoutIPv4(t, l, address, name)
	c := &chain{t: t, hub: h}

	_, hints, err := h.try("fleet", "site", "add", shopName, "--servers", "1")
	noError(t, err)
	command := regexp.MustCompile(`curl .*`).FindString(hints)
	ca, err := os.ReadFile(h.caFile())
	noError(t, err)
	blankBox(t, n, os.DevNull)
	noError(t, n.WriteFile("/usr/bin/sudo", []byte(labSudo), 0o755))
	noError(t, n.WriteFile("/home/hub-ca.crt", ca, 0o644))
	noError(t, n.WriteFile("/etc/resolv.conf", fmt.Appendf(nil, "nameserver %s\n", address), 0o644))
	ctx, cancel := lab.Within(5*time.Minute, "the install command")
	defer cancel()
	out, err := n.Exec(ctx, "sh", "-c", "exec 2>&1\nset -e -o pipefail\ncd /home\n"+command)
	t.Logf("%s\n%s", regexp.MustCompile(`TOKEN=\S+`).ReplaceAllString(command, "TOKEN=..."), out)
	noError(t, err)

	w := newWorktree(h, "ann")
	image := strings.TrimSuffix(h.address, ":443") + "/shop/tool:1"
	byName := *w // Debian's skopeo cannot parse an IPv6 address in a reference
	byName.h = &hubProcess{t: t, dir: h.dir, in: h.in, address: ipv6HubName}
	byName.pushImage("shop/tool:1", "tool", toolBinary(t))
	_, recipient := keyFile(t)
	w.commit("The ledger", map[string]string{
		"fleet.yaml": "fleet: 1\nnamespace: shop\n", "ledger/app.yaml": "{}\n", "ledger/claim.yaml": ipv6Claim,
		"ledger/pod.yaml":   strings.Replace(fmt.Sprintf(toolPod, "ledger", image), "  nodeName: n1\n", ipv6Volume, 1),
		"settings/app.yaml": "{}\n",
		"settings/settings.yaml": "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\n" +
			"spec: {backups: {recipients: [" + recipient + "]}, uplink: {mainAddresses: ['fd77::/16']}}\n",
	})
	c.release = w.push()
	c.awaitTrading(shopName)
	t.Log(c.on(n, "backup", "now"), c.on(n, "backup", "verify"))
	t.Log(c.awaitShown(shopName, `(?s)the main link.*the hub sees fd77:.*shop/ledger .* \S+ ago`))
	podIP := h.atoll(c.throughHub("get", "pod", "ledger", "-o", "jsonpath={.status.podIPs[*].ip}")...)
	if ip, err := netip.ParseAddr(podIP); err != nil || !ip.Is4() {
		t.Errorf("the pod has the addresses %q, want one of IPv4", podIP)
	}
	wantText(t, c.on(n, "status"), "OK: this node works")
}

// hubWithoutIPv4 starts a hub whose machine has no IPv4 address but 127.0.0.1, beside a DNS server with its AAAA record.
func hubWithoutIPv4(t *testing.T, l *lab.Lab, address netip.Addr, name string) *hubProcess {
	h := hubInLab(t, l)
	for _, link := range []string{"wan", "mgmt"} {
		runOnHost(t, slices.Concat(h.in, []string{"ip", "-4", "address", "flush", "dev", link})...)
	}
	conn, err := netnstest.Open(strings.TrimPrefix(h.in[1], "--net="), net.ListenPacket, "udp", net.JoinHostPort(address.String(), "53"))
	noError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	go serveAAAA(conn, address)
	// The hub and its clients get a resolv.conf of their own, in a mount namespace.
	resolver := write(t, "nameserver "+address.String()+"\n")
	h.in = append(h.in, "unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, resolver)
	h.address, h.listen = net.JoinHostPort(cmp.Or(name, address.String()), "443"), ":443"
	if name == "" {
		h.flags = []string{"--tls-san", ipv6HubName}
	}
	h.start()
	return h
}

// serveAAAA answers until conn is closed.
func serveAAAA(conn net.PacketConn, address netip.Addr) {
	for packet := make([]byte, 1500); ; {
		size, from, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(packet[:size]) != nil || len(m.Questions) != 1 {
			continue
		}
		m.Response, m.Authoritative, m.RecursionAvailable, m.Additionals = true, true, true, nil
		if q := m.Questions[0]; q.Name.String() != ipv6HubName+"." {
			m.RCode = dnsmessage.RCodeNameError
		} else if q.Type == dnsmessage.TypeAAAA {
			header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 60}
			m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AAAAResource{AAAA: address.As16()}}}
		}
		if answer, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(answer, from) // the client asks again
		}
	}
}
