package ownports

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
)

const (
	freeWithin = 5 * time.Second
	freePoll   = 20 * time.Millisecond
)

// ReclaimAtStart frees the ports that a node binds before its Guard runs, and returns a note for each pod that it has
// stopped. Pods outlive the process, so one may have bound a port since the last run.
func ReclaimAtStart(ctx context.Context, cfg config.Config, tasks string, log *slog.Logger) (notes []error) {
	cfg.FlannelBackend = "" // an agent has not learnt it yet
	_, stopped := (&scanner{tasks: tasks}).reclaim(ctx, ownOf(cfg), nil, log)
	for _, text := range stopped {
		notes = append(notes, stopNote(text))
	}
	return notes
}

func stopNote(text string) error {
	return remedy.Wrap(errors.New(text), "let the app listen on another port or address, or use a hostPort instead of hostNetwork")
}

// reclaim returns the host's sockets, and a sentence for each pod that it has stopped. The kubelet starts such a pod
// again, which then finds the port taken, as it would have if the node had been first. Ports whose address is not in at
// are left alone.
func (s *scanner) reclaim(ctx context.Context, reserved []ports.Reservation, at map[ports.Address]netip.Addr, log *slog.Logger) (sockets []socket, stopped []string) {
	sockets, err := s.scan(reserved)
	if err != nil {
		log.Warn("cannot list the host's sockets", "err", err)
		return nil, nil
	}
	for _, r := range reserved {
		addr := at[r.Address]
		switch r.Address {
		case ports.All:
			addr = netip.IPv4Unspecified()
		case ports.Loopback:
			addr = loopback()
		}
		want := netip.AddrPortFrom(addr, uint16(r.Number))
		holders := squatters(sockets, r.Protocol, want)
		if len(holders) == 0 || !inUse(ctx, r.Protocol, want) {
			continue
		}
		for _, holder := range holders {
			log.Warn("stopping a container that holds a port of the node", "pod", holder.pod, "port", r.Number, "protocol", r.Protocol)
			kill(holder.container)
			stopped = append(stopped, fmt.Sprintf("pod %s was stopped, because it held port %d/%s, which is used by %s",
				holder.pod, r.Number, strings.ToUpper(r.Protocol), r.UsedBy))
		}
		for began := time.Now(); inUse(ctx, r.Protocol, want) && time.Since(began) < freeWithin; {
			if !retry.Sleep(ctx, freePoll) {
				break
			}
		}
	}
	return sockets, slices.Compact(stopped)
}

// squatters returns the sockets of pods that overlap with want. There are none once the node or the host has a socket
// there: the pod's then coexists, or is not the only obstacle.
func squatters(sockets []socket, protocol string, want netip.AddrPort) (found []socket) {
	for _, s := range sockets {
		overlaps := s.at.Addr() == want.Addr() || s.at.Addr().IsUnspecified() || want.Addr().IsUnspecified()
		switch {
		case !want.IsValid() || s.protocol != protocol || s.at.Port() != want.Port() || !overlaps:
		case s.container == "":
			return nil
		default:
			found = append(found, s)
		}
	}
	return found
}

// inUse binds as the node would. CoreDNS shares its port with any program that allows that.
func inUse(ctx context.Context, protocol string, at netip.AddrPort) bool {
	var listen net.ListenConfig
	if at.Port() == dnsPort {
		listen.Control = func(_, _ string, c syscall.RawConn) error {
			return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
		}
	}
	var bound io.Closer
	var err error
	if protocol == "tcp" {
		bound, err = listen.Listen(ctx, "tcp4", at.String())
	} else {
		bound, err = listen.ListenPacket(ctx, "udp4", at.String())
	}
	if err == nil {
		_ = bound.Close()
	}
	return errors.Is(err, unix.EADDRINUSE)
}

// kill ends all processes of a container, since a supervisor in it would bind again at once. It needs no containerd,
// which does not run yet at a node's start.
func kill(container string) {
	processes, _ := procfs.AllProcs() // the scan has just read them
	for _, p := range processes {
		if slices.Contains(containersOf(p), container) {
			_ = unix.Kill(p.PID, unix.SIGKILL) // it may have ended with the container's first process
		}
	}
}
