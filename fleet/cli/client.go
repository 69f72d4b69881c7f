package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
	"github.com/atollhq/atoll/pkg/version"
)

// Main runs one command line of the client, binary name first. The exit codes are those of the full binary: 0 done,
// 1 failed, 2 usage error, 3 a check found problems.
func Main(ctx context.Context, s Streams, args []string) int {
	s = s.Guarded()
	err := cmdline.Run(ctx, clientApp(s), args)
	var passedOn term.ExitCode
	switch {
	case err == nil:
		return 0
	case errors.As(err, &passedOn):
		return int(passedOn)
	case errors.Is(err, term.ErrProblems):
		return 3
	}
	remedy.Fprint(s.Err, err)
	if errors.As(err, &argument.UsageError{}) {
		return 2
	}
	return 1
}

func clientApp(s Streams) *cli.App {
	printVersion := func(*cli.Context) error {
		_, err := fmt.Fprintln(s.Out, version.String(), "(fleet client)")
		return err
	}
	app := cli.NewApp()
	app.Name = "atoll"
	app.Usage = "the fleet client; nodes and hubs need the full Linux binary"
	app.HideVersion, app.HideHelpCommand, app.EnableBashCompletion = true, true, true
	app.Flags = []cli.Flag{&cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Usage: "print the version", DisableDefaultText: true}}
	app.Reader, app.Writer, app.ErrWriter = s.In, s.Out, s.Err
	app.ExitErrHandler = func(*cli.Context, error) {} // Main chooses the exit code
	app.OnUsageError = func(c *cli.Context, err error, _ bool) error { return cmdline.FlagError(c.Command, err) }
	app.Commands = []*cli.Command{
		Command(s, backupNotInClient()),
		cmdline.CompletionCommand(s.Out),
		{Name: "version", Usage: "print the version", Action: printVersion},
	}
	app.Action = func(c *cli.Context) error {
		switch {
		case c.Bool("version"):
			return printVersion(c)
		case c.Args().Present():
			return argument.Wrong(remedy.Wrap(fmt.Errorf("the fleet client has no command %q", c.Args().First()),
				"see `atoll fleet --help`; node and hub commands need the full Linux binary, and kubectl is a separate install"))
		}
		return cli.ShowAppHelp(c)
	}
	for _, c := range app.Commands {
		term.ReportUsageErrors(c)
		argument.InAnyOrder(c)
	}
	return app
}

// backupNotInClient stands in for `atoll fleet backup`, which reads the hub's data directory.
func backupNotInClient() *cli.Command {
	return &cli.Command{
		Name:            "backup",
		Usage:           "not available in the client: run it on the hub's machine",
		SkipFlagParsing: true,
		Action: func(*cli.Context) error {
			return argument.Wrong(remedy.Wrap(errors.New("the fleet client cannot back up a hub: a backup reads the hub's data directory"),
				"run `atoll hub backup --to FILE` on the hub's machine"))
		},
	}
}
