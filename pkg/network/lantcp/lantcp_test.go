package lantcp

import (
	"errors"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestOptionsOutlastTheHandshake(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	checktest.NoError(t, err)
	defer listener.Close()
	conn, err := (&net.Dialer{Control: Control(3 * time.Second)}).Dial("tcp", listener.Addr().String())
	checktest.NoError(t, err)
	defer conn.Close()
	file, err := conn.(*net.TCPConn).File()
	checktest.NoError(t, err)
	defer file.Close()
	for option, atLeast := range map[int]int{unix.TCP_USER_TIMEOUT: 3000, unix.TCP_THIN_LINEAR_TIMEOUTS: 1, unix.TCP_RTO_MIN_US: 50_000} {
		got, err := unix.GetsockoptInt(int(file.Fd()), unix.IPPROTO_TCP, option)
		if option == unix.TCP_RTO_MIN_US && errors.Is(err, unix.ENOPROTOOPT) { // before Linux 6.15
			continue
		}
		if err != nil || got < atLeast || got > atLeast*11/10 { // the kernel rounds up to its tick
			t.Errorf("option %d is %d, want %d: %v", option, got, atLeast, err)
		}
	}
}
