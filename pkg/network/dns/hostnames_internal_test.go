package dns

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/atollhq/atoll/internal/checktest"
)

// lanServer knows some names, and is silent about the zone isp.test, as a router without its uplink is.
func lanServer(t *testing.T, names map[string]string) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
		q, m := r.Question[0], new(dns.Msg).SetReply(r)
		switch addr := names[canonical(q.Name)]; {
		case strings.HasSuffix(q.Name, ".isp.test."):
			return
		case addr == "":
			m.Rcode = dns.RcodeNameError
		case q.Qtype == dns.TypeA:
			m.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(addr)}}
		}
		m.RecursionAvailable = true
		_ = w.WriteMsg(m)
	})}
	go func() { _ = server.ActivateAndServe() }()
	return conn.LocalAddr().String()
}

func avahi(t *testing.T) string {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			answer := "-15 Timeout reached"
			if line, _ := bufio.NewReader(conn).ReadString('\n'); line == "RESOLVE-HOSTNAME-IPV4 printer.local\n" {
				answer = "+ 2 0 printer.local 10.0.0.5"
			}
			_, _ = fmt.Fprintln(conn, answer)
			_ = conn.Close()
		}
	}()
	return socket
}

func TestNamesOfTheHost(t *testing.T) {
	n := newNode(t)
	n.Host = HostSources{HostsFile: filepath.Join(t.TempDir(), "hosts"), AvahiSocket: avahi(t)}
	checktest.NoError(t, os.WriteFile(n.Host.HostsFile, []byte("127.0.1.1 me\n10.0.0.1 Scale scale.shop.test till.test # not.this\nno address\n"), 0o600))
	n.Hosts = []Host{{IP: "10.0.0.2", Names: []string{"till.test"}}}
	n.Search = []string{"lan.test", "isp.test"}
	n.Upstreams = []string{lanServer(t, map[string]string{"nas.lan.test": "10.0.0.3", "erp.corp.test": "10.0.0.4", "ad.local": "10.0.0.6"}), upstream(t, "10.9.9.9")}
	n.start(t, nil)
	for name, want := range map[string]string{
		"scale": "10.0.0.1", "scale.shop.test": "10.0.0.1", "till.test": "10.0.0.2", "me": "", "not.this": "",
		"nas": "10.0.0.3", "erp.corp.test": "10.0.0.4", "printer.local": "10.0.0.5", "ad.local": "10.0.0.6",
	} {
		n.want(t, name, want)
	}
	n.wantEmpty(t, "scale", dns.TypeAAAA, dns.RcodeSuccess)
	n.wantEmpty(t, "printer.local.isp.test", dns.TypeA, dns.RcodeNameError)
	n.wantEmpty(t, "erp.corp.test.isp.test", dns.TypeA, dns.RcodeNameError)
}

func TestAStubThatDoesNotRunIsPassedOver(t *testing.T) {
	closed, err := net.ListenPacket("udp", "127.0.0.1:0")
	checktest.NoError(t, err)
	n := newNode(t)
	n.Upstreams = []string{closed.LocalAddr().String(), upstream(t, "10.0.0.1")}
	checktest.NoError(t, closed.Close())
	n.start(t, nil)
	n.want(t, "any.test", "10.0.0.1")
}
