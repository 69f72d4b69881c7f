package supervisor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

const (
	socketPrefix = "proxy-"
	socketSuffix = ".sock"
)

// listen returns the descriptor of a new listening socket. Without an address, the socket takes IPv4 and IPv6.
func listen(address netip.AddrPort) (fd int, err error) {
	host := ""
	if address.Addr().IsValid() {
		host = address.Addr().String()
	}
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	listener, err := config.Listen(context.Background(), "tcp", net.JoinHostPort(host, strconv.Itoa(int(address.Port()))))
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	raw, err := listener.(*net.TCPListener).SyscallConn()
	if err != nil {
		return 0, err
	}
	controlErr := raw.Control(func(original uintptr) { fd, err = unix.FcntlInt(original, unix.F_DUPFD_CLOEXEC, 0) })
	return fd, errors.Join(controlErr, err)
}

func bindProblem(l route.Listener, err error) route.Problem {
	p := route.Problem{Listener: l.Name, Down: true, Message: err.Error()}
	if errors.Is(err, unix.EADDRINUSE) {
		p.Message = fmt.Sprintf("port %d is in use by another process on this node", l.Port)
		p.Remedy = fmt.Sprintf("stop that process; ss -ltnp 'sport = :%d' names it", l.Port)
	}
	return p
}

// controlSockets returns the names of the control sockets in dir, including those that a reboot has left.
func controlSockets(dir string) (names []string) {
	entries, _ := os.ReadDir(dir) // dir does not exist before the first table
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), socketPrefix) && strings.HasSuffix(entry.Name(), socketSuffix) {
			names = append(names, entry.Name())
		}
	}
	return names
}

// removeSocket ignores errors, because a leftover only costs the next supervisor one refused connection.
func removeSocket(dir, name string) { _ = os.Remove(filepath.Join(dir, name)) }
