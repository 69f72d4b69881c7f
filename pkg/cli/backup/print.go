package backup

import (
	"encoding/json"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/command"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

func outputFlag() cli.Flag {
	return cmdline.Output("json")
}

func checkArguments(c *cli.Context, most int) error {
	if c.NArg() > most {
		return wrong(fmt.Sprintf("unexpected argument %q", c.Args().Get(most)), "see `"+c.Command.HelpName+" --help`")
	}
	if format := c.String("output"); format != "" && format != "table" && format != "json" {
		return wrong(fmt.Sprintf("there is no output format %q", format), "choose table or json")
	}
	return nil
}

func (e Env) print(c *cli.Context, backups []command.Backup) error {
	if c.String("output") == "json" {
		out := json.NewEncoder(e.Out)
		out.SetIndent("", "  ")
		return out.Encode(append([]command.Backup{}, backups...))
	}
	table := tabwriter.NewWriter(e.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "BACKUP\tPART\tTAKEN\tDATA\tUPLOADED")
	for _, b := range backups {
		if b.Problem != "" {
			printable.Rowf(table, "%s\t(unreadable)\t\t\t\n", b.Name)
			fmt.Fprintln(e.Err, b.Problem)
		}
		for _, p := range b.Parts {
			printable.Rowf(table, "%s\t%s\t%s\t%s\t%s\n", b.Name, partName(p), p.Taken.Format(time.RFC3339), prose.Bytes(p.DataBytes), prose.Bytes(p.AddedBytes))
		}
	}
	return table.Flush()
}

// partName says what a part is. A claim's name does that by itself, and JSON keeps the stored names.
func partName(p command.Part) string {
	switch p.Name {
	case repository.SnapshotStream:
		return "datastore snapshot"
	case repository.AttachmentStream:
		return "app objects"
	}
	return p.Name
}
