package lantcp_test

import (
	"context"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/lantcp"
)

// deafen makes a socket drop every packet, as a dead host would.
func deafen(c syscall.RawConn) (err error) {
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	if failure := c.Control(func(fd uintptr) {
		err = os.NewSyscallError("setsockopt", unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll))
	}); failure != nil {
		return failure
	}
	return err
}

func listen(t *testing.T) *net.TCPListener {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.MustParseAddrPort("127.0.0.1:0")))
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	return listener
}

func TestDialOutlivesAttemptsThatGetNoAnswer(t *testing.T) {
	lost := make(chan struct{}, 3)
	dialer := &net.Dialer{Timeout: time.Minute, Control: func(_, _ string, c syscall.RawConn) error {
		select {
		case lost <- struct{}{}:
			return deafen(c)
		default:
			return nil
		}
	}}
	conn, err := lantcp.Dial(t.Context(), dialer, listen(t).Addr().String())
	checktest.NoError(t, err)
	checktest.NoError(t, conn.Close())
}

func TestAnswersAsksTheKernelAndNotTheProcess(t *testing.T) {
	neverAccepts, closed := listen(t), listen(t)
	checktest.NoError(t, closed.Close())
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error { return deafen(c) }}
	config.SetMultipathTCP(false) // such sockets take no filter
	dead, err := config.Listen(context.Background(), "tcp", "127.0.0.1:0")
	checktest.NoError(t, err)
	defer func() { _ = dead.Close() }()
	for name, host := range map[string]struct {
		net.Listener
		answers bool
	}{"a process that hangs": {neverAccepts, true}, "a closed port": {closed, true}, "a dead host": {dead, false}} {
		if got := lantcp.Answers(t.Context(), host.Addr().String()); got != host.answers {
			t.Errorf("%s answers: %t", name, got)
		}
	}
}
