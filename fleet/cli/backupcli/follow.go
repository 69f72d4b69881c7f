package backupcli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// follow sends a request, and shows its replacement until that has ended. It reconnects for as long as that takes.
func (c *call) follow(r command.Request) error {
	ctx := c.Context.Context
	if timeout := c.Duration("timeout"); timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	began, said := time.Now(), ""
	note := func(line string) {
		if line != said {
			said = line
			fmt.Fprintf(c.Env.Err, "%6s  %s\n", age(began), line)
		}
	}
	cancels := r.Operation == command.Undo
	var last command.Replacement
	for failures := 0; ; failures++ {
		err := c.send(ctx, r, func(response command.Response) {
			for _, last = range response.Replacements {
				r, failures = command.Request{Operation: command.Restores, ID: last.ID}, 0
				if !last.Phase.Ended() {
					cancels = false
					note(progressOf(last))
				}
			}
		})
		switch accepted := r.Operation == command.Restores; {
		case last.Phase.Ended():
			return c.conclude(last, cancels)
		case err == nil:
			return remedy.Wrap(errors.New("the site no longer knows of the restore"), "see `atoll backup restores`")
		case ctx.Err() != nil:
		case errors.Is(err, backup.ErrRefused), !accepted && !errors.Is(err, command.ErrUnreachable):
			return err
		default:
			note("the site does not answer; a restore that has begun goes on, and this command waits")
		}
		// At the hub each attempt is an event in the audit trail.
		if !retry.Sleep(ctx, retry.Delay(2*time.Second, 30*time.Second, failures/2)) {
			return remedy.Wrap(errors.New("stopped following the restore"), "the site goes on by itself; `atoll backup restores` shows how far it is")
		}
	}
}

func progressOf(r command.Replacement) string {
	var line string
	switch {
	case r.Phase == command.Filling && r.Percent < 100:
		line = fmt.Sprintf("downloading and verifying the backup: %d%%; safe to interrupt", r.Percent/10*10)
	case r.Phase == command.Filling:
		line = "the content is complete"
	case r.Phase == command.Swapping:
		line = "stopping the claim's pods, and swapping its volume"
	default:
		line = "waiting for the site to trade"
	}
	if r.Problem != nil {
		line += " (" + r.Problem.Cause + ")"
	}
	return line
}

// conclude says how a replacement has ended. cancels is set if this command has asked for its cancellation.
func (c *call) conclude(r command.Replacement, cancels bool) error {
	problem := command.ErrorOf(r.Problem)
	switch {
	case r.Phase == command.Cancelled && cancels:
		c.say(c.Out, "The restore of %s is cancelled.", r.Name())
		return nil
	case r.Phase == command.Cancelled:
		return fmt.Errorf("somebody has cancelled the restore of %s", r.Name())
	case r.Phase == command.Failed && r.Former != "":
		return fmt.Errorf("claim %s is not restored, and keeps its content: %w", r.Name(), problem)
	case r.Phase == command.Failed:
		return fmt.Errorf("claim %s is not restored: %w", r.Name(), problem)
	}
	c.say(c.Out, "Claim %s has its content of %s.", r.Name(), stamp(r.Taken))
	if r.Former != "" {
		c.say(c.Out, "Its content of %s is kept. `atoll backup undo %[2]s` brings that back, and `atoll backup discard %[2]s` frees its space.",
			stamp(r.Stopped), r.Name())
	}
	if problem != nil {
		return fmt.Errorf("the app has not come back: %w", problem)
	}
	if r.HadPods {
		c.say(c.Out, "The site trades.")
	}
	return nil
}
