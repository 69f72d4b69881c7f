package settings

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/registries"
)

// Problem is one reason to refuse a Spec. Its text never holds a credential.
type Problem struct {
	Path   []string // below spec; list indexes are decimal numbers
	Text   string
	Remedy string
	// Missing marks a Secret that does not exist yet. Another app may be about to create it.
	Missing bool
}

func (p Problem) String() string {
	return fmt.Sprintf("%s: %s", strings.Join(append([]string{"spec"}, p.Path...), "."), p.Text)
}

type problems []Problem

func (ps *problems) add(text, remedy string, path ...any) {
	p := Problem{Text: text, Remedy: remedy}
	for _, element := range path {
		p.Path = append(p.Path, fmt.Sprint(element))
	}
	*ps = append(*ps, p)
}

// Validate returns everything that is wrong with the Spec by itself, in a stable order.
func (s Spec) Validate() []Problem {
	var ps problems
	validateVirtualIP(s.VirtualIP, &ps, "virtualIP")
	for i, text := range s.ReleasedVirtualIPs {
		validateVirtualIP(text, &ps, "releasedVirtualIPs", i)
	}
	s.validateNetworks(&ps)
	s.Failover.validate(&ps)
	s.Profile.validate(&ps)
	s.Registries.validate(&ps)
	for i, text := range s.CertificateAuthorities {
		if err := checkCertificates(text); err != nil {
			ps.add(err.Error(), "paste the CA's certificate in PEM, and nothing else", "certificateAuthorities", i)
		}
	}
	s.DNS.validate(&ps)
	if s.Proxy != nil {
		s.Proxy.validate(&ps)
	}
	for i, server := range s.NTP.Servers {
		if !validHostPort(server) {
			ps.add(fmt.Sprintf("%q is not a host", server), "write a name or an IP address, with an optional port",
				"ntp", "servers", i)
		}
	}
	if s.Backups != nil {
		s.Backups.validate(&ps)
	}
	validateDeviceClasses(s.DeviceClasses, &ps)
	s.Trade.validate(&ps)
	s.UPS.validate(&ps)
	s.Uplink.validate(&ps)
	s.MQTT.validate(&ps)
	s.Ingress.validate(&ps)
	s.Certificates.validate(&ps)
	return ps
}

// validate uses the rules of registries.yaml, entry by entry so that each problem has a path.
func (r Registries) validate(ps *problems) {
	check := func(c registries.Config, path ...any) {
		if err := c.Validate(); err != nil {
			text := strings.NewReplacer("registries: ", "", "\n", "; ").Replace(err.Error())
			ps.add(text, remedy.Of(err), path...)
		}
	}
	before := len(*ps)
	all := registries.Config{Mirrors: map[string]registries.Mirror{}, Configs: map[string]registries.Registry{}}
	for _, host := range slices.Sorted(maps.Keys(r.Mirrors)) {
		all.Mirrors[host] = registries.Mirror{Endpoints: r.Mirrors[host].Endpoint, Rewrites: r.Mirrors[host].Rewrite}
		check(registries.Config{Mirrors: map[string]registries.Mirror{host: all.Mirrors[host]}}, "registries", "mirrors", host)
	}
	for _, host := range slices.Sorted(maps.Keys(r.Configs)) {
		all.Configs[host] = registries.Registry{}
		check(registries.Config{Configs: map[string]registries.Registry{host: {}}}, "registries", "configs", host)
		if host == registries.Any && r.Configs[host].Auth != nil {
			ps.add("credentials cannot be for every registry", "name the registry instead of *", "registries", "configs", host)
		}
	}
	if len(*ps) == before {
		check(all, "registries")
	}
}

// checkCertificates accepts one or more PEM certificates. A private key is refused because the object is no Secret.
func checkCertificates(text string) error {
	count := 0
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			return errors.New("holds a PEM block that is not a certificate")
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return fmt.Errorf("holds a certificate that cannot be parsed: %w", err)
		}
		count++
	}
	if count == 0 || count != strings.Count(text, "-----BEGIN") { // pem.Decode skips damaged blocks
		return errors.New("is not a complete PEM certificate")
	}
	return nil
}

