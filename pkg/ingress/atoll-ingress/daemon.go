package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/control"
	"github.com/atollhq/atoll/pkg/ingress/proxy"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// daemon connects the control socket to the proxy.
type daemon struct {
	proxy   *proxy.Proxy
	binary  string
	log     *slog.Logger
	sockets control.Sockets // of the last update, kept for the next supervisor
}

// serve talks to one supervisor at a time, until ctx ends.
func (d *daemon) serve(ctx context.Context, socket *net.UnixListener) {
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	for ctx.Err() == nil {
		conn, err := socket.AcceptUnix()
		if err == nil {
			err = d.session(ctx, conn)
		}
		if ctx.Err() == nil && !errors.Is(err, io.EOF) {
			d.log.Warn("control connection failed", "err", err)
			time.Sleep(time.Second)
		}
	}
}

func (d *daemon) session(ctx context.Context, conn *net.UnixConn) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := control.Send(conn, control.Hello{Binary: d.binary}, d.sockets); err != nil {
		return err
	}
	for {
		update, sockets, err := control.Receive[control.Update](conn)
		if err != nil {
			return err
		}
		if update.Shed {
			d.proxy.Shed()
		}
		d.proxy.Continue(update.Continue)
		var result control.Result
		if update.Table != nil {
			result.Problems = d.apply(update.Table, sockets)
		}
		result.Overflows, result.Requests = d.proxy.Overflows(), d.proxy.Requests()
		if err := control.Send(conn, result, nil); err != nil {
			return err
		}
	}
}

// apply takes ownership of the sockets.
func (d *daemon) apply(data []byte, sockets control.Sockets) []route.Problem {
	table, err := route.Parse(data)
	if err != nil {
		sockets.Close()
		return []route.Problem{{Down: true, Message: err.Error()}}
	}
	d.sockets.Close()
	d.sockets = sockets
	return d.proxy.ApplyWith(table, d.listen)
}

func (d *daemon) listen(address netip.AddrPort) (net.Listener, error) {
	fd, ok := d.sockets[address]
	if !ok {
		return nil, fmt.Errorf("the supervisor sent no socket for port %d", address.Port())
	}
	duplicate, err := syscall.Dup(fd)
	if err != nil {
		return nil, fmt.Errorf("duplicate the socket of port %d: %w", address.Port(), err)
	}
	file := os.NewFile(uintptr(duplicate), "listener")
	defer file.Close()
	return net.FileListener(file)
}
