package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func siteRecover(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "recover",
		Usage:     "take a site that has lost its quorum for good back to trading, on its last server",
		ArgsUsage: "SITE[/NODE]",
		Description: "Says until when the survivor was current and what may be lost, offers a newer backup, and asks. It ends when the site trades,\n" +
			"and can be interrupted and run again. If the other servers can be switched on, do that instead.\n" +
			"You need a grant with --sessions recover or shell, and the node's hub-allow must list one of the two.\n\n" +
			"Examples:\n\n   atoll fleet site recover store-0421 --reason \"ticket 4711\" --dry-run\n" +
			"   atoll fleet site recover store-0421 --reason \"ticket 4711\" --use backup --yes",
		Flags: hubFlags(reasonFlag(),
			&cli.StringFlag{Name: "use", Usage: "for volumes whose backup is newer than the survivor's copy: backup or copy", DefaultText: "ask"},
			&cli.BoolFlag{Name: "yes", Usage: "confirm that the other servers are lost for good"},
			cmdline.DryRun("only say what would be lost"),
			cmdline.Timeout(0),
		),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			r := &quorumRecovery{
				out: s.Out, log: s.Err, use: survivor.Choice(c.String("use")), yes: c.Bool("yes"), dryRun: c.Bool("dry-run"), began: time.Now(),
				session: session.Request{Kind: session.Recover, Reason: c.String("reason"), For: session.MaxLifetime},
			}
			if r.site, r.session.Node, err = session.SplitNode(name); err == nil {
				err = errors.Join(r.session.Check(), r.use.Check())
			}
			if err != nil {
				return argument.Wrong(err)
			}
			if term.IsTerminal(s.In) {
				r.in = bufio.NewReader(s.In)
			}
			if r.hub, err = connectHub(c); err != nil {
				return err
			}
			ctx := c.Context
			if timeout := c.Duration("timeout"); timeout > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, timeout)
				defer cancel()
			}
			return r.run(ctx)
		},
	}
}

// survivorHub is what a recovery needs of the hub.
type survivorHub interface {
	Site(ctx context.Context, name string) (*api.Site, error)
	SiteBackups(ctx context.Context, site string) ([]backup.Summary, error)
	RecoveryStep(ctx context.Context, site string, r session.Request, seen func(survivor.Report)) (survivor.Report, error)
}

// quorumRecovery is one run of `site recover`. The site keeps all state, so another run continues this one.
type quorumRecovery struct {
	hub         survivorHub
	site        string
	session     session.Request
	use         survivor.Choice
	yes, dryRun bool

	in       *bufio.Reader // nil if nobody can be asked
	out, log io.Writer
	began    time.Time
	progress string // the last line of it
}

