// Command atoll-client is `atoll fleet` alone, for Linux, macOS and Windows. It is installed under the name atoll.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/pkg/config"
)

func main() {
	args := config.HideSecrets(os.Args)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	code := cli.Main(ctx, cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}, args)
	stop()
	os.Exit(code)
}
