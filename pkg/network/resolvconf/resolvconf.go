// Package resolvconf reads the name servers, search domains and options of a resolv.conf.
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
	maxOptions = 32
)

// plainName matches domains and interface names that are safe in a Corefile.
var plainName = regexp.MustCompile(`^[\w-]{1,63}(\.[\w-]{1,63})*$`)

var plainOption = regexp.MustCompile(`^[\w:-]+$`)

// File is the part of a resolv.conf that the cluster DNS uses.
type File struct {
	Servers []string
	// Search is in lower case, without final dots.
	Search  []string
	Options []string
}

// Read parses a file. A missing or unreadable file is empty, as it is for the C library.
func Read(path string) File {
	data, _ := os.ReadFile(path)
	return Parse(string(data))
}

// Parse skips what is invalid. As in the C library, the last search or domain line wins.
func Parse(text string) File {
	var f File
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		switch fields := strings.Fields(line); {
		case len(fields) < 2:
		case fields[0] == "nameserver":
			addr, err := netip.ParseAddr(fields[1])
			if err == nil && (addr.Zone() == "" || plainName.MatchString(addr.Zone())) {
				f.Servers = add(f.Servers, maxServers, addr.String())
			}
		case fields[0] == "options":
			f.Options = add(f.Options, maxOptions, slices.DeleteFunc(fields[1:], func(o string) bool { return !plainOption.MatchString(o) })...)
		case fields[0] == "search", fields[0] == "domain":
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

// Merge returns the servers and search domains of f, and then those of other.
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
	if len(f.Options) > 0 {
		lines = append(lines, "options "+strings.Join(f.Options, " "))
	}
	return strings.Join(lines, "\n")
}

func isStub(server string) bool {
	addr, _ := netip.ParseAddr(server) // the zero address is not on loopback
	return addr.IsLoopback()
}

func add(list []string, limit int, entries ...string) []string {
	for _, entry := range entries {
		if len(list) < limit && !slices.Contains(list, entry) {
			list = append(slices.Clip(list), entry)
		}
	}
	return list
}
