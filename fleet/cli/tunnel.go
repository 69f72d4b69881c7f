package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

func fleetTunnel(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "tunnel",
		Usage:     "forward TCP to a node, a Service or a device at a site",
		ArgsUsage: "SITE[/NODE] HOST:PORT",
		Description: "HOST is an address, a node, NAME.NAMESPACE.svc or another name. NODE connects to it, or else any server.\n" +
			"You need a grant with --sessions tunnel, and that node's hub-allow must list the target.\n\n" +
			"Examples:\n\n   atoll fleet tunnel store-0421 192.168.1.50:80 --listen 8080 --reason \"printer jam\"\n" +
			"   ssh -o ProxyCommand='atoll fleet tunnel store-0421 %h:%p --stdio --reason backup' admin@192.168.1.20",
		Flags: hubFlags(reasonFlag(), lifetimeFlag(),
			&cli.StringFlag{Name: "listen", Usage: "local `[ADDRESS:]PORT` to listen on", DefaultText: "a free port of 127.0.0.1"},
			&cli.BoolFlag{Name: "stdio", Usage: "carry one connection on standard input and output, as ssh's ProxyCommand"},
		),
		Action: func(c *cli.Context) error {
			if c.NArg() != 2 {
				return argument.Wrong(remedy.Wrap(errors.New("name a site and a target"), "atoll fleet tunnel store-0421 192.168.1.50:80 --reason TEXT"))
			}
			if c.Bool("stdio") && c.IsSet("listen") {
				return argument.Wrong(remedy.Wrap(errors.New("--stdio and --listen exclude each other"), "remove one of them"))
			}
			site, r, err := sessionRequest(c, session.Request{Kind: session.Tunnel, Target: c.Args().Get(1)})
			if err != nil {
				return err
			}
			hub, err := connectHub(c)
			if err != nil {
				return err
			}
			t := tunnel{hub: hub, site: site, request: r, s: s}
			if c.Bool("stdio") {
				return t.onStdio(c.Context)
			}
			return t.listen(c.Context, cmp.Or(c.String("listen"), "0"))
		},
	}
}

type tunnel struct {
	hub     *hubclient.Client
	site    string
	request session.Request
	s       Streams
}

func (t tunnel) onStdio(ctx context.Context) error {
	conn, err := t.hub.OpenSession(ctx, t.site, t.request)
	if err != nil {
		return err
	}
	defer conn.Abort(nil)
	defer context.AfterFunc(ctx, func() { conn.Abort(errors.New("interrupted")) })()
	go func() { // a read of standard input cannot be interrupted, so this ends with the process
		_, _ = io.Copy(conn, t.s.In) // the other direction reports a broken stream
		_ = conn.CloseWrite()
	}()
	if _, err := io.Copy(struct{ io.Writer }{printable.Raw(t.s.Out)}, conn); err != nil { // a file would wrap the cause in its own error
		return sessionEnded(err)
	}
	return nil
}

// listen forwards each local connection in a session of its own, until the session that it holds open ends.
func (t tunnel) listen(ctx context.Context, address string) error {
	if _, err := strconv.Atoi(address); err == nil {
		address = net.JoinHostPort("127.0.0.1", address)
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return remedy.Wrap(err, "choose another with --listen PORT, or leave it out for a free port")
	}
	defer func() { _ = l.Close() }()
	hold := t.request
	hold.Hold = true
	held, err := t.hub.OpenSession(ctx, t.site, hold)
	if err != nil {
		return err
	}
	defer held.Abort(nil)
	ends := time.Now().Add(t.request.For)
	if tcp, ok := l.Addr().(*net.TCPAddr); ok && !tcp.IP.IsLoopback() {
		fmt.Fprintln(t.s.Err, "Warning: everybody who reaches this address uses the tunnel in your name.")
	}
	fmt.Fprintf(t.s.Out, "%s forwards to %s at %s until %s\n", l.Addr(), t.request.Target, t.site, ends.Format(time.TimeOnly))

	open, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var errLock sync.Mutex
	wg.Go(func() {
		select {
		case <-held.Done():
		case <-open.Done():
		}
		_ = l.Close()
	})
	for {
		var local net.Conn
		if local, err = l.Accept(); err != nil {
			break
		}
		wg.Go(func() {
			if err := t.forward(open, local, ends); err != nil && open.Err() == nil {
				errLock.Lock()
				defer errLock.Unlock()
				remedy.Fprint(t.s.Err, err)
			}
		})
	}
	stop()
	wg.Wait()
	if ctx.Err() != nil {
		return nil //nolint:nilerr // Ctrl-C is how a tunnel is closed
	}
	return sessionEnded(cmp.Or(held.Err(), err))
}

func (t tunnel) forward(ctx context.Context, local net.Conn, ends time.Time) error {
	t.request.For = max(time.Until(ends), time.Second)
	remote, err := t.hub.OpenSession(ctx, t.site, t.request)
	if err != nil {
		_ = local.Close()
		return err
	}
	defer context.AfterFunc(ctx, func() { remote.Abort(errors.New("the listener was closed")) })()
	_, _, _ = stream.Join(local, remote) // resets are routine, and the local program sees them
	return nil
}
