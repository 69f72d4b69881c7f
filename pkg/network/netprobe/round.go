package netprobe

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/podprobe"
)

// A round counts attempts and has no deadline. A starved or paused process therefore takes longer, and then finds the
// answers that the kernel has kept. Each attempt has a new source port, so that a dead endpoint of kube-dns gets only
// its share.
const (
	attempts    = 20
	attemptWait = 100 * time.Millisecond
	// reattachEvery is the number of failed rounds after which the probe rules out damage to its own link once more.
	reattachEvery = 20
)

// targets is what one round tests.
type targets struct {
	service netip.Addr
	dns     []netip.Addr // each must answer a query for name
	name    string
}

// test makes one round. An error means that the probe itself does not work.
func (s *sandbox) test(ctx context.Context, t targets) (fault podprobe.Fault, err error) {
	if s.namespace == nil || s.failures%reattachEvery == 1 {
		if err := s.attach(); err != nil {
			return fault, err
		}
	}
	err = s.inside(func() (err error) {
		fault, err = round(ctx, t)
		return err
	})
	switch {
	case err == nil && !fault.Failing():
		s.failures = 0
	case s.routed():
		s.failures++
	default:
		s.detach()
		return podprobe.Fault{}, fmt.Errorf("the link %s was removed or changed", hostLink)
	}
	return fault, err
}

// round must run in the sandbox.
func round(ctx context.Context, t targets) (fault podprobe.Fault, err error) {
	query, err := new(dns.Msg).SetQuestion(dns.Fqdn(t.name), dns.TypeA).Pack()
	if err != nil {
		return fault, fmt.Errorf("make a query for %s: %w", t.name, err)
	}
	service := &flow{to: netip.AddrPortFrom(t.service, podprobe.Port)}
	flows := []*flow{service}
	for _, server := range t.dns {
		flows = append(flows, &flow{to: netip.AddrPortFrom(server, 53), query: query})
	}
	var open sockets
	defer open.close()
	if err := open.listen(); err != nil {
		return fault, fmt.Errorf("listen in the probe's namespace: %w", err)
	}
	for try := 0; try < attempts && ctx.Err() == nil; try++ {
		waiting := slices.DeleteFunc(slices.Clone(flows), func(f *flow) bool { return f.answered })
		for _, f := range waiting {
			if err := f.attempt(&open, attemptWait/time.Duration(len(waiting))); err != nil {
				return fault, fmt.Errorf("send to %s: %w", f.to, err)
			}
		}
	}
	return podprobe.Fault{Services: !service.answered, DNS: slices.ContainsFunc(flows[1:], func(f *flow) bool { return !f.answered })}, nil
}

// flow is the attempts to reach one address. Any DNS reply counts, since the probe tests the path and not the records.
type flow struct {
	to       netip.AddrPort
	query    []byte // nil for a TCP handshake, which the kernel completes without this process
	pending  []unix.PollFd
	answered bool
}

// attempt sends once more, and waits for an answer to any attempt.
func (f *flow) attempt(open *sockets, wait time.Duration) error {
	kind, event := unix.SOCK_STREAM, int16(unix.POLLOUT)
	if f.query != nil {
		kind, event = unix.SOCK_DGRAM, unix.POLLIN
	}
	fd, err := open.add(kind)
	if err != nil {
		return err
	}
	err = unix.Connect(fd, &unix.SockaddrInet4{Addr: f.to.Addr().As4(), Port: int(f.to.Port())})
	if err == nil && f.query != nil {
		_, err = unix.Write(fd, f.query)
	}
	if err == nil || errors.Is(err, unix.EINPROGRESS) { // any other error is a refusal
		f.pending = append(f.pending, unix.PollFd{Fd: int32(fd), Events: event})
	}
	for end := time.Now().Add(wait); wait > 0 && !f.answered; wait = time.Until(end) {
		_, err := unix.Poll(f.pending, int(wait.Milliseconds())+1)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		f.answered = slices.ContainsFunc(f.pending, func(p unix.PollFd) bool { return p.Revents == event })
		f.pending = slices.DeleteFunc(f.pending, func(p unix.PollFd) bool { return p.Revents != 0 })
	}
	return nil
}

// sockets are those of one round. Package net would report a timeout even if the answer were already waiting.
type sockets []int

func (s *sockets) add(kind int) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		*s = append(*s, fd)
	}
	return fd, err
}

// listen opens the Service's endpoint. Closing it resets the connections, so none stays in TIME_WAIT.
func (s *sockets) listen() error {
	fd, err := s.add(unix.SOCK_STREAM)
	if err != nil {
		return err
	}
	return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.Bind(fd, &unix.SockaddrInet4{Port: podprobe.Port}), unix.Listen(fd, attempts))
}

func (s *sockets) close() {
	for _, fd := range *s {
		_ = unix.Close(fd)
	}
}
