package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func siteBackups(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "backups",
		Usage:       "list, check and delete the volume backups that the hub stores for a site",
		Subcommands: []*cli.Command{siteBackupsList(s), siteBackupsCheck(s), siteBackupsDelete(s)},
	}
}

func siteBackupsList(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "list",
		Usage:     "list a site's backup repositories, the newest last",
		ArgsUsage: "SITE",
		Description: "A site starts a new repository whenever it is rebuilt on blank nodes. The site may have been deleted.\n\n" +
			"Example:\n\n   atoll fleet site backups list store-0421",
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
		return argument.Wrong(remedy.Wrap(errors.New("--repository is empty"), "give an ID from `atoll fleet site backups list %s`", name))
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