func (r *quorumRecovery) run(ctx context.Context) error {
	report, err := r.inspect(ctx)
	if err != nil {
		return err
	}
	switch {
	case !report.Quorum:
		if err := r.preview(ctx, report); err != nil || r.dryRun {
			return err
		}
		report, err = r.begin(ctx, report)
	case report.Recovery == nil:
		return r.nothingToRecover(report)
	default:
		r.say("%s has a quorum. It was recovered at %s:", r.site, survivor.Stamp(report.Recovery.At))
		if r.sayLoss(report.Recovery.Contact); r.dryRun {
			r.sayNewer(report.Recovery.Pending())
			return nil
		}
	}
	if err == nil {
		err = r.settle(ctx, report)
	}
	if err == nil {
		err = r.awaitTrade(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return remedy.Wrap(fmt.Errorf("stopped following the recovery of %s: %s", r.site, r.progress), "the site goes on by itself; run the command again to follow it")
	}
	return err
}

func (r *quorumRecovery) nothingToRecover(report survivor.Report) error {
	return remedy.Wrap(fmt.Errorf("%s has a quorum, as its server %s reports, and nothing was recovered", r.site, wire.OneLine(report.Node)),
		"if the site does not trade, `atoll fleet site show %s` says why", r.site)
}

// say prints a line. It is cleaned, because the site supplies names and texts.
func (r *quorumRecovery) say(format string, args ...any) {
	fmt.Fprintln(r.out, wire.OneLine(fmt.Sprintf(format, args...)))
}

func (r *quorumRecovery) sayLoss(c survivor.Contact) {
	for _, clause := range c.Loss() {
		r.say("- %s", clause)
	}
}

func (r *quorumRecovery) sayNewer(newer []survivor.Backup) {
	for _, b := range newer {
		r.say("- %s, which is newer than the survivor's copy", b)
	}
}

// preview says what is lost, and gets the choice and the confirmation.
func (r *quorumRecovery) preview(ctx context.Context, report survivor.Report) error {
	if report.Obstacle != nil {
		return report.Obstacle.Err()
	}
	site, err := r.hub.Site(ctx, r.site)
	if err != nil {
		return err
	}
	repositories, err := r.hub.SiteBackups(ctx, r.site)
	if err != nil {
		return fmt.Errorf("look for a newer backup: %w", err)
	}
	r.say("%s has no quorum. A recovery makes %s its only server:", r.site, report.Node)
	r.sayLoss(report.Contact)
	if since := site.Status.Since; since != nil && site.Status.Phase == api.PhaseAway {
		r.say("- the hub noticed at %s that the site was gone", survivor.Stamp(since.Time))
	}
	newer := newerBackup(report.Contact, site.Status.Storage, repositories)
	if newer.IsZero() {
		r.say("- the hub knows of no newer backup")
	} else {
		r.say("- a backup of %s is newer than the survivor's copy", survivor.Stamp(newer))
	}
	if !site.Status.Storage.MissingBackup().IsZero() {
		r.say("- the last backup is damaged or missing at the hub: see `atoll fleet site backups check %s`", r.site)
	}
	if r.dryRun {
		r.say("Nothing was changed.")
		return nil
	}
	if !newer.IsZero() {
		if err := r.choose(); err != nil {
			return err
		}
	}
	if r.yes {
		return nil
	}
	if answer := r.ask("Are the other servers lost for good? [y/N]"); answer != "y" && answer != "yes" {
		return argument.Wrong(remedy.Wrap(errors.New("the recovery is not confirmed, and nothing was changed"), "if the other servers are lost for good, add --yes"))
	}
	return nil
}

// newerBackup returns the time of a backup that is newer than one of the survivor's copies, or zero. The hub cannot read
// backups and sees only the times of those elsewhere, so the site compares them again after its recovery.
func newerBackup(c survivor.Contact, storage *api.SiteStorage, repositories []backup.Summary) (newest time.Time) {
	consider := func(made, copied time.Time) {
		if made.After(copied) && made.After(newest) {
			newest = made
		}
	}
	for _, repository := range repositories {
		consider(repository.Newest, c.Earliest())
	}
	if storage != nil {
		for _, v := range storage.Volumes {
			if v.LastBackup != nil {
				consider(v.LastBackup.Time, c.Until(v.Claim))
			}
		}
	}
	return newest
}

// choose has no default, because either choice gives up writes.
func (r *quorumRecovery) choose() error {
	if r.use == "" {
		r.use = survivor.Choice(r.ask("Go on with the newer backup, or with the survivor's copy? [backup/copy]"))
	}
	if r.use != survivor.UseBackup && r.use != survivor.UseCopy {
		return argument.Wrong(remedy.Wrap(errors.New("a backup is newer than the survivor's copy, and neither is chosen"),
			"add --use backup to restore it, or --use copy to go on without it"))
	}
	return nil
}

// ask returns "" if nobody answers.
func (r *quorumRecovery) ask(question string) string {
	if r.in == nil {
		return ""
	}
	fmt.Fprint(r.log, question, " ")
	line, _ := r.in.ReadString('\n') // the end of the input is no answer
	return strings.ToLower(strings.TrimSpace(line))
}
