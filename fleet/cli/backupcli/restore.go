package backupcli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/printable"
)

func confirmFlags(more ...cli.Flag) []cli.Flag {
	return append(more, &cli.BoolFlag{Name: "yes", Usage: "confirm the change"}, cmdline.DryRun("only say what would be lost"))
}

// request returns a request for the claim that the argument names.
func (c *call) request(operation string) (r command.Request, err error) {
	if len(c.args) != 1 {
		return r, wrong("name one claim, after the flags", "write it as NAMESPACE/CLAIM; `atoll backup list` shows the claims")
	}
	r.Namespace, r.Claim, _ = strings.Cut(c.args[0], "/")
	if r.Operation = operation; r.Namespace == "" || r.Claim == "" {
		return r, wrong("name the claim with its namespace", "write it as NAMESPACE/CLAIM; `atoll backup list` shows the claims")
	}
	return r, nil
}

// plan returns what the site would do. It gives the request its ID.
func (c *call) plan(r *command.Request) (command.Replacement, error) {
	r.ID = strings.ToLower(rand.Text()[:12])
	trial := *r
	trial.DryRun = true
	response, err := c.ask(trial)
	if err == nil && len(response.Replacements) != 1 {
		err = errors.New("the site's answer has no plan")
	}
	if err != nil {
		return command.Replacement{}, err
	}
	return response.Replacements[0], nil
}

// confirmed reports whether the change that was just described is to be made.
func (c *call) confirmed() (bool, error) {
	switch {
	case c.Bool("dry-run"):
		fmt.Fprintln(c.Out, "Nothing was changed.")
		return false, nil
	case !c.Bool("yes"):
		return false, wrong("the change is not confirmed", "add --yes to do it")
	}
	return true, nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func age(t time.Time) time.Duration { return time.Since(t).Round(time.Second) }

func (e Env) restore() *cli.Command {
	return e.finish(&cli.Command{
		Name:      "restore",
		Usage:     "restore one claim from a backup, in place or into a new claim",
		ArgsUsage: "NAMESPACE/CLAIM",
		Description: "--replace says which writes the claim loses, fills a second volume while the app runs, restarts the claim's pods on\n" +
			"that volume, and ends when the site trades. The former content is kept for `undo`. The site completes a restore by\n" +
			"itself, also if the command is interrupted, the uplink fails or the leader dies.\n\nExamples:\n\n" +
			"   sudo atoll backup restore --backup 41-20260901T030000Z --replace --yes shop/ledger\n" +
			"   sudo atoll backup restore --to ledger-copy shop/ledger",
		Flags: confirmFlags(
			&cli.StringFlag{Name: "backup", Usage: "name of the backup", DefaultText: "the newest that has the claim"},
			&cli.StringFlag{Name: "to", Usage: "create a claim of this name in the same namespace"},
			&cli.StringFlag{Name: "class", Usage: "StorageClass of the new claim", DefaultText: "the original's, or replicated if that claim is gone"},
			&cli.BoolFlag{Name: "replace", Usage: "replace the content of the claim"},
			cmdline.Timeout(0),
		),
	}, true, func(c *call) error {
		r, err := c.request(command.Restore)
		r.Backup, r.To, r.Class = c.String("backup"), c.String("to"), c.String("class")
		switch {
		case err != nil:
			return err
		case c.IsSet("backup") && r.Backup == "": // an unset shell variable must not choose the newest
			return wrong("--backup is empty", "give a name from `atoll backup list`")
		case (r.To != "") == c.Bool("replace"):
			return wrong("say where the data goes", "add either --to NEW-CLAIM or --replace")
		case r.To == "" && r.Class != "":
			return wrong("--replace keeps the claim's class", "leave out --class, or use --to")
		case r.To == "":
			return c.replace(r)
		case c.Bool("dry-run"):
			return wrong("--to loses nothing, and has no --dry-run", "leave out --dry-run")
		}
		return c.restoreInto(r)
	})
}

func (c *call) restoreInto(r command.Request) error {
	if r.To == r.Claim && r.Class == "" {
		fmt.Fprintln(c.Env.Err, "A deleted claim returns in the class replicated. If its manifest names another, delete the new claim and add --class.")
	}
	response, err := c.ask(r)
	for _, b := range response.Backups {
		for _, p := range b.Parts {
			fmt.Fprintf(c.Out, "Restoring %s from backup %s, taken %s (%s ago).\n", p.Name, b.Name, stamp(p.Taken), age(p.Taken))
		}
		fmt.Fprintf(c.Env.Err, "The claim %s is created. Pods that use it start when it is complete; `kubectl -n %s describe pvc %[1]s` shows its state.\n", r.To, r.Namespace)
	}
	return err
}

func (c *call) replace(r command.Request) error {
	r.Operation = command.Replace
	p, err := c.plan(&r)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "Restoring %s from backup %s, taken %s.\n", p.Name(), p.Backup, stamp(p.Taken))
	c.sayLoss(p)
	if p.Phase != command.Planned && !c.Bool("dry-run") {
		fmt.Fprintf(c.Out, "This restore has been under way since %s.\n", stamp(p.Began))
		return c.follow(command.Request{Operation: command.Restores, ID: p.ID})
	}
	if ok, err := c.confirmed(); !ok {
		return err
	}
	r.Backup = p.Backup // and not one that was made since
	return c.follow(r)
}

