package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

const repeatable = "The command follows the progress. It can be interrupted and run again at any time.\n\n"

func recoveryFlags(more ...cli.Flag) []cli.Flag {
	return hubFlags(append(more,
		&cli.StringFlag{Name: "key", Usage: "file with the owner's secret age key; it does not leave this machine", TakesFile: true},
		&cli.StringFlag{Name: "before", Usage: "ignore backups after this time, such as 2026-03-01T08:00:00Z"},
		&cli.BoolFlag{Name: "empty", Usage: "go ahead if the site has no intact backup; --empty-claim must still name each claim"},
		&cli.StringSliceFlag{Name: "empty-claim", Usage: "go ahead without the data of the claim `NAMESPACE/NAME` if the backup lacks it; repeatable"},
		cmdline.DryRun("check the request and the key, and change nothing"),
		&cli.BoolFlag{Name: "cancel", Usage: "cancel the operation; no volume with data is deleted"},
		cmdline.Timeout(0),
		outputFlag(allFormats),
	)...)
}

func nodeFlags(more ...cli.Flag) []cli.Flag {
	return append(more,
		&cli.IntFlag{Name: "servers", Usage: "number of new server nodes: 1, 3 or 5", Value: 3},
		&cli.BoolFlag{Name: "new-token", Usage: "print another token for the new nodes, if the first is lost"},
	)
}

func lastBackupFlag() cli.Flag {
	return &cli.BoolFlag{Name: "last-backup", Usage: "use the last backup there is, and do not ask the site that runs the apps for a new one"}
}

func siteRestore(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Usage:     "bring a lost site back on blank nodes, with its objects and volumes",
		ArgsUsage: "SITE",
		Description: "Prints the install command for the blank nodes, waits for them, and restores the site's last backup before any app starts.\n" +
			"The restore ends when the site can trade. " + repeatable +
			"Example:\n\n   atoll fleet site restore store-0421 --key owner.txt",
		Flags:  recoveryFlags(nodeFlags()...),
		Action: func(c *cli.Context) error { return recoverSite(c, s, hubapi.Restore) },
	}
}

func siteFailover(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "failover",
		Usage:     "run a site's apps, with their last backup, on another site",
		ArgsUsage: "SITE",
		Description: "The apps keep their variables and secrets, and run beside the host's own in namespaces that end with --NAME.\n" +
			"The site itself stops them whenever it reaches the hub. If it is connected, it first makes a last backup.\n" + repeatable +
			"Examples:\n\n   atoll fleet site failover store-0421 --to store-0107 --key owner.txt\n" +
			"   atoll fleet site failover store-0421 --to store-0107 --key owner.txt --host till.example.com=till-0421.example.com --skip signage",
		Flags: recoveryFlags(
			&cli.StringFlag{Name: "to", Usage: "the site that is to run the apps"},
			&cli.StringSliceFlag{Name: "host", Usage: "OLD=NEW renames a host name; NEW alone is for Ingress rules without one (default: NAME.internal); repeatable"},
			&cli.StringSliceFlag{Name: "skip", Usage: "an app that is not to run on the other site; repeatable"},
			lastBackupFlag(),
		),
		Action: func(c *cli.Context) error { return recoverSite(c, s, hubapi.Failover) },
	}
}

func siteFailback(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "failback",
		Usage:     "return a site's apps to it, with the data that they have written meanwhile",
		ArgsUsage: "SITE",
		Description: "The host stops the apps and makes a last backup, which the site restores. The site's former volumes are kept under new names.\n" + repeatable +
			"Examples:\n\n   atoll fleet site failback store-0421 --key owner.txt\n   atoll fleet site failback store-0421 --key owner.txt --new-nodes",
		Flags: recoveryFlags(nodeFlags(
			&cli.BoolFlag{Name: "new-nodes", Usage: "the site's nodes are lost: print a token for blank ones, and wait for them"},
			lastBackupFlag(),
		)...),
		Action: func(c *cli.Context) error { return recoverSite(c, s, hubapi.Failback) },
	}
}

func recoveryRequest(c *cli.Context, kind hubapi.RecoveryKind) (q hubapi.NewRecovery, err error) {
	q = hubapi.NewRecovery{
		Kind: kind, To: c.String("to"), NewNodes: c.Bool("new-nodes"), Skip: c.StringSlice("skip"),
		Empty: c.Bool("empty"), EmptyClaims: c.StringSlice("empty-claim"), LastBackup: c.Bool("last-backup"),
	}
	if text := c.String("before"); text != "" {
		if q.Before, err = time.Parse(time.RFC3339, text); err != nil {
			return q, argument.Wrong(remedy.Wrap(fmt.Errorf("--before %q is not a time", text), "write it like 2026-03-01T08:00:00Z"))
		}
	}
	for _, text := range c.StringSlice("host") {
		old, renamed, both := strings.Cut(text, "=")
		if !both {
			old, renamed = "", text
		}
		if _, twice := q.Hosts[old]; twice {
			return q, argument.Wrong(fmt.Errorf("--host gives %q two new names", old))
		}
		if q.Hosts == nil {
			q.Hosts = map[string]string{}
		}
		q.Hosts[old] = renamed
	}
	if kind == hubapi.Failover && q.To == "" {
		return q, argument.Wrong(remedy.Wrap(errors.New("a failover needs another site as its host"), "add --to SITE"))
	}
	return q, nil
}

