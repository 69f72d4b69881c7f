// Package resolvconf reads the name servers and search domains of a resolv.conf.
package resolvconf

import (
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
)

const (
	maxServers = 15 // CoreDNS forwards to no more
	maxDomains = 32 // the kubelet passes no more to a pod
)

// plainName matches domains and interface names that are safe in a Corefile.
var plainName = regexp.MustCompile(`^[\w-]{1,63}(\.[\w-]{1,63})*$`)

// File is the part of a resolv.conf that the cluster DNS uses.
type File struct {
	// Servers leaves out loopback addresses, which pods cannot reach.
	Servers []string
	// Search is in lower case, without final dots.
	Search []string
}

// Read parses a file. A missing or unreadable file is empty, as it is for the C library.
func Read(path string) File {
	data, _ := os.ReadFile(path)
	return Parse(string(data))
}

// Parse skips what is invalid. As in the kubelet, the last search line wins and a domain line has no effect.
func Parse(text string) File {
	var f File
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		switch fields := strings.Fields(line); {
		case len(fields) < 2:
		case fields[0] == "nameserver":
			addr, err := netip.ParseAddr(fields[1])
			if err == nil && !addr.IsLoopback() && (addr.Zone() == "" || plainName.MatchString(addr.Zone())) {
				f.Servers = add(f.Servers, maxServers, addr.String())
			}
		case fields[0] == "search":
			f.Search = nil
			for _, domain := range fields[1:] {
				domain = strings.ToLower(strings.TrimSuffix(domain, "."))
				if plainName.MatchString(domain) {
					f.Search = add(f.Search, maxDomains, domain)
				}
			}
		}
	}
	return f
}

// Merge returns f with the entries of other appended.
func (f File) Merge(other File) File {
	return File{Servers: add(f.Servers, maxServers, other.Servers...), Search: add(f.Search, maxDomains, other.Search...)}
}

// String returns a resolv.conf that parses to f.
func (f File) String() string {
	var lines []string
	for _, server := range f.Servers {
		lines = append(lines, "nameserver "+server)
	}
	if len(f.Search) > 0 {
		lines = append(lines, "search "+strings.Join(f.Search, " "))
	}
	return strings.Join(lines, "\n")
}

func add(list []string, limit int, entries ...string) []string {
	for _, entry := range entries {
		if len(list) < limit && !slices.Contains(list, entry) {
			list = append(slices.Clip(list), entry)
		}
	}
	return list
}
