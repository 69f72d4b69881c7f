package dns

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	hostNameTTL = 5
	// hostsFresh is how long the hosts file is not examined again.
	hostsFresh = time.Second
	// multicastWait ends a lookup that Avahi would give up after five seconds, as long as a pod waits in all.
	multicastWait = time.Second
)

// multicastName matches what the C library asks Avahi for.
var multicastName = regexp.MustCompile(`^[\w-]+\.local$`)

// HostSources are where the host's C library finds names before it asks a name server. Either may be missing.
type HostSources struct {
	HostsFile   string
	AvahiSocket string
}

// hostNames answers from HostSources. CoreDNS's hosts plugin would serve loopback addresses, which mean another machine
// in a pod, and a block can have that plugin only once.
type hostNames struct {
	HostSources

	mu      sync.Mutex
	checked time.Time
	file    os.FileInfo
	table   hostsTable
}

type hostsTable struct {
	addrs map[string][]netip.Addr
	names map[string]string // by the name of the reverse lookup
}

func parseHosts(text string) hostsTable {
	t := hostsTable{map[string][]netip.Addr{}, map[string]string{}}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		addr, err := netip.ParseAddr(fields[0])
		if addr = addr.Unmap(); err != nil || addr.IsLoopback() || addr.IsMulticast() || addr.Zone() != "" {
			continue
		}
		reverse, _ := dns.ReverseAddr(addr.String()) // the address is valid
		for _, name := range fields[1:] {
			if _, valid := dns.IsDomainName(name); valid {
				t.addrs[canonical(name)] = append(t.addrs[canonical(name)], addr)
				if t.names[canonical(reverse)] == "" {
					t.names[canonical(reverse)] = name
				}
			}
		}
	}
	return t
}

func (h *hostNames) hosts() hostsTable {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.checked) < hostsFresh {
		return h.table
	}
	h.checked = time.Now()
	file, err := os.Stat(h.HostsFile)
	if err != nil {
		h.file, h.table = nil, hostsTable{}
	} else if h.file == nil || !file.ModTime().Equal(h.file.ModTime()) || file.Size() != h.file.Size() {
		if data, err := os.ReadFile(h.HostsFile); err == nil {
			h.file, h.table = file, parseHosts(string(data))
		}
	}
	return h.table
}

// answer reports whether the host knows a name. Other types than addresses and their reverse are left to the DNS.
func (h *hostNames) answer(ctx context.Context, q dns.Question) (records []dns.RR, known bool) {
	name, table := canonical(q.Name), h.hosts()
	header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET, Ttl: hostNameTTL}
	if target := table.names[name]; target != "" && q.Qtype == dns.TypePTR {
		return []dns.RR{&dns.PTR{Hdr: header, Ptr: dns.Fqdn(target)}}, true
	}
	if q.Qtype != dns.TypeA && q.Qtype != dns.TypeAAAA {
		return nil, false
	}
	addrs := table.addrs[name]
	if len(addrs) == 0 && multicastName.MatchString(name) {
		addrs = h.askAvahi(ctx, name)
	}
	for _, addr := range addrs {
		switch {
		case addr.Is4() && q.Qtype == dns.TypeA:
			records = append(records, &dns.A{Hdr: header, A: addr.AsSlice()})
		case addr.Is6() && q.Qtype == dns.TypeAAAA:
			records = append(records, &dns.AAAA{Hdr: header, AAAA: addr.AsSlice()})
		}
	}
	return records, len(addrs) > 0
}

// askAvahi speaks the protocol of nss-mdns, whose answer is "+ INTERFACE PROTOCOL NAME ADDRESS".
func (h *hostNames) askAvahi(ctx context.Context, name string) []netip.Addr {
	deadline := time.Now().Add(multicastWait)
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "unix", h.AvahiSocket)
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(deadline)                               // fails only for a closed connection
	_, _ = fmt.Fprintf(conn, "RESOLVE-HOSTNAME-IPV4 %s\n", name) // a failure leaves no answer
	line, _ := bufio.NewReader(conn).ReadString('\n')
	if fields := strings.Fields(line); len(fields) == 5 && fields[0] == "+" {
		if addr, err := netip.ParseAddr(fields[4]); err == nil && !addr.IsLoopback() {
			return []netip.Addr{addr}
		}
	}
	return nil
}