func recoverSite(c *cli.Context, s Streams, kind hubapi.RecoveryKind) error {
	name, err := oneArgument(c, "site")
	if err != nil {
		return err
	}
	if c.Bool("cancel") {
		return cancelRecovery(c, s, name, kind)
	}
	request, err := recoveryRequest(c, kind)
	if err != nil {
		return err
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	// A dry run comes first, so that a wrong key is refused before anything has changed.
	request.DryRun = true
	r, err := h.Recover(c.Context, name, request)
	if err != nil {
		return err
	}
	if kind == hubapi.Failback && c.IsSet("servers") && !request.NewNodes && r.Phase != hubapi.WaitingForNodes {
		fmt.Fprintln(s.Err, "Warning: --servers has no effect, because the site keeps its nodes; add --new-nodes if they are lost.")
	}
	f := &follower{hub: h, keyFile: c.String("key"), log: s.Err}
	if term.IsTerminal(s.In) {
		f.terminal = s.In
	}
	if r.Phase == hubapi.WaitingForNodes || r.Phase == hubapi.WaitingForKey || r.Phase == hubapi.Stopping {
		ticket, err := f.ticket(r)
		if err != nil {
			return err
		}
		if ticket != nil && ticket.Location.Kind == backup.Hub { // the hub cannot read which repository it must have
			request.Repository = ticket.Key.ID()
			if r, err = h.Recover(c.Context, name, request); err != nil {
				return err
			}
		}
	}
	if r.Phase != hubapi.Done {
		f.warn(r)
	}
	if c.Bool("dry-run") {
		return printAs(s, c.String("output"), public(r), func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "The %s of %s can go ahead; nothing was changed.\n", kind, name)
			return err
		})
	}
	if r.ID == "" { // a failover stops the site's apps as soon as it begins
		if err := f.confirmPlainDisks(r); err != nil {
			return err
		}
	}
	if r, err = beginRecovery(c, s, h, r, request); err != nil {
		return err
	}
	if r, err = f.follow(c.Context, r, c.Duration("timeout")); err != nil {
		return err
	}
	return printAs(s, c.String("output"), public(r), func(w io.Writer) error { return printRecovery(w, r) })
}

// beginRecovery makes the request for real, with a token if there are blank nodes that have none yet.
func beginRecovery(c *cli.Context, s Streams, h *hubclient.Client, planned hubapi.Recovery, request hubapi.NewRecovery) (hubapi.Recovery, error) {
	address, err := h.PublicURL(c.Context)
	if err != nil {
		return planned, err
	}
	made := addedSite{MadeToken: hubapi.MadeToken{URL: address}}
	if (planned.Phase == hubapi.WaitingForNodes && planned.ID == "") || c.Bool("new-token") {
		token := hubapi.NewToken{Site: planned.Site}
		if c.Int("servers") == 0 {
			return planned, argument.Wrong(errors.New("--servers must be 1, 3 or 5"))
		}
		if made.SiteToken, err = newSiteToken(&token, c.Int("servers")); err != nil {
			return planned, err
		}
		made.Site, request.Token = planned.Site, token.Text
	}
	request.DryRun = false
	r, err := h.Recover(c.Context, planned.Site, request)
	switch {
	case err != nil || r.Phase != hubapi.WaitingForNodes:
	case request.Token != "":
		made.Settings = forBlankNodes(r.OldSettings)
		err = printToken(io.Discard, s.Err, made) // the standard output is for the result
		if r.OldSettings == nil {
			fmt.Fprintf(s.Err, "%s has not reported its settings. If its nodes had vip, hub-allow or other ranges, "+
				"end the command with `sh -s - server` and those flags.\n", r.Site)
		}
		printInstallNotes(s.Err, r)
	default:
		fmt.Fprintln(s.Err, "The token for the blank nodes was printed when this began; --new-token prints another.")
	}
	return r, err
}

func cancelRecovery(c *cli.Context, s Streams, name string, kind hubapi.RecoveryKind) error {
	if c.Bool("dry-run") {
		return argument.Wrong(errors.New("--cancel has no --dry-run"))
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	r, err := h.CancelRecovery(c.Context, name, kind)
	if err != nil {
		return err
	}
	return printAs(s, c.String("output"), public(r), func(w io.Writer) error {
		where := fmt.Sprintf("%s runs its apps on the data that it has", name)
		if r.Phase != hubapi.Cancelled {
			where = "the apps go on running on " + r.To
		} else if r.To != name {
			where += fmt.Sprintf(", and %s stops them and keeps what they wrote there", r.To)
		}
		_, err := fmt.Fprintf(w, "The %s is cancelled: %s.\n", kind, where)
		return err
	})
}

// public leaves out what only the command needs.
func public(r hubapi.Recovery) hubapi.Recovery {
	r.Ticket, r.Recipient = nil, ""
	return r
}
