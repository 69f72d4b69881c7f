// Package backup is the command `atoll backup`: volume backups of a site, made, listed, verified and restored.
package backup

import (
	"context"
	"errors"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/backupcli"
	"github.com/atollhq/atoll/internal/argument"
	repository "github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status"
)

// Env is what the command needs of its surroundings.
type Env struct {
	Out, Err     io.Writer
	StatusSocket string
	// Bucket returns the backups in the bucket of a server's settings, or nil if they name none.
	Bucket func(config.Config) (repository.Destination, error)
}

// Command returns the command with its subcommands.
func Command(e Env) *cli.Command {
	shared := backupcli.Env{Out: e.Out, Err: e.Err, Connect: func(*cli.Context, string) (backupcli.Send, error) { return e.follow, nil }}
	return &cli.Command{
		Name:        "backup",
		Usage:       "back up and restore the replicated volumes of this site",
		Description: "spec.backups of the SiteSettings object turns backups on.",
		Subcommands: append(shared.Commands(), e.choose(), e.fetch()),
	}
}

func (e Env) follow(ctx context.Context, r command.Request, seen func(command.Response)) error {
	return command.Follow(ctx, e.send, r, func(response command.Response) error { seen(response); return nil })
}

func (e Env) send(ctx context.Context, r command.Request) (command.Response, error) {
	client := status.Client(e.StatusSocket)
	defer client.CloseIdleConnections()
	response, err := command.Send(ctx, client, "http://atoll", r)
	if errors.Is(err, command.ErrUnreachable) {
		err = remedy.Wrap(err, "run this with sudo on a server of the site, while `atoll server` runs")
	}
	return response, err
}

func wrong(text, try string) error { return argument.Wrong(remedy.Wrap(errors.New(text), "%s", try)) }
