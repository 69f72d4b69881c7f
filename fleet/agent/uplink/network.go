package uplink

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/pathmtu"
)

const (
	probeTimeout = 20 * time.Second
	silenceLimit = 30 * time.Second
)

// Probe asks the hub over a new connection which address the hub sees.
func Probe(ctx context.Context, hub string, trust *tls.Config, proxy func(*http.Request) (*url.URL, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, hub+wire.PathAddress, nil)
	if err != nil {
		return "", err
	}
	if proxy == nil {
		proxy = http.ProxyFromEnvironment
	}
	answer, err := (&http.Transport{DialContext: pathmtu.Least.Dial, Proxy: proxy, TLSClientConfig: trust, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return "", err
	}
	address := answer.Header.Get(wire.HeaderAddress)
	if err := answer.Body.Close(); address != "" {
		return address, err
	}
	return "", fmt.Errorf("the hub answers %s without an address", answer.Status)
}

// watchConnection makes the kernel end a connection that has been silent for silenceLimit, as one is after a router's
// failover. The channel's pings may take nine minutes, and more of them would be work for the hub's process.
func watchConnection(conn net.Conn, on bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	limit := silenceLimit
	if !on {
		limit = 0
	}
	// These calls fail only for a connection that has ended. The kernel sends no keepalives while data is
	// unacknowledged, and the user timeout covers both cases.
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: on, Idle: silenceLimit / 3, Interval: 5 * time.Second})
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
		})
	}
}

// sourceFor returns the address that a new connection to remote would come from, or the zero address if there is no
// route. Connecting a UDP socket sends nothing.
func sourceFor(remote netip.AddrPort) netip.Addr {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(remote))
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	return endpoint(conn.LocalAddr()).Addr()
}

func endpoint(addr net.Addr) netip.AddrPort {
	parsed, _ := netip.ParseAddrPort(addr.String()) // zero for what is no IP connection
	return parsed
}

// interfaceWith returns the name of the interface that has an address, or "".
func interfaceWith(addr netip.Addr) string {
	interfaces, _ := net.Interfaces() // without the list the name is unknown
	for _, i := range interfaces {
		addrs, _ := i.Addrs() // a pod's interface may have gone meanwhile
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr() == addr.WithZone("") {
				return i.Name
			}
		}
	}
	return ""
}
