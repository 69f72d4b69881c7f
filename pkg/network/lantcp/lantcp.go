// Package lantcp tunes TCP for a LAN, on which a round trip takes a millisecond.
//
// TCP waits 200 ms before it repeats a lost segment, and doubles the wait each time. Three losses in a row thus silence
// a healthy member for longer than an election timeout, which on a bad cable happens every few minutes.
package lantcp

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// retransmitAfter exceeds the 40 ms by which a receiver may delay its acknowledgement. Linux 6.15 added the option.
const retransmitAfter = 50 * time.Millisecond

// Control returns the Control function of a net.Dialer or net.ListenConfig. Its connections retransmit early, and end
// when sent bytes stay unacknowledged for giveUpAfter, unless that is zero.
func Control(giveUpAfter time.Duration) func(network, address string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) error {
		var err error
		if e := c.Control(func(fd uintptr) {
			retransmitEarly(int(fd))
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(giveUpAfter.Milliseconds()))
		}); e != nil {
			return e
		}
		return err
	}
}

// retransmitEarly ignores errors, because the connection works on a kernel that lacks any of the options.
func retransmitEarly(fd int) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
	// Linear timeouts begin after the initial slow start, which BBR does not leave on a nearly idle connection.
	_ = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "cubic")
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_RTO_MIN_US, int(retransmitAfter.Microseconds()))
}
