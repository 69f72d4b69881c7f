package controller

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// dnsServer answers on loopback. A name with the address "" gets SERVFAIL, as from a forwarder without its uplink.
func dnsServer(t *testing.T, zone map[string]string) netip.AddrPort {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		for packet := make([]byte, 1500); ; {
			var m dnsmessage.Message
			n, client, err := conn.ReadFrom(packet)
			if err != nil || m.Unpack(packet[:n]) != nil {
				return
			}
			m.Response, m.RecursionAvailable = true, true
			switch address, known := zone[m.Questions[0].Name.String()]; {
			case !known:
				m.RCode = dnsmessage.RCodeNameError
			case address == "":
				m.RCode = dnsmessage.RCodeServerFailure
			default:
				m.Answers = []dnsmessage.Resource{{
					Header: dnsmessage.ResourceHeader{Name: m.Questions[0].Name, Class: dnsmessage.ClassINET},
					Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
				}}
			}
			if reply, err := m.Pack(); err == nil {
				_, _ = conn.WriteTo(reply, client)
			}
		}
	}()
	return netip.MustParseAddrPort(conn.LocalAddr().String())
}

func TestNamesResolveAsForPods(t *testing.T) {
	cluster := dnsServer(t, map[string]string{"scale.test.": "192.0.2.1", "erp.test.": "", "local.test.": "127.0.0.1"})
	upstream := dnsServer(t, map[string]string{"scale.test.": "192.0.2.2", "erp.test.": "192.0.2.2", "node.test.": "192.0.2.2"})
	node := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, upstream.String())
	}}
	stored := route.Table{Listeners: []route.Listener{{Hosts: []route.VirtualHost{{Rules: []route.Rule{{
		Backends: []route.Backend{{Name: "stored", Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.3:80")}}},
	}}}}}}}
	for name, row := range map[string]struct {
		host, backend string
		mayBeAbsent   bool
		want          string
	}{
		"cluster DNS comes first":      {"scale.test", "stored", false, "[192.0.2.1]"},
		"only the node knows the name": {"node.test", "new", false, "[192.0.2.2]"},
		"an address as the name":       {"192.0.2.4", "new", false, "[192.0.2.4]"},
		"a restart without the uplink": {"erp.test", "stored", false, "[192.0.2.3]"},
		"never answered":               {"erp.test", "new", false, errNoAnswer.Error()},
		"a site without cluster DNS":   {"erp.test", "new", true, "[192.0.2.2]"},
		"a removed name":               {"gone.test", "stored", false, errNoSuchName.Error()},
		"loopback":                     {"local.test", "new", false, errLocalName.Error()},
	} {
		names := newExternalNames(LookupLikePods(cluster, row.mayBeAbsent, node), func() {}, slog.New(slog.DiscardHandler))
		names.want(map[string]string{row.host: row.backend}, stored)
		names.refresh(t.Context())
		known := names.addresses()[row.host]
		got := fmt.Sprint(known.addresses)
		if len(known.addresses) == 0 {
			got = fmt.Sprint(known.err)
		}
		if got != row.want {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}