func (c *call) sayLoss(p command.Replacement) {
	fmt.Fprintf(c.Out, "The claim loses all writes from %s until the restore is complete: %s so far.\n", stamp(p.Taken), age(p.Taken))
	if p.Former == "" {
		fmt.Fprintln(c.Out, "Its volume is overwritten, so this cannot be undone.")
	} else {
		fmt.Fprintln(c.Out, "Its pods restart once. Its present content is kept, with those writes.")
	}
}

func (e Env) undo() *cli.Command {
	return e.finish(&cli.Command{
		Name:      "undo",
		Usage:     "give a claim back the content that its last restore has set aside, or cancel a restore",
		ArgsUsage: "NAMESPACE/CLAIM",
		Description: "Nothing is downloaded. The claim's present content is kept in turn, so a second undo changes back again.\n\n" +
			"Example:\n\n   sudo atoll backup undo --yes shop/ledger",
		Flags: confirmFlags(cmdline.Timeout(0)),
	}, true, func(c *call) error {
		r, err := c.request(command.Undo)
		if err != nil {
			return err
		}
		p, err := c.plan(&r)
		if err != nil {
			return err
		}
		if r.Of = p.Undoes; p.Phase == command.Planned {
			fmt.Fprintf(c.Out, "Giving %s back the content that it had at %s.\n", p.Name(), stamp(p.Taken))
			c.sayLoss(p)
		} else {
			r.Of = p.ID
			fmt.Fprintf(c.Out, "Cancelling the restore of %s that began at %s. The claim keeps its content.\n", p.Name(), stamp(p.Began))
		}
		if ok, err := c.confirmed(); !ok {
			return err
		}
		return c.follow(r)
	})
}

func (e Env) discard() *cli.Command {
	return e.finish(&cli.Command{
		Name:        "discard",
		Usage:       "delete the former contents that the restores of a claim have set aside",
		ArgsUsage:   "NAMESPACE/CLAIM",
		Description: "This frees their space on the servers, and cannot be undone. No backup is deleted.\n\nExample:\n\n   sudo atoll backup discard --yes shop/ledger",
		Flags:       confirmFlags(),
	}, true, func(c *call) error {
		r, err := c.request(command.Discard)
		if err != nil {
			return err
		}
		r.DryRun = c.Bool("dry-run") || !c.Bool("yes")
		response, err := c.ask(r)
		if err != nil {
			return err
		}
		verb := "Deleted"
		if r.DryRun {
			verb = "This deletes"
		}
		for _, p := range response.Replacements {
			fmt.Fprintf(c.Out, "%s the content that %s had at %s.\n", verb, p.Name(), stamp(p.Stopped))
		}
		_, err = c.confirmed()
		return err
	})
}

func (e Env) restores() *cli.Command {
	return e.finish(&cli.Command{
		Name:        "restores",
		Usage:       "list the restores that replace a claim or have done so, and the former contents that are kept",
		Description: "Example:\n\n   sudo atoll backup restores",
		Flags:       []cli.Flag{outputFlag()},
	}, false, func(c *call) error {
		if err := c.checkArguments(0); err != nil {
			return err
		}
		response, err := c.ask(command.Request{Operation: command.Restores})
		if err != nil {
			return err
		}
		return e.printAs(c.String("output"), append([]command.Replacement{}, response.Replacements...), func(table io.Writer) {
			fmt.Fprintln(table, "BEGAN\tCLAIM\tFROM\tCONTENT OF\tSTATE\tFORMER CONTENT\tDETAIL")
			for _, r := range response.Replacements {
				from, former, detail := r.Backup, "", ""
				if r.Undoes != "" {
					from = "(undo)"
				}
				if r.Kept {
					former = "kept, of " + stamp(r.Stopped)
				}
				if r.Problem != nil {
					detail = r.Problem.Cause
				} else if r.Phase == command.Filling {
					detail = fmt.Sprintf("%d%%", r.Percent)
				}
				printable.Rowf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", stamp(r.Began), r.Name(), from, stamp(r.Taken), r.Phase, former, detail)
			}
		})
	})
}
