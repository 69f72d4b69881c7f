// Package porttest reserves TCP ports for tests whose servers listen later, in another process, or more than once.
package porttest

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

// Reserve returns an address on the IPv4 loopback whose port the kernel gives to nobody until the test ends. A port that was only seen to be free may
// go to the next listener or outgoing connection of any process.
//
// It is held by a socket that is bound and does not listen. So connections are refused until a server listens there, which one can that sets
// SO_REUSEADDR, as Go's and those of databases do (socket(7)).
func Reserve(t testing.TB) netip.AddrPort {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("reserve a port: %v", err)
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(err)
	t.Cleanup(func() { _ = unix.Close(fd) })
	must(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	must(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	name, err := unix.Getsockname(fd)
	must(err)
	bound := name.(*unix.SockaddrInet4)
	return netip.AddrPortFrom(netip.AddrFrom4(bound.Addr), uint16(bound.Port)) //nolint:gosec // a port
}
