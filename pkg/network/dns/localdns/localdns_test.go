package localdns_test

import (
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/dns/localdns"
	"github.com/atollhq/atoll/pkg/network/netnstest"
)

const asNode = "LOCALDNS_TEST_AS_NODE"

var (
	service = netip.MustParseAddr("10.43.0.10")
	own     = netip.MustParseAddr("10.42.0.1")
	other   = netip.MustParseAddr("10.42.1.1")
)

func TestMain(m *testing.M) {
	if os.Getenv(asNode) == "" {
		os.Exit(m.Run())
	}
	err := serve(own)
	if err == nil {
		route := localdns.Route{Service: service, Server: func(context.Context) (netip.Addr, error) { return own, nil }}
		err = route.Run(context.Background(), func() {})
	}
	panic(err)
}

// serve answers every question with the server's own address.
func serve(address netip.Addr) error {
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: "db.", Rrtype: dns.TypeA, Class: dns.ClassINET}, A: address.AsSlice()}}
		_ = w.WriteMsg(reply) // the client notices
	})
	udp, err := net.ListenPacket("udp4", address.String()+":53")
	if err != nil {
		return err
	}
	tcp, err := net.Listen("tcp4", address.String()+":53")
	if err != nil {
		return err
	}
	// Both serve until the process ends.
	go func() { _ = dns.ActivateAndServe(nil, udp, handler) }()
	go func() { _ = dns.ActivateAndServe(tcp, nil, handler) }()
	return nil
}

// answeredBy returns the zero address if no server answers.
func answeredBy(client *netnstest.Namespace, network string) (server netip.Addr) {
	conn, err := client.Dial(network, netip.AddrPortFrom(service, 53), time.Second)
	if err != nil {
		return server
	}
	defer func() { _ = conn.Close() }()
	reply, _, err := (&dns.Client{Timeout: time.Second}).ExchangeWithConn(new(dns.Msg).SetQuestion("db.", dns.TypeA), &dns.Conn{Conn: conn.Conn})
	if err == nil {
		server, _ = netip.AddrFromSlice(reply.Answer[0].(*dns.A).A.To4())
	}
	return server
}

func TestLookupsStayOnTheNodeWhileItsServerAnswers(t *testing.T) {
	node := netnstest.New(t, "node")
	node.Sysctl("net/ipv4/ip_forward", "1")
	pod := node.Attach("pod", []netip.Addr{own}, netip.MustParseAddr("10.42.0.7"))
	peer := node.Attach("peer", []netip.Addr{own}, other)
	node.Route(netip.PrefixFrom(service, 32), other)
	checktest.NoError(t, peer.Do(func() error { return serve(other) }))
	const kubeProxy = `table ip kube-proxy {
		chain prerouting { type nat hook prerouting priority -100; ip daddr 10.43.0.10 dnat to 10.42.1.1; }
		chain output { type nat hook output priority -100; ip daddr 10.43.0.10 dnat to 10.42.1.1; }
	}`
	node.NFT(kubeProxy)

	atoll := exec.CommandContext(t.Context(), os.Args[0])
	atoll.Env, atoll.Stderr = append(os.Environ(), asNode+"=1"), t.Output()
	checktest.NoError(t, node.Do(atoll.Start))
	reaches := func(when string, server netip.Addr) {
		t.Helper()
		for _, client := range []*netnstest.Namespace{pod, node} {
			for _, network := range []string{"udp", "tcp"} {
				checktest.Eventually(t, when+", "+client.Name+" asks "+server.String()+" by "+network, func() bool { return answeredBy(client, network) == server })
			}
		}
	}
	reaches("at first", own)
	netnstest.New(t, "rebooted").NFT(node.NFT("list ruleset")) // administrators save their firewalls in this way
	node.NFT("flush ruleset\n" + node.NFT("list ruleset"))
	reaches("after a reload", own)
	node.NFT("flush ruleset\n" + kubeProxy)
	reaches("after a flush", own)
	checktest.NoError(t, atoll.Process.Signal(syscall.SIGSTOP))
	reaches("while atoll is frozen", other)
	checktest.NoError(t, atoll.Process.Signal(syscall.SIGCONT))
	reaches("after the thaw", own)

	checktest.NoError(t, atoll.Process.Kill())
	_ = atoll.Wait() // reports the signal
	reaches("after a crash", other)
}
