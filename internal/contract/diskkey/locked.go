package diskkey

import (
	"context"
	"net"
	"net/netip"
	"time"
)

const (
	// Port is the UDP port on which an encrypted node answers a Request or LockedQuestion.
	Port = 10270
	// LockedQuestion is the datagram to which a node replies LockedYes or LockedNo.
	LockedQuestion = "atoll: locked?"
	// LockedYes means that the kernel lacks the key, so the node runs no pods.
	LockedYes = "yes"
	// LockedNo means that the node has its key.
	LockedNo = "no"
)

// Locked reports, within half a second, whether the node at addr says that its disk is locked. A locked node has no
// credentials, so the answer is as unauthenticated as ARP.
func Locked(ctx context.Context, addr netip.Addr) bool {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "udp", netip.AddrPortFrom(addr, Port).String())
	if err != nil {
		return false
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if _, err := conn.Write([]byte(LockedQuestion)); err != nil {
		return false
	}
	answer := make([]byte, 8)
	n, err := conn.Read(answer)
	return err == nil && string(answer[:n]) == LockedYes
}
