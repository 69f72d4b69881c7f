package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/node/datadir"
	"github.com/atollhq/atoll/pkg/security/unlock"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/version"
)

// withData starts a node only when it sees its data, or is new. It comes before all that reads the data directory.
func withData(s Streams, role config.Role, command *cli.Command) *cli.Command {
	start := command.Action
	command.Action = func(c *cli.Context) error {
		// The settings are read each time, because correcting data-dir is one of the remedies.
		check := func() (name string, _ error) {
			loaded, err := config.Load(config.NewInput(c, role, os.Environ(), os.Hostname))
			// start reports invalid settings, and an encrypted node waits for its vault.
			if _, encrypted := unlock.Installed(); err != nil || encrypted {
				return "", nil
			}
			return loaded.Config.NodeName, datadir.At(loaded.Config.DataDir).Check()
		}
		if _, cause := check(); cause != nil {
			if _, err := status.Ask(c.Context, node.StatusSocket); !errors.Is(err, status.ErrNotRunning) {
				return explainStart(cause, "start "+string(role)) // another atoll has the socket
			}
			if !awaitData(c.Context, role, check, slog.New(slog.NewTextHandler(s.Err, nil))) {
				return nil
			}
		}
		return start(c)
	}
	return command
}

// awaitData reports whether check has passed before ctx ended. Meanwhile the log and `atoll status` give its error.
func awaitData(ctx context.Context, role config.Role, check func() (name string, _ error), log *slog.Logger) bool {
	const summary = "this node waits for its data"
	var reporting sync.WaitGroup
	defer reporting.Wait() // the node needs the socket next
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()
	report := func(context.Context) status.Report {
		name, cause := check()
		r := status.Report{
			Node: name, Role: string(role), Version: version.Version, Since: began, Now: time.Now(), Address: routedAddress(), Summary: summary,
		}
		if cause != nil {
			r.Problems = []status.Problem{status.FromError(status.Failing, cause)}
		}
		return r
	}
	reporting.Go(func() {
		if err := status.New(node.StatusSocket, report, nil, log).Run(ctx, func() {}); err != nil {
			log.Warn("cannot answer atoll status", "err", err)
		}
	})
	var logged time.Time
	for _, cause := check(); cause != nil; _, cause = check() {
		if time.Since(logged) > 5*time.Minute {
			log.Error(summary, "err", cause, "try", remedy.Of(cause))
			logged = time.Now()
		}
		if !retry.Sleep(ctx, time.Second) {
			return false
		}
	}
	return true
}

func startAfreshCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "start-afresh",
		Usage: "let a node that waits for its lost data start as a new one",
		Description: "The node then joins its site like a blank replacement, or founds an empty site if it was alone. Nothing is deleted.\n\n" +
			"Examples:\n\n   sudo atoll node start-afresh --yes",
		Flags: append([]cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm the change"}}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			if os.Geteuid() != 0 {
				return remedy.Wrap(errors.New("starting afresh needs the rights of root"), "run this with sudo")
			}
			if _, encrypted := unlock.Installed(); encrypted {
				return remedy.Wrap(errors.New("this node's settings are encrypted together with its data"),
					"run atoll-uninstall.sh, and install it as a new node")
			}
			path, err := dataDirOf(c)
			if err != nil {
				return err
			}
			return startAfresh(datadir.At(path), c.Bool("yes"), s)
		},
	}
}

func startAfresh(dir datadir.Dir, confirmed bool, s Streams) error {
	switch cause := dir.Check(); {
	case cause == nil:
		return remedy.Wrap(fmt.Errorf("this node does not wait for data in %s", dir.Path), "see `sudo atoll status`")
	case dir.Used():
		return cause
	case !confirmed:
		return argument.Wrong(remedy.Wrap(errors.New("this node would start without its datastore, keys and volumes, and a lone server would found an empty site"),
			"add --yes if that data is lost for good"))
	}
	if err := dir.StartAfresh(); err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "This node starts afresh in %s. Do not mount its former disk there again: that would hide the new data.\n", dir.Path)
	return nil
}
