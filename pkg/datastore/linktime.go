package datastore

import (
	"context"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/datastore/ranking"
)

// linkIsSlow reports whether the kernel, too, finds the round trip to a member slow. Pings also wait for a starved CPU.
// A leader that yielded for that would take its load along, and the leadership would go round.
func (m *member) linkIsSlow(ctx context.Context, id uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, other := range m.state.Members() {
		if other.ID != id {
			continue
		}
		conn, err := m.cfg.Peers.Dial(ctx, other) // a new one, because the kernel remembers the minimum for minutes
		if err != nil {
			return false
		}
		quickest, known := kernelRoundTrip(conn)
		_ = conn.Close()
		return !known || quickest > ranking.FineRoundTrip
	}
	return false
}

// kernelRoundTrip returns the quickest round trip of a connection. It is known for TCP, also under TLS.
func kernelRoundTrip(conn net.Conn) (quickest time.Duration, known bool) {
	for {
		outer, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		conn = outer.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, false
	}
	err = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			quickest, known = time.Duration(info.Min_rtt)*time.Microsecond, true
		}
	})
	return quickest, known && err == nil
}
