package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/stream"
)

const (
	// reachWithin covers a survivor that has just lost its quorum or restarted, and has no rescue channel yet.
	reachWithin = time.Minute
	// recoveryRetry is slow because each attempt is an event in the audit log.
	recoveryRetry = 3 * time.Second
)

// unreachable reports whether a later session may succeed.
func unreachable(err error) bool {
	later := []int{http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusTooManyRequests}
	return errors.Is(err, hubclient.ErrSessionBroken) || slices.Contains(later, stream.StatusOf(err, 0))
}

// note prints progress when it changes.
func (r *quorumRecovery) note(format string, args ...any) {
	if line := wire.OneLine(fmt.Sprintf(format, args...)); line != r.progress {
		r.progress = line
		fmt.Fprintf(r.log, "%6s  %s\n", time.Since(r.began).Round(time.Second), line)
	}
}

// inspect returns the state of the site, and changes nothing.
func (r *quorumRecovery) inspect(ctx context.Context) (survivor.Report, error) {
	request := r.session
	request.DryRun = true
	for deadline := time.Now().Add(reachWithin); ; {
		report, err := r.hub.RecoveryStep(ctx, r.site, request, func(survivor.Report) {})
		if (err == nil && !report.Restarting) || (err != nil && !unreachable(err)) {
			return report, err
		}
		if err == nil {
			deadline = time.Now().Add(reachWithin)
		}
		if r.note("waiting for a server of %s to reach the hub", r.site); time.Now().After(deadline) || !retry.Sleep(ctx, recoveryRetry) {
			return report, remedy.Instead(errors.Join(err, ctx.Err()),
				"a survivor reaches the hub only if it runs atoll and has a hub-allow; if no server is left, use `atoll fleet site restore`")
		}
	}
}

// step takes a step and follows the site's work on it.
func (r *quorumRecovery) step(ctx context.Context, step survivor.Request) (survivor.Report, error) {
	request := r.session
	request.Recovery = step
	return r.hub.RecoveryStep(ctx, r.site, request, func(report survivor.Report) {
		switch recovery := report.Recovery; {
		case !report.Quorum || recovery == nil || report.Settled:
		case recovery.Problem != "":
			r.note("the site keeps trying: %s", recovery.Problem)
		case !recovery.Compared:
			r.note("the site compares its backups with the survivor's copies")
		case recovery.Use == survivor.UseBackup && len(recovery.Newer) > 0:
			r.note("the site restores backup %s", recovery.Newer[0].Name)
		default:
			r.note("the site opens its volumes")
		}
	})
}

// begin returns the first report of the recovered site. The request goes out once: only a person may repeat it.
func (r *quorumRecovery) begin(ctx context.Context, before survivor.Report) (survivor.Report, error) {
	r.session.Node = before.Node
	if _, err := r.step(ctx, survivor.Request{Begin: true, Use: r.use, Reopen: true}); errors.Is(err, hubclient.ErrSessionBroken) {
		return before, remedy.Wrap(fmt.Errorf("it is not known whether the recovery has begun: %w", err), "run the command again")
	} else if err != nil {
		return before, err
	}
	r.note("%s restarts atoll, looks for the other servers and recovers; safe to interrupt", before.Node)
	for {
		if !retry.Sleep(ctx, recoveryRetry) {
			return before, ctx.Err()
		}
		switch report, err := r.step(ctx, survivor.Request{}); {
		case unreachable(err), err == nil && report.Restarting:
		case err != nil:
			return report, err
		case report.Refused != nil:
			return report, fmt.Errorf("%s has refused: %w", wire.OneLine(report.Node), report.Refused.Err())
		case report.Quorum && (report.Recovery == nil || (before.Recovery != nil && report.Recovery.At.Equal(before.Recovery.At))):
			return report, r.nothingToRecover(report)
		case report.Quorum:
			return report, nil
		case report.Obstacle == nil:
			return report, remedy.Wrap(fmt.Errorf("%s was rebooted before it had recovered", wire.OneLine(report.Node)), "run the command again")
		}
	}
}

// settle follows the site until its volumes have their content, and passes on the choice if the site asks for one.
func (r *quorumRecovery) settle(ctx context.Context, report survivor.Report) error {
	for {
		var step survivor.Request
		switch recovery := report.Recovery; {
		case recovery == nil:
		case recovery.Open():
			r.sayNewer(recovery.Pending())
			if recovery.Damaged && r.use != survivor.UseCopy {
				return remedy.Wrap(errors.New(wire.OneLine(recovery.Problem)), "go on with the survivor's copy: add --use copy; `atoll backup choose` on the node tries the backup again")
			}
			if err := r.confirmChoice(); err != nil {
				return err
			}
			step.Use = r.use
		case r.use == survivor.UseCopy && recovery.Use == survivor.UseBackup && recovery.PausesBackups():
			step.Use = r.use // a person gives up on a backup that cannot be restored
		case report.Settled:
			for _, b := range recovery.Newer {
				if b.Restored {
					r.say("Restored: %s. Later writes are lost.", b)
				} else {
					r.say("Not restored, as chosen: %s.", b)
				}
			}
			return nil
		}
		next, err := r.step(ctx, step)
		if err != nil && !unreachable(err) {
			return err
		} else if err == nil {
			report = next
		}
		if err != nil || !report.Settled {
			if !retry.Sleep(ctx, recoveryRetry) {
				return ctx.Err()
			}
		}
	}
}

// confirmChoice is for a site that may have traded on the survivor's copy since its recovery.
func (r *quorumRecovery) confirmChoice() error {
	r.say("Restoring the backup discards what the site has written to these volumes since its recovery.")
	asked := r.use == ""
	if err := r.choose(); err != nil || r.yes || asked {
		return err
	}
	if answer := r.ask(fmt.Sprintf("Go on with the %s? [y/N]", r.use)); answer != "y" && answer != "yes" {
		return argument.Wrong(remedy.Wrap(errors.New("the choice is not confirmed"), "add --yes"))
	}
	return nil
}

// awaitTrade ends when the site's own verdict says that it trades.
func (r *quorumRecovery) awaitTrade(ctx context.Context) error {
	for {
		site, err := r.hub.Site(ctx, r.site)
		if err != nil {
			return err
		}
		switch verdict := site.Status.Verdict(time.Now()); {
		case verdict.Trades() && verdict.Server == "":
			if verdict.State == wire.CanTrade {
				r.say("%s trades.", r.site)
			} else {
				r.say("%s trades, and is at risk: %s", r.site, verdict.Text)
				r.say("Next: %s", verdict.Remedy)
			}
			return nil
		case runsNoApps(verdict):
			r.say("%s has a quorum. It runs no apps.", r.site)
			return nil
		case verdict.Current() && verdict.Server == "":
			r.note("waiting for the site to trade: %s", verdict.Text)
		default:
			r.note("waiting for the site's verdict")
		}
		if !retry.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}