func (d DNS) validate(ps *problems) {
	for i, host := range d.Hosts {
		if addr, err := netip.ParseAddr(host.IP); err != nil || addr.Zone() != "" {
			ps.add(fmt.Sprintf("%q is not an IP address", host.IP), "write it like 192.168.1.50", "dns", "hosts", i, "ip")
		}
		for j, name := range host.Hostnames {
			if !validName(name) {
				ps.add(fmt.Sprintf("%q is not a DNS name", name), "write it like printer.shop.example",
					"dns", "hosts", i, "hostnames", j)
			}
		}
	}
	zones := map[string]bool{}
	for i, f := range d.Forwarders {
		zone := canonical(f.Zone)
		if f.Zone != "." && !validName(f.Zone) {
			ps.add(fmt.Sprintf("%q is not a DNS zone", f.Zone), `write it like hq.example, or "." for all names`,
				"dns", "forwarders", i, "zone")
		} else if zones[zone] {
			ps.add(fmt.Sprintf("zone %s is listed twice", f.Zone), "list its servers in one entry", "dns", "forwarders", i, "zone")
		}
		zones[zone] = true
		for j, server := range f.Servers {
			if _, ok := dnsServer(server); !ok {
				ps.add(fmt.Sprintf("%q is not the address of a DNS server", server), "write it like 10.0.0.53 or 10.0.0.53:5353",
					"dns", "forwarders", i, "servers", j)
			}
		}
	}
}

// Cluster holds the facts of one site that a Spec can conflict with. The hub does not know them.
type Cluster struct {
	Domain string
	DNS    netip.Addr
	LAN    netip.Prefix // the servers' subnet
	// Pods and Services are the cluster's address ranges.
	Pods, Services netip.Prefix
	// ExternalDatastore rules out replicated volumes and their backups.
	ExternalDatastore bool
}

func (d DNS) validateFor(c Cluster, ps *problems) {
	for i, f := range d.Forwarders {
		if zone := "." + canonical(f.Zone); strings.HasSuffix(zone, "."+canonical(c.Domain)) {
			ps.add(fmt.Sprintf("zone %s belongs to the cluster", f.Zone), "forward only zones outside "+c.Domain,
				"dns", "forwarders", i, "zone")
		}
		for j, server := range f.Servers {
			if addr, _ := dnsServer(server); addr == netip.AddrPortFrom(c.DNS, 53) {
				ps.add(server+" is the cluster's own DNS, so queries would loop", "name a server outside the cluster",
					"dns", "forwarders", i, "servers", j)
			}
		}
	}
}

func (p Proxy) validate(ps *problems) {
	// The URL is never quoted: a wrong one may hold a password.
	switch u, err := url.Parse(p.URL); {
	case strings.Contains(p.URL, "@"):
		ps.add("holds credentials", "put username and password into a Secret, and name it in secretRef", "proxy", "url")
	case err != nil || (u.Scheme != "http" && u.Scheme != "https") || !validHostPort(u.Host) ||
		strings.TrimSuffix(p.URL, "/") != u.Scheme+"://"+u.Host:
		ps.add("is not the URL of a proxy", "write it like http://proxy.example.com:3128", "proxy", "url")
	}
	for i, entry := range p.NoProxy {
		_, err := netip.ParsePrefix(entry)
		if err != nil && !validHostPort(strings.TrimPrefix(strings.TrimPrefix(entry, "*."), ".")) {
			ps.add(fmt.Sprintf("%q is not a host, a domain or a CIDR", entry),
				"write one per entry, like registry.example.com, .example.com or 10.0.0.0/8", "proxy", "noProxy", i)
		}
	}
}

var namePattern = regexp.MustCompile(`^(?:\w(?:[-\w]{0,61}\w)?\.)*\w(?:[-\w]{0,61}\w)?\.?$`)

// validName refuses digits and dots alone, which are a mistyped address.
func validName(name string) bool {
	return len(name) <= 253 && namePattern.MatchString(name) && strings.Trim(name, "0123456789.") != ""
}

func canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func validHostPort(text string) bool {
	if host, port, err := net.SplitHostPort(text); err == nil {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return false
		}
		text = host
	} else if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		text = text[1 : len(text)-1]
	}
	addr, err := netip.ParseAddr(text)
	return (err == nil && addr.Zone() == "") || validName(text)
}

func dnsServer(text string) (netip.AddrPort, bool) {
	server, err := netip.ParseAddrPort(text)
	if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
		server, err = netip.AddrPortFrom(addr, 53), nil
	}
	return server, err == nil && server.Port() != 0 && server.Addr().Zone() == "" && !server.Addr().IsUnspecified()
}
