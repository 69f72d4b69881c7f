package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/fleet/internal/mcs/hubside"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetService(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "service",
		Usage:       "connect to Services that sites export to the hub's side",
		Subcommands: []*cli.Command{serviceForward(s), serviceProxy(s)},
	}
}

func serviceForward(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "forward",
		Usage:     "forward a local port to an exported Service",
		ArgsUsage: "SITE.SERVICE.NAMESPACE." + flow.Zone + ":PORT",
		Description: "Runs until it is interrupted. Needs the role operator at the site.\n\n" +
			"Examples:\n\n   atoll fleet service forward store-0421.stock.shop.svc.clusterset.local:5432 --listen 127.0.0.1:15432",
		Flags: hubFlags(&cli.StringFlag{Name: "listen", Usage: "local `[ADDRESS:]PORT`; port 0 takes a free one", Value: "127.0.0.1:0"}),
		Action: func(c *cli.Context) error {
			address, err := oneArgument(c, "Service")
			if err != nil {
				return err
			}
			target, err := flow.ParseAddress(address)
			if err != nil {
				return argument.Wrong(err)
			}
			return serveServices(c, s, func(ctx context.Context, side *hubside.Side, l net.Listener) error {
				return side.Forward(ctx, l, target)
			})
		},
	}
}

func serviceProxy(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "proxy",
		Usage: "run an HTTP proxy that reaches the exported Services of all sites by name",
		Description: "Takes plain HTTP requests and CONNECT for SITE.SERVICE.NAMESPACE." + flow.Zone + ", and for no other host.\n" +
			"Runs until it is interrupted. Needs the role operator at those sites.\n\n" +
			"Examples:\n\n   atoll fleet service proxy --listen 127.0.0.1:3128",
		Flags: hubFlags(&cli.StringFlag{Name: "listen", Usage: "local `[ADDRESS:]PORT`; port 0 takes a free one", Value: "127.0.0.1:3128"}),
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(errors.New("the proxy takes no arguments: its clients name the Services"))
			}
			return serveServices(c, s, func(ctx context.Context, side *hubside.Side, l net.Listener) error { return side.Proxy(ctx, l) })
		},
	}
}

func serveServices(c *cli.Context, s Streams, serve func(context.Context, *hubside.Side, net.Listener) error) error {
	hub, err := connectHub(c)
	if err != nil {
		return err
	}
	address := c.String("listen")
	if !strings.Contains(address, ":") {
		address = "127.0.0.1:" + address
	}
	l, err := (&net.ListenConfig{}).Listen(c.Context, "tcp", address)
	if err != nil {
		return remedy.Wrap(err, "choose another with --listen PORT")
	}
	defer func() { _ = l.Close() }()
	if !l.Addr().(*net.TCPAddr).IP.IsLoopback() {
		fmt.Fprintf(s.Err, "Warning: everyone who can reach %s connects with your rights.\n", l.Addr())
	}
	fmt.Fprintf(s.Out, "Listening on %s\n", l.Addr())
	return serve(c.Context, &hubside.Side{Dial: hub.DialService, Errors: s.Err}, l)
}
