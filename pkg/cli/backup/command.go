// Package backup is the command `atoll backup`: volume backups of a site, made, listed, verified and restored.
package backup

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	repository "github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/command"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status"
)

// Env is what the command needs of its surroundings.
type Env struct {
	Out, Err     io.Writer
	StatusSocket string
	// Bucket returns the backups in the bucket of a server's settings, or nil if they name none.
	Bucket func(config.Config) (repository.Destination, error)
}

// Command returns the command with its subcommands.
func Command(e Env) *cli.Command {
	return &cli.Command{
		Name:        "backup",
		Usage:       "back up and restore the replicated volumes of this site",
		Description: "spec.backups of the SiteSettings object turns backups on.",
		Subcommands: []*cli.Command{e.now(), e.list(), e.verify(), e.restore(), e.choose(), e.fetch()},
	}
}

func (e Env) send(c *cli.Context, r command.Request) ([]command.Backup, error) {
	client := status.Client(e.StatusSocket)
	defer client.CloseIdleConnections()
	response, err := command.Send(c.Context, client, "http://atoll", r)
	if errors.Is(err, command.ErrUnreachable) {
		err = remedy.Wrap(err, "run this with sudo on a server of the site, while `atoll server` runs")
	}
	return response.Backups, err
}

func wrong(text, try string) error { return argument.Wrong(remedy.Wrap(errors.New(text), "%s", try)) }

func (e Env) now() *cli.Command {
	return &cli.Command{
		Name:        "now",
		Usage:       "back up all replicated volumes and the site's snapshot; the backup goes on if the command is interrupted",
		Description: "Example:\n\n   sudo atoll backup now",
		Flags:       []cli.Flag{outputFlag()},
		Action: func(c *cli.Context) error {
			if err := checkArguments(c, 0); err != nil {
				return err
			}
			fmt.Fprintln(e.Err, "Backing up. This takes as long as the changes need on the uplink.")
			backups, err := e.send(c, command.Request{Operation: command.Now})
			if err != nil {
				return err
			}
			return e.print(c, backups)
		},
	}
}

func (e Env) list() *cli.Command {
	return &cli.Command{
		Name:    "list",
		Aliases: []string{"ls"},
		Usage:   "list the backups at the destination, newest first",
		Description: "A backup holds its claims, the datastore snapshot and, in a fleet, the app objects that\n" +
			"`atoll fleet site restore` applies because Git does not have them, such as generated passwords.\n\n" +
			"Examples:\n\n   sudo atoll backup list\n   sudo atoll backup list -o json",
		Flags: []cli.Flag{outputFlag()},
		Action: func(c *cli.Context) error {
			if err := checkArguments(c, 0); err != nil {
				return err
			}
			backups, err := e.send(c, command.Request{Operation: command.List})
			if err != nil {
				return err
			}
			return e.print(c, backups)
		},
	}
}

func (e Env) verify() *cli.Command {
	return &cli.Command{
		Name:        "verify",
		Usage:       "download a backup and check every block; exit code 3 if it is damaged",
		ArgsUsage:   "[BACKUP]",
		Description: "Without an argument, verifies the newest backup.\n\nExample:\n\n   sudo atoll backup verify",
		Action: func(c *cli.Context) error {
			if err := checkArguments(c, 1); err != nil {
				return err
			}
			backups, err := e.send(c, command.Request{Operation: command.Verify, Backup: c.Args().First()})
			for _, b := range backups {
				problems := problemsOf(b)
				if len(problems) > 0 {
					remedy.Fprint(e.Err, remedy.Wrap(errors.New(strings.Join(problems, "; ")),
						"run `atoll backup now`, which uploads the damaged blocks again, and check the storage at the destination"))
					return term.ErrProblems
				}
				fmt.Fprintf(e.Out, "Backup %s is intact.\n", b.Name)
			}
			return err
		},
	}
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

func (e Env) restore() *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Usage:     "restore one claim from a backup, into a new claim or in place",
		ArgsUsage: "NAMESPACE/CLAIM",
		Description: "The site completes the restore in the background. Pods that use the claim wait until then.\n\nExamples:\n\n" +
			"   sudo atoll backup restore --to ledger-copy shop/ledger\n" +
			"   sudo atoll backup restore --backup 41-20260901T030000Z --replace --yes shop/ledger",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "backup", Usage: "name of the backup", DefaultText: "the newest that has the claim"},
			&cli.StringFlag{Name: "to", Usage: "create a claim of this name in the same namespace"},
			&cli.StringFlag{Name: "class", Usage: "StorageClass of the new claim", DefaultText: "the original's, or replicated if that claim is gone"},
			&cli.BoolFlag{Name: "replace", Usage: "replace the content of the claim, which no pod may be using"},
			&cli.BoolFlag{Name: "yes", Usage: "confirm --replace"},
		},
		Action: func(c *cli.Context) error {
			r := command.Request{Operation: command.Restore, Backup: c.String("backup"), To: c.String("to"), Class: c.String("class")}
			r.Namespace, r.Claim, _ = strings.Cut(c.Args().First(), "/")
			switch {
			case c.NArg() != 1 || r.Namespace == "" || r.Claim == "":
				return wrong("name one claim, after the flags", "write it as NAMESPACE/CLAIM; `atoll backup list` shows the claims")
			case (r.To != "") == c.Bool("replace"):
				return wrong("say where the data goes", "add either --to NEW-CLAIM or --replace")
			case c.Bool("replace") && r.Class != "":
				return wrong("--replace keeps the claim's class", "leave out --class, or use --to")
			case r.To == r.Claim && r.Class == "":
				fmt.Fprintln(e.Err, "A deleted claim returns in the class replicated. If its manifest names another, delete the new claim and add --class.")
			case c.Bool("replace") && !c.Bool("yes"):
				return wrong("everything written to "+c.Args().First()+" since the backup would be lost", "add --yes to do it")
			case c.Bool("replace"):
				fmt.Fprintln(e.Err, "Verifying the backup before anything is changed; safe to interrupt.")
			}
			backups, err := e.send(c, r)
			for _, b := range backups {
				for _, p := range b.Parts {
					fmt.Fprintf(e.Out, "Restoring %s from backup %s, taken %s (%s ago).\n",
						p.Name, b.Name, p.Taken.Format(time.RFC3339), time.Since(p.Taken).Round(time.Second))
				}
				fmt.Fprintln(e.Err, "Pods that use the claim start when it is complete. `atoll volume list` and `atoll status` show its state.")
			}
			return err
		},
	}
}
