package channel

import (
	"crypto/tls"
	"net"

	"golang.org/x/sys/unix"
)

// tune makes the kernel hold little that is not sent yet, so that what matters overtakes what is long, and send no probes of its own:
// on thousands of idle connections they would be most of the traffic.
func tune(conn net.Conn) {
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	_ = tcp.SetKeepAlive(false)
	_ = tcp.SetNoDelay(true)
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, notSentBytes) // a wish; it works without
	})
}
