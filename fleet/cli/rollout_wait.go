package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/internal/hubclient"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/term"
)

// withRolloutWait adds --wait to a command that shows a rollout. The exit codes are those of `status --wait`.
func withRolloutWait(s Streams, command *cli.Command) *cli.Command {
	show := command.Action
	command.Flags = append(command.Flags,
		cmdline.Wait("first wait until the rollout is done or has stopped; the exit code is 3 unless it is done"), cmdline.Timeout(0))
	command.Action = withHubAndName("rollout", func(c *cli.Context, h *hubclient.Client, name string) error {
		if !c.Bool("wait") {
			return show(c)
		}
		follow := func(ctx context.Context, name string) (*api.Rollout, error) { return followRollout(ctx, h, name) }
		err := cmdline.WithinTimeout(c, func(ctx context.Context) error { return awaitRollout(ctx, s.Err, name, follow) })
		if err != nil && !errors.Is(err, term.ErrProblems) {
			return err
		}
		return cmp.Or(show(c), err)
	})
	return command
}

// awaitRollout outlasts a restart of the hub. It returns term.ErrProblems if the rollout stops before it is done.
func awaitRollout(ctx context.Context, log io.Writer, name string, get func(context.Context, string) (*api.Rollout, error)) error {
	stopped := []string{api.RolloutHalted, api.RolloutHeld, api.RolloutUndone, api.RolloutSuperseded}
	failures, shown, wasStopped := 0, "", false
	for {
		switch r, err := get(ctx, name); {
		case err != nil:
			if failures++; shown == "" || failures == failuresInARow {
				return err
			}
		case r.Status.State == api.RolloutDone && unsettled(r.Status.Totals) == 0:
			return nil
		case wasStopped && slices.Contains(stopped, r.Status.State): // twice, because the status lags behind a resume
			return term.ErrProblems
		default:
			failures, wasStopped = 0, slices.Contains(stopped, r.Status.State)
			if line := rolloutLine(hubapi.Rollout{Name: name, State: r.Status.State, Message: r.Status.Message}); line != shown {
				shown = line
				fmt.Fprintln(log, line)
			}
		}
		if !retry.Sleep(ctx, watchEvery) {
			return ctx.Err()
		}
	}
}

func unsettled(n api.SiteCounts) int { return n.Waiting + n.Staging + n.Staged + n.Changing }
