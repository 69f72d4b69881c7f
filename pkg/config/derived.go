package config

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// Part is a component that --disable can leave out.
type Part string

// The parts that --disable knows.
const (
	CoreDNS       Part = "coredns"
	ServiceLB     Part = "servicelb"
	LocalStorage  Part = "local-storage"
	MetricsServer Part = "metrics-server"
	NetworkPolicy Part = "network-policy"
	Ingress       Part = "ingress"
	// ReplicatedStorage is the StorageClass alone: volumes that exist keep their driver.
	ReplicatedStorage Part = "replicated-storage"
	// StatusPage is the page for the shop's manager on a server's API port.
	StatusPage Part = "status-page"
)

// traefik is K3s's name for Ingress. Whoever disables it runs another controller or wants none.
const traefik = "traefik"

func parts() []string {
	return []string{string(CoreDNS), string(ServiceLB), string(LocalStorage), string(MetricsServer), string(NetworkPolicy), string(Ingress), string(ReplicatedStorage), string(StatusPage)}
}

// Disabled tells whether the owner left the part out.
func (c Config) Disabled(p Part) bool {
	return slices.Contains(c.Disable, string(p)) || p == NetworkPolicy && c.DisableNetworkPolicy ||
		p == Ingress && slices.Contains(c.Disable, traefik)
}

// APIServiceIP is the address of the Service kubernetes.default: the first of the service range.
func (c Config) APIServiceIP() netip.Addr { return nth(c.ServiceCIDR, 1) }

// DNSAddress is the service address of the cluster's DNS: what cluster-dns says, else the tenth of the service range.
func (c Config) DNSAddress() netip.Addr {
	if c.ClusterDNS.IsValid() {
		return c.ClusterDNS
	}
	return nth(c.ServiceCIDR, 10)
}

// nth returns the nth address of an IPv4 range, counted from the network address; the zero Addr when the range is no IPv4 range
// or has fewer.
func nth(p netip.Prefix, n uint32) netip.Addr {
	if !p.IsValid() || !p.Addr().Is4() {
		return netip.Addr{}
	}
	base := p.Masked().Addr().As4()
	sum := uint64(binary.BigEndian.Uint32(base[:])) + uint64(n)
	if sum > 0xffffffff {
		return netip.Addr{}
	}
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], uint32(sum))
	if a := netip.AddrFrom4(b); p.Contains(a) {
		return a
	}
	return netip.Addr{}
}

// AdvertisedPort is the port of the API that other nodes and pods use.
func (c Config) AdvertisedPort() int {
	if c.AdvertisePort != 0 {
		return c.AdvertisePort
	}
	return c.HTTPSPort
}

// AdvertisedAddress is the address of the API that other nodes and pods use; nodeIP is what the node found out about itself,
// for when the owner said nothing.
func (c Config) AdvertisedAddress(nodeIP netip.Addr) netip.Addr {
	switch {
	case c.AdvertiseAddress.IsValid():
		return c.AdvertiseAddress
	case len(c.NodeExternalIP) > 0:
		return c.NodeExternalIP[0]
	case len(c.NodeIP) > 0:
		return c.NodeIP[0]
	}
	return nodeIP
}

// ProxyURL is how programs on this machine reach any API server of the site that is well; https is the port of their own.
func ProxyURL(https int) string { return fmt.Sprintf("https://127.0.0.1:%d", ProxyPort(https)) }

// ProxyPort is the port of ProxyURL.
func ProxyPort(https int) int {
	if https == 6444 {
		return 6445
	}
	return 6444
}

// LocalURL is how programs on this machine reach the API of this server.
func (c Config) LocalURL() string {
	host := "127.0.0.1"
	if c.BindAddress.IsValid() && !c.BindAddress.IsUnspecified() {
		host = c.BindAddress.String()
	}
	return "https://" + net.JoinHostPort(host, strconv.Itoa(c.HTTPSPort))
}

// serverAsURL completes an address without a scheme: a server of ours listens on 6443.
func serverAsURL(server string) string {
	if server == "" || strings.Contains(server, "://") {
		return server
	}
	if a, err := netip.ParseAddr(server); err == nil {
		return "https://" + net.JoinHostPort(a.String(), "6443")
	}
	if _, _, err := net.SplitHostPort(server); err != nil {
		return "https://" + server + ":6443"
	}
	return "https://" + server
}

// ServerURL is the first server to ask, or "".
func (c Config) ServerURL() string {
	if len(c.Servers) == 0 {
		return ""
	}
	return strings.TrimSuffix(serverAsURL(c.Servers[0]), "/")
}

// ServerAddresses lists the servers to ask as HOST:PORT.
func (c Config) ServerAddresses() []string {
	var out []string
	for _, server := range c.Servers {
		if u, err := url.Parse(serverAsURL(server)); err == nil && u.Hostname() != "" {
			out = append(out, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
		}
	}
	return out
}

// IsSiteToken tells a site's token, with which its servers find each other, from other tokens.
func IsSiteToken(token string) bool { return strings.HasPrefix(strings.TrimSpace(token), "atoll1.") }

// AutoVIP is the word in place of an address with which the site chooses one.
const AutoVIP = "auto"

// SharedAddress is the address that always leads to a living server; the zero address when there is none, or when the site chooses it.
func (c Config) SharedAddress() netip.Addr {
	addr, _ := netip.ParseAddr(c.VIP)
	return addr.Unmap()
}

// SnapshotPath is the folder in which snapshots are kept.
func (c Config) SnapshotPath() string {
	if c.SnapshotDir != "" {
		return c.SnapshotDir
	}
	return filepath.Join(c.DataDir, "server", "snapshots")
}

// StoragePath is the folder in which local volumes are made.
func (c Config) StoragePath() string {
	if c.LocalStoragePath != "" {
		return c.LocalStoragePath
	}
	return filepath.Join(c.DataDir, "storage")
}

// maxTokenBytes bounds a token file; a token has about a hundred bytes.
const maxTokenBytes = 4 << 10

// JoinToken returns the token, read from token-file if that is set; empty when neither is.
func (c Config) JoinToken() (Secret, error) { return secretOr("token-file", c.Token, c.TokenFile) }

// JoinAgentToken returns the agent token, read from agent-token-file if that is set; empty when neither is.
func (c Config) JoinAgentToken() (Secret, error) {
	return secretOr("agent-token-file", c.AgentToken, c.AgentTokenFile)
}

// HubJoinToken returns the token for the hub, read from hub-token-file if that is set; empty when neither is.
func (c Config) HubJoinToken() (Secret, error) {
	return secretOr("hub-token-file", c.HubToken, c.HubTokenFile)
}

func secretOr(name string, s Secret, path string) (Secret, error) {
	if !s.IsEmpty() || path == "" {
		return s, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return Secret{}, &problem{name, remedy.Wrap(fmt.Errorf("read %s: %w", name, err), "create the file, or set %s to the right one", name)}
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxTokenBytes+1))
	if err != nil {
		return Secret{}, &problem{name, remedy.Wrap(fmt.Errorf("read %s: %w", name, err), "set %s to a readable file", name)}
	}
	text := strings.TrimSpace(string(data))
	if text == "" || len(data) > maxTokenBytes || strings.ContainsAny(text, "\r\n") {
		return Secret{}, problemf(name, "write the token and nothing else into "+path, "%s %s does not hold one token", name, path)
	}
	return NewSecret(text), nil
}
