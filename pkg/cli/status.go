package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/status"
)

func statusCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "show whether this node is healthy and, if not, why and what to do",
		Description: "The first word is OK, DEGRADED or NOT OK. DEGRADED means that the node runs but something needs attention,\n" +
			"such as lost quorum or an app that is down. The exit code is 3 for NOT OK, and 0 otherwise.\n\n" +
			"Examples:\n\n   sudo atoll status\n   sudo atoll status --verbose\n   sudo atoll status -o json",
		Flags: []cli.Flag{cmdline.Output("json"), &cli.BoolFlag{Name: "verbose", Usage: "also list every component, and the pods that are not ready"}},
		Action: func(c *cli.Context) error {
			format := c.String("output")
			report, err := status.Ask(c.Context, node.StatusSocket)
			if errors.Is(err, status.ErrNotRunning) {
				err = whyNotRunning(c, err)
			}
			if err != nil {
				report = status.Report{Summary: err.Error(), Problems: []status.Problem{status.FromError(status.Failing, err)}}
			}
			if format == "json" {
				out := json.NewEncoder(s.Out)
				out.SetIndent("", "  ")
				if err := out.Encode(report); err != nil {
					return err
				}
			} else if err != nil {
				fmt.Fprintf(s.Out, "NOT OK: %v\nTry: %s\n", err, remedy.Of(err))
			} else if c.Bool("verbose") {
				status.PrintVerbose(s.Out, report)
			} else {
				status.Print(s.Out, report)
			}
			if !report.Healthy {
				return errProblems
			}
			return nil
		},
	}
}

// whyNotRunning adds what keeps a node from running and can be seen from outside: a disk that has failed ends atoll, and its log may be on that disk.
func whyNotRunning(c *cli.Context, err error) error {
	loaded, _ := config.Load(config.NewInput(c, "", os.Environ(), os.Hostname).AsService(config.ServiceFile)) // never nil; settings that are wrong have a command of their own
	dir := loaded.Config.DataDir
	if _, missing := os.Stat(dir); errors.Is(missing, fs.ErrNotExist) {
		return err // never started
	}
	for _, p := range node.DiskProblems(dir) {
		if p.Severity == status.Failing {
			return remedy.Instead(fmt.Errorf("%w: %s", err, p.Text), "%s", p.Remedy)
		}
	}
	return err
}
