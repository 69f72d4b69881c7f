package collect

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/pkg/config"
)

const (
	lookupTimeout = 2 * time.Second
	lookupTries   = 2
)

func measureDNS(ctx context.Context, n Node, running bool) diagnose.DNSFacts {
	d := diagnose.DNSFacts{ResolvConf: n.ResolvConf}
	var wg sync.WaitGroup
	switch {
	case !running:
		d.Skipped = "atoll does not run on this node"
	case n.Config.Disabled(config.CoreDNS):
		d.Skipped = "coredns is disabled"
	default:
		wg.Go(func() {
			d.Cluster = lookup(ctx, n.Config.DNSAddress().String(), "kubernetes.default.svc."+n.Config.ClusterDomain)
		})
	}
	servers := n.Forwarders
	if len(servers) == 0 {
		servers = nameservers(n.ResolvConf)
	}
	d.Upstreams = make([]diagnose.Lookup, len(servers))
	for i, server := range servers {
		wg.Go(func() { d.Upstreams[i] = lookup(ctx, server, outsideName(n)) })
	}
	wg.Wait()
	return d
}

// outsideName is a name that the site must be able to resolve: that of the hub or its proxy, else the root zone. A
// name without a dot may need a search domain, and one in /etc/hosts needs no DNS.
func outsideName(n Node) string {
	hub, err := url.Parse(n.Config.Hub)
	if err != nil || hub.Host == "" {
		return "."
	}
	name := hub.Hostname()
	if proxy := hubProxy(n, hub); proxy != nil {
		name = proxy.Hostname()
	}
	hosts, _ := os.ReadFile("/etc/hosts") // there may be none
	if _, err := netip.ParseAddr(name); err == nil || !strings.Contains(name, ".") || strings.Contains(string(hosts), name) {
		return "."
	}
	return name
}

func nameservers(resolvConf string) (servers []string) {
	data, _ := os.ReadFile(resolvConf) // a missing file names no server
	for line := range strings.Lines(string(data)) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == "nameserver" {
			servers = append(servers, fields[1])
		}
	}
	return servers
}

// lookup asks one server directly. Go's resolver would hide which server fails.
func lookup(ctx context.Context, server, name string) diagnose.Lookup {
	l := diagnose.Lookup{Server: server, Name: name}
	if _, _, err := net.SplitHostPort(server); err != nil {
		server = net.JoinHostPort(server, "53")
	}
	code, err := query(ctx, server, name)
	for try := 1; try < lookupTries && err != nil; try++ {
		code, err = query(ctx, server, name)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		l.Error = "no answer"
	case err != nil:
		var failed *os.SyscallError
		if errors.As(err, &failed) {
			err = failed.Err // without the local port, so that all nodes report the same text
		}
		l.Error = err.Error()
	case code == dnsmessage.RCodeNameError:
		l.NotFound = name != "."
	case code != dnsmessage.RCodeSuccess:
		l.Error = fmt.Sprintf("answers %s", strings.TrimPrefix(code.String(), "RCode"))
	}
	return l
}

func query(ctx context.Context, server, name string) (dnsmessage.RCode, error) {
	qname, err := dnsmessage.NewName(strings.TrimSuffix(name, ".") + ".")
	if err != nil {
		return 0, err
	}
	kind := dnsmessage.TypeA
	if name == "." {
		kind = dnsmessage.TypeNS
	}
	message := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: uint16(rand.Uint32()), RecursionDesired: true}, //nolint:gosec // only reported
		Questions: []dnsmessage.Question{{Name: qname, Type: kind, Class: dnsmessage.ClassINET}},
	}
	packet, err := message.Pack()
	if err != nil {
		return 0, err
	}
	conn, err := (&net.Dialer{Timeout: lookupTimeout}).DialContext(ctx, "udp", server)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(lookupTimeout)); err != nil {
		return 0, err
	}
	if _, err := conn.Write(packet); err != nil {
		return 0, err
	}
	for reply := make([]byte, 1500); ; {
		size, err := conn.Read(reply)
		if err != nil {
			return 0, err
		}
		if header, err := new(dnsmessage.Parser).Start(reply[:size]); err == nil && header.Response && header.ID == message.ID {
			return header.RCode, nil
		}
	}
}
