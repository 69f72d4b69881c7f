package lantcp

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Delivery is what the kernel knows of a connection's peer.
type Delivery struct {
	// Pending is set while the peer has not acknowledged everything that was sent.
	Pending bool
	// Quiet is the time since the peer's last acknowledgement, less one round trip.
	Quiet time.Duration
	// Ended is set once either end has closed or reset the connection, even if unread data remains.
	Ended bool
}

// Inspect returns the state of a connection. One that is not TCP has the zero state.
func Inspect(conn net.Conn) Delivery {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return Delivery{}
	}
	d := Delivery{Ended: true}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only for a closed connection
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				d = Delivery{
					Pending: info.Unacked > 0, Ended: info.State != unix.BPF_TCP_ESTABLISHED,
					Quiet: time.Duration(info.Last_ack_recv)*time.Millisecond - time.Duration(info.Rtt)*time.Microsecond,
				}
			}
		})
	}
	return d
}
