// Package backupcli has the commands that `atoll backup` on a node and `atoll fleet site backups` share: they list, take,
// verify and restore a site's backups. The two differ only in how a request reaches the site.
package backupcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

// Send does at a site what command.Follow does. Errors: command.ErrUnreachable if the request may be sent again, and
// backup.ErrRefused if the user may not ask.
type Send func(ctx context.Context, r command.Request, seen func(command.Response)) error

// Env is what the commands need of their surroundings.
type Env struct {
	Out, Err io.Writer
	// Connect gets the name of the site, which is empty on a node.
	Connect func(c *cli.Context, site string) (Send, error)
	// HubFlags is set for the fleet's commands, whose first argument is the site. changes is set for a command that
	// changes a claim.
	HubFlags func(changes bool) []cli.Flag
}

const (
	nodeCommand  = "atoll backup"
	fleetCommand = "atoll fleet site backups"
)

// Commands returns the shared commands.
func (e Env) Commands() []*cli.Command {
	return []*cli.Command{e.now(), e.list(), e.verify(), e.restore(), e.restores(), e.undo(), e.discard()}
}

var mention = regexp.MustCompile(nodeCommand + ` (now|list|verify|restores|restore|undo|discard)\b`)

// spell rewrites the node's commands in a text for the place where the user types.
func (e Env) spell(text, site string) string {
	if e.HubFlags == nil {
		return text
	}
	return mention.ReplaceAllStringFunc(strings.ReplaceAll(text, "sudo "+nodeCommand, nodeCommand), func(found string) string {
		return fleetCommand + strings.TrimPrefix(found, nodeCommand) + " " + site
	})
}

// call is one run of a command.
type call struct {
	Env
	*cli.Context
	site string
	args []string // after the site
	send Send     // nil until it is needed
}

// finish gives a command, which is written for a node, its action and what the fleet's form needs.
func (e Env) finish(c *cli.Command, changes bool, action func(*call) error) *cli.Command {
	if e.HubFlags != nil {
		c.ArgsUsage, c.Flags = strings.TrimSpace("SITE "+c.ArgsUsage), append(c.Flags, e.HubFlags(changes)...)
		c.Description = e.spell(c.Description, "store-0421")
		if changes {
			c.Description = "You need a grant with --sessions restore, and a --reason.\n" + c.Description
		}
	}
	c.Action = func(ctx *cli.Context) error {
		run := &call{Env: e, Context: ctx, args: ctx.Args().Slice()}
		if e.HubFlags != nil {
			if len(run.args) == 0 {
				return wrong("name a site", "see `"+c.HelpName+" --help`")
			}
			run.site, run.args = run.args[0], run.args[1:]
		}
		err := action(run)
		if all := strings.Join(remedy.All(err), "; "); all != "" {
			return remedy.Instead(err, "%s", e.spell(all, run.site))
		}
		return err
	}
	return c
}

func wrong(text, try string) error { return argument.Wrong(remedy.Wrap(errors.New(text), "%s", try)) }

func (c *call) checkArguments(most int) error {
	if len(c.args) > most {
		return wrong(fmt.Sprintf("unexpected argument %q", c.args[most]), "see `"+c.Command.HelpName+" --help`")
	}
	return nil
}

// ask returns the first response to a request.
func (c *call) ask(r command.Request) (response command.Response, err error) {
	if c.send == nil {
		if c.send, err = c.Connect(c.Context, c.site); err != nil {
			return response, err
		}
	}
	err = c.send(c.Context.Context, r, func(seen command.Response) { response = seen })
	return response, err
}

// say prints a line that may name commands.
func (c *call) say(w io.Writer, format string, args ...any) {
	fmt.Fprintln(w, c.spell(fmt.Sprintf(format, args...), c.site))
}

func outputFlag() cli.Flag { return cmdline.Output("json", "yaml") }

func (e Env) now() *cli.Command {
	return e.finish(&cli.Command{
		Name:        "now",
		Usage:       "back up all replicated volumes and the site's snapshot; the backup goes on if the command is interrupted",
		Description: "Example:\n\n   sudo atoll backup now",
		Flags:       []cli.Flag{outputFlag()},
	}, false, func(c *call) error {
		if err := c.checkArguments(0); err != nil {
			return err
		}
		fmt.Fprintln(e.Err, "Backing up. This takes as long as the changes need on the uplink.")
		response, err := c.ask(command.Request{Operation: command.Now})
		if err != nil {
			return err
		}
		return e.Print(c.String("output"), response.Backups)
	})
}

func (e Env) list() *cli.Command {
	return e.finish(&cli.Command{
		Name:    "list",
		Aliases: []string{"ls"},
		Usage:   "list the backups at the destination, newest first",
		Description: "A backup holds its claims, the datastore snapshot and, in a fleet, the app objects that\n" +
			"`atoll fleet site restore` applies because Git does not have them, such as generated passwords.\n\n" +
			"Examples:\n\n   sudo atoll backup list\n   sudo atoll backup list -o json",
		Flags: []cli.Flag{outputFlag()},
	}, false, func(c *call) error {
		if err := c.checkArguments(0); err != nil {
			return err
		}
		response, err := c.ask(command.Request{Operation: command.List})
		if err != nil {
			return err
		}
		return e.Print(c.String("output"), response.Backups)
	})
}

func (e Env) verify() *cli.Command {
	return e.finish(&cli.Command{
		Name:        "verify",
		Usage:       "have the site download a backup and check every block; exit code 3 if it is damaged",
		ArgsUsage:   "[BACKUP]",
		Description: "Without a name, verifies the newest backup.\n\nExample:\n\n   sudo atoll backup verify",
	}, false, func(c *call) error {
		if err := c.checkArguments(1); err != nil {
			return err
		}
		response, err := c.ask(command.Request{Operation: command.Verify, Backup: strings.Join(c.args, "")})
		for _, b := range response.Backups {
			if problems := problemsOf(b); len(problems) > 0 {
				remedy.Fprint(e.Err, remedy.Wrap(errors.New(strings.Join(problems, "; ")), "%s",
					e.spell("run `atoll backup now`, which uploads the damaged blocks again, and check the storage at the destination", c.site)))
				return term.ErrProblems
			}
			fmt.Fprintf(e.Out, "Backup %s is intact.\n", b.Name)
		}
		return err
	})
}

func problemsOf(b command.Backup) (problems []string) {
	if b.Problem != "" {
		problems = append(problems, b.Problem)
	}
	for _, p := range b.Parts {
		if p.Problem != "" {
			problems = append(problems, partName(p)+": "+p.Problem)
		}
	}
	return problems
}
