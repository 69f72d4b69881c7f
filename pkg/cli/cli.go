// Package cli is the command tree of atoll: what people and init systems type.
//
// Results go to Streams.Out, everything else to Streams.Err. Exit codes: 0 done, 1 failed, 2 asked wrongly (flags, configuration),
// 3 a check ran and found problems.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	fleetcli "github.com/atollhq/atoll/fleet/cli"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
	"github.com/atollhq/atoll/pkg/cli/backup"
	"github.com/atollhq/atoll/pkg/cli/datastore"
	"github.com/atollhq/atoll/pkg/cli/snapshot"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/version"
)

// Streams are where a command reads and writes.
type Streams = term.Streams

// Exit codes of every command.
const (
	exitDone     = 0
	exitFailed   = 1
	exitUsage    = 2
	exitProblems = 3
)

// errProblems is returned by checks that ran and found something; what they found is already on the page.
var errProblems = term.ErrProblems

// Main runs one command line, the program's name first, and returns the exit code.
func Main(ctx context.Context, s Streams, args []string) int {
	s = s.Guarded()
	err := run(ctx, s, args)
	var usage argument.UsageError
	var passedOn term.ExitCode
	switch {
	case err == nil:
		return exitDone
	case errors.As(err, &passedOn):
		return int(passedOn)
	case errors.Is(err, errProblems), errors.Is(err, snapshot.ErrProblems):
		return exitProblems
	case errors.As(err, &usage), errors.Is(err, config.ErrInvalid):
		remedy.Fprint(s.Err, err)
		return exitUsage
	default:
		remedy.Fprint(s.Err, err)
		return exitFailed
	}
}

// asItself lists the programs that atoll is when called by their name, through a link.
var asItself = []string{"kubectl", "ctr"}

func run(ctx context.Context, s Streams, args []string) error {
	if name := filepath.Base(args[0]); slices.Contains(asItself, name) {
		args = append([]string{"atoll", name}, args[1:]...)
	}
	return cmdline.Run(ctx, newApp(s), args)
}

func newApp(s Streams) *cli.App {
	app := cli.NewApp()
	app.Name = "atoll"
	app.Usage = "self-managing Kubernetes for small sites"
	app.HideVersion = true // the library's flag would print one line, without the components
	app.Flags = []cli.Flag{&cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Usage: "print the version", DisableDefaultText: true}}
	app.HideHelpCommand = true
	app.EnableBashCompletion = true
	app.Reader, app.Writer, app.ErrWriter = s.In, s.Out, s.Err
	app.ExitErrHandler = func(*cli.Context, error) {} // Main decides about exit codes
	app.OnUsageError = func(c *cli.Context, err error, _ bool) error { return cmdline.FlagError(c.Command, err) }
	app.CommandNotFound = nil
	app.Commands = []*cli.Command{
		withData(s, config.Server, unlessRetired(s, config.Server, serverCommand(s))),
		withData(s, config.Agent, unlessRetired(s, config.Agent, agentCommand(s))),
		nodeCommand(s), spareCommand(s),
		statusCommand(s), diagnoseCommand(s), holdCommand(s), resumeCommand(s), kubectlCommand(s), ctrCommand(),
		tokenCommand(s), memberCommand(s), siteCommand(s), certificateCommand(s), configCommand(s), checkConfigCommand(s),
		snapshot.Command(snapshot.Streams{Out: s.Out, Err: s.Err}, snapshot.Sockets{Datastore: node.DatastoreSocket, Status: node.StatusSocket}),
		backup.Command(backup.Env{Out: s.Out, Err: s.Err, StatusSocket: node.StatusSocket, Bucket: node.BackupBucket}),
		volumeCommand(s), diskCommand(s), deviceCommand(s), gatewayAPICommand(s), upgradeCommand(s), datastore.Command(datastore.Streams{Out: s.Out, Err: s.Err}),
		hubCommand(s), fleetcli.Command(s, hubBackup(s)),
		cmdline.CompletionCommand(s.Out), versionCommand(s), containerdCommand(), guardCommand(), upgradeCheckCommand(s), renderCommand(s),
	}
	app.Action = func(c *cli.Context) error {
		if c.Bool("version") {
			printVersion(s.Out)
			return nil
		}
		if c.Args().Present() {
			return argument.Wrong(unknownCommand(app, c.Args().First()))
		}
		return cli.ShowAppHelp(c)
	}
	for _, c := range app.Commands {
		term.ReportUsageErrors(c)
		argument.InAnyOrder(c)
	}
	return app
}

func unknownCommand(app *cli.App, name string) error {
	var names []string
	for _, c := range app.Commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	err := fmt.Errorf("there is no command %q", name)
	if name == "crictl" {
		return remedy.Wrap(err, "use `atoll ctr containers list`, or a crictl of your own with --runtime-endpoint unix://%s", node.ContainerdSocket)
	}
	if app.Command("fleet").Command(name) != nil {
		return remedy.Wrap(err, "did you mean `atoll fleet %s`?", name)
	}
	if near := config.Nearest(name, names); near != "" {
		return remedy.Wrap(err, "did you mean `atoll %s`?", near)
	}
	return remedy.Wrap(err, "see `atoll --help`")
}

func versionCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "print the version of atoll and of its embedded components",
		Action: func(c *cli.Context) error {
			if refusal := stagedRefusal(c.Context); refusal != nil {
				fmt.Fprintln(s.Out, refusal) // with exit code 0, after which older nodes report the whole line at once
			}
			printVersion(s.Out)
			return nil
		},
	}
}

func printVersion(w io.Writer) {
	fmt.Fprintln(w, version.String())
	for _, m := range []string{"k8s.io/kubernetes", "github.com/containerd/containerd/v2", "github.com/k3s-io/kine", "modernc.org/sqlite", "go.etcd.io/raft/v3", "github.com/coredns/coredns"} {
		if v := version.Of(m); v != "" {
			fmt.Fprintf(w, "  %s %s\n", m, v)
		}
	}
}
