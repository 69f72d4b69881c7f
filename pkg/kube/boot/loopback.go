package boot

import "net"

// WithIPv4Loopback makes an API server on a dual-stack listener call itself at 127.0.0.1. The server would choose ::1,
// which goes away when the host's owner disables IPv6, and every admission of a pod would then fail.
func WithIPv4Loopback(l net.Listener) net.Listener {
	if l == nil {
		return nil
	}
	addr, ok := l.Addr().(*net.TCPAddr)
	if !ok || !addr.IP.IsUnspecified() {
		return l
	}
	return ipv4Listener{l, addr.Port}
}

type ipv4Listener struct {
	net.Listener
	port int
}

func (l ipv4Listener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero, Port: l.port} }
