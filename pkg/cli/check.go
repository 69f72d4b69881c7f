package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/host/hostcheck"
	"github.com/atollhq/atoll/pkg/images/registries"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/version"
)

func checkConfigCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "check-config",
		Usage:       "check the settings and whether this machine can run a node",
		Description: "Exit code 2 if the settings are invalid, 3 if something prevents a node from working. Run as root: some checks probe the kernel.\n\nExamples:\n\n   sudo atoll check-config\n   sudo atoll check-config --role agent -o json",
		Flags: append([]cli.Flag{
			cmdline.Output("json"),
			roleFlag(),
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			// An agent's settings are only complete with server and token, which need not be here yet.
			loaded, err := config.Load(config.NewInput(c, "", os.Environ(), os.Hostname).AllOfService(config.ServiceFile))
			if err != nil {
				return argument.Wrong(err)
			}
			cfg := loaded.Config
			_, err = registries.Load(cfg.PrivateRegistry)
			if err := errors.Join(err, node.CheckArguments(loaded)); err != nil {
				return argument.Wrong(err)
			}
			cfg.Role = roleOf(c)
			results := node.CheckMachine(c.Context, cfg, version.BuiltAt(), slog.New(slog.NewTextHandler(s.Err, nil)))
			if err := printChecks(s, results, c.String("output")); err != nil {
				return err
			}
			if hostcheck.Worst(results) == hostcheck.Fail {
				return errProblems
			}
			return nil
		},
	}
}

func printChecks(s Streams, results []hostcheck.Result, format string) error {
	if format == "json" {
		out := json.NewEncoder(s.Out)
		out.SetIndent("", "  ")
		return out.Encode(results)
	}
	tw := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "CHECK\tRESULT\tDETAIL")
	for _, r := range results {
		printable.Rowf(tw, "%s\t%s\t%s\n", r.Name, r.Level, r.Detail)
		if r.Level != hostcheck.OK && r.Remedy != "" {
			fmt.Fprintf(tw, "\t\tTry: %s\n", r.Remedy)
		}
	}
	return tw.Flush()
}
