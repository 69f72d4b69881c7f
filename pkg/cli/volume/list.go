package volume

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/report"
)

func (v Commands) list() *cli.Command {
	return &cli.Command{
		Name:  "list",
		Usage: "list the replicated volumes, with their usage and the state of each copy",
		Description: "Run it on any server; it works without quorum too. `atoll kubectl get pvc -A` lists the claims of all classes.\n\n" +
			"Examples:\n\n   sudo atoll volume list\n   sudo atoll volume list -o json",
		Flags: []cli.Flag{cmdline.Output("json")},
		Action: func(c *cli.Context) error {
			format := c.String("output")
			if format != "table" && format != "json" {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no output format %q", format), "use table or json"))
			}
			if c.Args().Present() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("unexpected argument %q", c.Args().First()), "this command lists all volumes"))
			}
			ctx, cancel := context.WithTimeout(c.Context, requestTimeout)
			defer cancel()
			volumes, err := v.Server.List(ctx)
			switch {
			case err != nil:
				return err
			case format == "json":
				out := json.NewEncoder(v.Out)
				out.SetIndent("", "  ")
				return out.Encode(volumes)
			case len(volumes) == 0:
				_, err = fmt.Fprintln(v.Err, "This site has no replicated volumes.")
				return err
			}
			return printTable(v.Out, volumes)
		},
	}
}

func printTable(out io.Writer, volumes []api.Volume) error {
	slices.SortFunc(volumes, func(a, b api.Volume) int { return cmp.Compare(report.NameOf(a), report.NameOf(b)) })
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "VOLUME\tSTATE\tSIZE\tUSED\tMOUNTED ON\tCOPIES")
	for _, v := range volumes {
		name, mounted := report.NameOf(v), "-"
		if v.Snapshot {
			name += " (snapshot)"
		} else if v.Claim == "" {
			name += " (no claim)"
		}
		if v.Mounted {
			mounted = v.Owner
		}
		used := prose.Bytes(v.UsedBytes)
		if v.UsedPercent > 0 {
			used += fmt.Sprintf(" (%d%%)", v.UsedPercent)
		}
		var copies []string
		for _, c := range v.Copies {
			text := c.Node + " " + string(c.State)
			if c.TotalBytes > 0 {
				text += fmt.Sprintf(" %d%%", 100*c.SyncedBytes/c.TotalBytes)
			}
			copies = append(copies, text)
		}
		printable.Rowf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", name, v.Summary(), prose.Bytes(v.SizeBytes), used, mounted, strings.Join(copies, ", "))
	}
	for _, v := range volumes {
		for _, p := range []*api.Problem{v.Problem, v.Shortage, v.ResizeFailure} {
			if p != nil {
				fmt.Fprintf(table, "\n%s: %s\nTry: %s\n", report.NameOf(v), p.Cause, p.Remedy)
			}
		}
	}
	return table.Flush()
}
