package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/backupcli"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

func siteBackups(s Streams) *cli.Command {
	shared := backupcli.Env{Out: s.Out, Err: s.Err, Connect: connectBackups, HubFlags: func(changes bool) []cli.Flag {
		if changes {
			return hubFlags(reasonFlag())
		}
		return hubFlags()
	}}
	commands := shared.Commands()
	for _, c := range commands {
		if c.Name == command.List {
			listWithKey(c, shared)
		}
	}
	return &cli.Command{
		Name:        "backups",
		Usage:       "list, take, verify and restore a site's volume backups, and read or delete those that the hub stores",
		Subcommands: append(commands, siteBackupsFetch(s), siteBackupsCheck(s), siteBackupsRepositories(s), siteBackupsDelete(s)),
	}
}

// connectBackups sends each request in a session, which the hub authorizes and audits.
func connectBackups(c *cli.Context, site string) (backupcli.Send, error) {
	h, err := connectHub(c)
	return func(ctx context.Context, r command.Request, seen func(command.Response)) error {
		request := session.Request{Kind: session.KindOf(r.Operation), Reason: c.String("reason"), For: session.MaxLifetime, Backup: r}
		if err := request.Check(); err != nil {
			return argument.Wrong(err)
		}
		switch err := h.BackupCommand(ctx, site, request, seen); {
		case err == nil:
			return nil
		case slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden}, stream.StatusOf(err, 0)):
			return backup.Refused(err)
		case !unreachable(err):
			return err
		case r.Operation == command.List:
			return remedy.Instead(err, "list the backups at the hub, with the owner's key: add --key FILE")
		default:
			return unanswered{err}
		}
	}, err
}

// unanswered makes an error a command.ErrUnreachable, and keeps its words.
type unanswered struct{ error }

func (u unanswered) Unwrap() error      { return u.error }
func (unanswered) Is(target error) bool { return target == command.ErrUnreachable }

// listWithKey lets the command `list` do without the site.
func listWithKey(list *cli.Command, shared backupcli.Env) {
	askSite := list.Action
	list.Flags = append(list.Flags, ownerFlags()...)
	list.Description += "\n   atoll fleet site backups list store-0421 --key owner.txt"
	list.Action = func(c *cli.Context) error {
		if !c.IsSet("key") && !c.IsSet("from") {
			return askSite(c)
		}
		site, err := oneArgument(c, "site")
		if err != nil {
			return err
		}
		opened, err := openBackups(c, site)
		if err != nil {
			return forLaptop(err)
		}
		backups, err := opened.List(c.Context)
		if err != nil {
			return forLaptop(err)
		}
		return shared.Print(c.String("output"), backups)
	}
}

func siteBackupsRepositories(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "repositories",
		Usage:     "list the backup repositories that the hub stores for a site, the newest last",
		ArgsUsage: "SITE",
		Description: "A site starts a new repository whenever it is rebuilt on blank nodes. The site may have been deleted.\n\n" +
			"Example:\n\n   atoll fleet site backups repositories store-0421",
		Flags: hubFlags(outputFlag(allFormats)),
		Action: withHubAndName("site", func(c *cli.Context, h *hubclient.Client, name string) error {
			repositories, err := h.SiteBackups(c.Context, name)
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), repositories, func(w io.Writer) error {
				if len(repositories) == 0 {
					_, err := fmt.Fprintf(s.Err, "The hub stores no backups of %s.\n", name)
					return err
				}
				return printTable(w, "REPOSITORY\tBACKUPS\tNEWEST\tSIZE", repositories, func(r backup.Summary) []any {
					return []any{r.ID, r.Backups, ago(r.Newest), prose.Bytes(r.SizeBytes)}
				})
			})
		}),
	}
}

func siteBackupsDelete(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "delete",
		Usage:     "delete all backups of a deleted site, or one repository of any site",
		ArgsUsage: "SITE",
		Description: "This cannot be undone. Backups that the site has sent to its own bucket or share stay there.\n\n" +
			"Examples:\n\n   atoll fleet site backups delete store-0421 --yes\n" +
			"   atoll fleet site backups delete store-0422 --repository 0123456789abcdef --yes",
		Flags: hubFlags(
			&cli.StringFlag{Name: "repository", Usage: "delete only the repository with this ID"},
			&cli.BoolFlag{Name: "yes", Usage: "confirm the operation"},
		),
		Action: func(c *cli.Context) error { return deleteSiteBackups(c, s) },
	}
}

func deleteSiteBackups(c *cli.Context, s Streams) error {
	name, err := oneArgument(c, "site")
	if err != nil {
		return err
	}
	id, what := c.String("repository"), "all backups of "+name
	if id != "" {
		what = fmt.Sprintf("the backups of %s in repository %s", name, id)
	} else if c.IsSet("repository") { // an unset shell variable must not widen the deletion
		return argument.Wrong(remedy.Wrap(errors.New("--repository is empty"), "give an ID from `atoll fleet site backups repositories %s`", name))
	}
	if !c.Bool("yes") {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("this deletes %s for good", what), "add --yes to confirm"))
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	if id != "" {
		err = h.DeleteBackupRepository(c.Context, name, id)
	} else {
		err = h.DeleteSiteBackups(c.Context, name)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return remedy.Instead(err, "many objects in a bucket take long to delete; run the command again to continue")
	} else if err != nil {
		return err
	}
	_, err = fmt.Fprintf(s.Err, "The hub has deleted %s.\n", what)
	return err
}
