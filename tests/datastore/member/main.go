// Command member is `atoll datastore` without the rest of atoll, so that a change of the datastore can be tried seconds later. Its
// arguments are atoll's own: member datastore --name n1 ...
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/cli/datastore"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	app := cli.NewApp()
	app.Name = "member"
	app.ExitErrHandler = func(*cli.Context, error) {} // below
	app.Commands = []*cli.Command{datastore.Command(datastore.Streams{Out: os.Stdout, Err: os.Stderr})}
	if err := app.RunContext(ctx, os.Args); err != nil {
		remedy.Fprint(os.Stderr, err)
		os.Exit(1)
	}
}
