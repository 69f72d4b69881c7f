package cmdline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/remedy"
)

// Reason declares --reason and -m for a command that runs on a node.
func Reason(usage string) *cli.StringFlag {
	return &cli.StringFlag{Name: "reason", Aliases: []string{"m"}, Usage: usage}
}

// FleetReason is Reason for a fleet command, where ATOLL_REASON can give one reason for a series of commands.
func FleetReason(usage string) *cli.StringFlag {
	f := Reason(usage)
	f.EnvVars = []string{"ATOLL_REASON"}
	return f
}

// Wait declares --wait, --watch and -w. A command that has Wait also has Timeout.
func Wait(usage string) cli.Flag {
	return &cli.BoolFlag{Name: "wait", Aliases: []string{"watch", "w"}, Usage: usage}
}

// Timeout declares --timeout, which ends the waiting but not the operation.
func Timeout(byDefault time.Duration) cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Usage: "stop waiting after this long, and exit with an error; 0 waits to the end", Value: byDefault}
}

// WithinTimeout calls wait with a context that ends after --timeout.
func WithinTimeout(c *cli.Context, wait func(context.Context) error) error {
	timeout := c.Duration("timeout")
	if timeout == 0 {
		return wait(c.Context)
	}
	ctx, cancel := context.WithTimeout(c.Context, timeout)
	defer cancel()
	err := wait(ctx)
	if ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded) {
		return remedy.Wrap(fmt.Errorf("stopped waiting after %s", timeout), "check on the operation later: it continues at the hub")
	}
	return err
}

func (l *line) warnOfIdleTimeout(w io.Writer) {
	waitsByDefault := findFlag(l.command.Flags, "detach") != nil
	_, optional := findFlag(l.command.Flags, "wait").(*cli.BoolFlag)
	if optional && !waitsByDefault && len(l.values("timeout")) > 0 && len(l.values("wait")) == 0 {
		fmt.Fprintln(w, "Warning: --timeout has no effect without --wait")
	}
}

// DryRun declares --dry-run. A dry run changes nothing, and so needs no --yes.
func DryRun(usage string) cli.Flag { return &cli.BoolFlag{Name: "dry-run", Usage: usage} }
