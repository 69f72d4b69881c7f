package session

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// AllowList is a node's setting hub-allow. The zero value allows nothing.
type AllowList struct {
	kinds   []Kind
	targets []targetRule
}

// targetRule has either a network or a name, which may begin with "*.".
type targetRule struct {
	network     netip.Prefix
	name        string
	first, last uint16
}

// ParseAllowList reads entries that are shell, reboot, recover or HOST:PORT. HOST is an address, a CIDR, a name or
// *.DOMAIN, and PORT is a number, FIRST-LAST or *.
func ParseAllowList(entries []string) (a AllowList, err error) {
	for _, entry := range entries {
		entry = strings.ToLower(strings.TrimSpace(entry))
		if kind := Kind(entry); kind == Shell || kind == Reboot || kind == Recover {
			a.kinds = append(a.kinds, kind)
			continue
		}
		rule, err := parseRule(entry)
		if err != nil {
			return AllowList{}, fmt.Errorf("%.80q: %w", entry, err)
		}
		a.targets = append(a.targets, rule)
	}
	return a, nil
}

func parseRule(entry string) (r targetRule, err error) {
	host, ports, err := net.SplitHostPort(entry)
	if err != nil {
		return r, errors.New("not shell, reboot, recover or HOST:PORT")
	}
	if ports == "*" {
		ports = "1-65535"
	}
	firstText, lastText, isRange := strings.Cut(ports, "-")
	if !isRange {
		lastText = firstText
	}
	first, firstErr := strconv.ParseUint(firstText, 10, 16)
	last, lastErr := strconv.ParseUint(lastText, 10, 16)
	if firstErr != nil || lastErr != nil || first == 0 || last < first {
		return r, errors.New("the port is not a number from 1 to 65535, a range or *")
	}
	r.first, r.last = uint16(first), uint16(last)
	if addr, err := netip.ParseAddr(host); err == nil && addr.Zone() == "" {
		r.network = netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
		return r, nil
	}
	if r.network, err = netip.ParsePrefix(host); err == nil {
		if r.network != r.network.Masked() { // the author may have meant the one address
			return r, fmt.Errorf("the network would be %s", r.network.Masked())
		}
		return r, nil
	}
	r.name = strings.TrimSuffix(host, ".")
	if name := strings.TrimPrefix(r.name, "*."); !hostName.MatchString(name) || strings.Trim(name, "0123456789.-") == "" {
		return r, errors.New("the host is not an address, a CIDR, a name or *.DOMAIN")
	}
	return r, nil
}

// Allows reports whether shells, reboots or recoveries are allowed, or any tunnel.
func (a AllowList) Allows(kind Kind) bool {
	return slices.ContainsFunc(a.kinds, func(k Kind) bool { return k.Includes(kind) }) || (kind == Tunnel && len(a.targets) > 0)
}

// AllowsTarget reports whether a tunnel to host may connect to addr, which is host itself or one of its addresses.
//
// Others may control what a name resolves to. So only an entry with an address, or the name localhost, opens the node's
// loopback or a link-local address such as a cloud's metadata service.
func (a AllowList) AllowsTarget(host string, addr netip.Addr, port uint16) bool {
	addr = addr.Unmap()
	if addr.IsUnspecified() { // which Linux connects to loopback
		return false
	}
	byName := addr.IsGlobalUnicast() || (host == "localhost" && addr.IsLoopback())
	return (byName && a.Names(host, port)) || slices.ContainsFunc(a.targets, func(r targetRule) bool {
		return r.hasPort(port) && r.network.Contains(addr)
	})
}

// Names reports whether an entry names the host.
func (a AllowList) Names(host string, port uint16) bool {
	return slices.ContainsFunc(a.targets, func(r targetRule) bool {
		domain, isWildcard := strings.CutPrefix(r.name, "*")
		return r.hasPort(port) && (r.name == host || (isWildcard && strings.HasSuffix(host, domain)))
	})
}

func (r targetRule) hasPort(port uint16) bool { return r.first <= port && port <= r.last }
