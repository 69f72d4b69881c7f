// Command atoll-demo is what scripts/demo runs: the hub, simulated sites and the fleet client. It leaves out the node,
// so it compiles sooner than atoll, and needs neither a C compiler nor root.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/version"
)

func main() { os.Exit(run(config.HideSecrets(os.Args))) }

func run(args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	var err error
	switch {
	case len(args) == 4 && args[1] == "demo-hub":
		err = runHub(ctx, args[2], args[3], log)
	case len(args) == 6 && args[1] == "demo-sites":
		err = sites{hubURL: args[2], caFile: args[3], name: args[4], count: args[5]}.run(ctx, os.Stdin, log)
	case len(args) == 2 && args[1] == "render":
		err = render.Serve(os.Stdin, os.Stdout)
	default:
		return cli.Main(ctx, cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}, args)
	}
	if err != nil {
		remedy.Fprint(os.Stderr, err)
		return 1
	}
	return 0
}

// runHub prints the hub's URL when the hub is ready.
func runHub(ctx context.Context, dataDir, address string, log *slog.Logger) error {
	logging, err := process.Init(process.Config{OnExit: func(code int, stack []byte) {
		log.Error("a Kubernetes component ended the process", "code", code, "stack", string(stack))
	}}, log)
	if err != nil {
		return err
	}
	listener, err := listen(address)
	if err != nil {
		return remedy.Wrap(err, "name a free address and port, as in: make demo LISTEN=127.0.0.1:9443")
	}
	bound := *listener.Addr().(*net.TCPAddr)
	if bound.IP.IsUnspecified() { // as in a container with a published port
		bound.IP = net.IPv4(127, 0, 0, 1)
	}
	url := "https://" + bound.String()
	h, err := hub.New(hub.Config{
		DataDir: dataDir, Listener: listener, URL: url, Built: version.BuiltAt(), Log: log,
		Render: []string{"/proc/self/exe", "render"},
		Settled: func() {
			logging.Settle()
			fmt.Println(url)
		},
	})
	if err != nil {
		return err
	}
	return h.Run(ctx)
}

func listen(address string) (net.Listener, error) {
	if address != "" {
		return net.Listen("tcp", address)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:8443")
	if errors.Is(err, syscall.EADDRINUSE) {
		return net.Listen("tcp", "127.0.0.1:0")
	}
	return listener, err
}
