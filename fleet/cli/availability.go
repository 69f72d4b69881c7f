package cli

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/availability"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
)

func fleetAvailability(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "availability",
		Usage: "show for how many minutes sites could not trade",
		Description: "Time for which a site has not said whether it could trade is unknown, and counts neither for nor against it.\n\n" +
			"Examples:\n\n   atoll fleet availability --since 30d\n   atoll fleet availability --by cause --sites region=south\n" +
			"   atoll fleet availability --since 2026-11-01 --until 2026-12-01 --by label:region -o csv",
		Flags: hubFlags(
			&cli.StringFlag{Name: "since", Usage: "start of the period: " + timeForms, Value: "30d"},
			&cli.StringFlag{Name: "until", Usage: "end of the period, in the same forms; a date means the start of that day", DefaultText: "now"},
			&cli.StringFlag{Name: "by", Usage: "one row for each site, cause, or label:KEY", Value: availability.BySite},
			cmdline.Selector("count only these sites"),
			&cli.StringSliceFlag{Name: "site", Usage: "count only this site"},
			outputFlag(allFormats+" csv"),
		),
		Before: func(c *cli.Context) error { return checkTimes(c, "since", "until") },
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			report, err := h.Availability(c.Context, url.Values{
				"since": {c.String("since")}, "until": {c.String("until")}, "by": {c.String("by")},
				"selector": {c.String("sites")}, "site": c.StringSlice("site"),
			})
			if err != nil {
				return err
			}
			for _, warning := range report.Warnings {
				fmt.Fprintln(s.Err, "Warning: "+warning)
			}
			if report.Total.Sites == 0 {
				fmt.Fprintln(s.Err, "No matching site was enrolled in this period. --sites takes labels, and --site a name.")
			}
			if c.String("output") == "csv" {
				return report.WriteCSV(s.Data())
			}
			return printAs(s, c.String("output"), report, func(w io.Writer) error { return printAvailability(w, &report) })
		}),
	}
}

func printAvailability(w io.Writer, r *availability.Report) error {
	if r.Total.Sites == 0 {
		return nil
	}
	percent := func(s availability.Seconds) string {
		if s.Percent() == "" {
			return "unknown"
		}
		return s.Percent() + "%"
	}
	const layout = "2006-01-02 15:04"
	fmt.Fprintf(w, "%s to %s UTC, %s: %s minutes unable to trade in %s, %s minutes unknown. Available: %s\n\n",
		r.From.In(time.UTC).Format(layout), r.To.In(time.UTC).Format(layout), prose.Count(r.Total.Sites, "site"),
		availability.Minutes(r.Total.Down), prose.Count(r.Total.Outages, "outage"), availability.Minutes(r.Total.Unknown), percent(r.Total.Seconds))
	const minutes = "\tCANNOT TRADE (MIN)\tUNKNOWN (MIN)\tOUTAGES"
	header := strings.ToUpper(r.Heading()) + "\tSITES" + minutes + "\tAVAILABLE\tMAIN CAUSE"
	switch r.By {
	case availability.BySite:
		header = strings.Replace(header, "\tSITES", "", 1)
	case availability.ByCause:
		header = "CAUSE\tSITES" + minutes
	}
	return printTable(w, header, r.Rows, func(row *availability.Row) []any {
		cells := []any{cmp.Or(row.Name, "(none)")}
		if r.By != availability.BySite {
			cells = append(cells, row.Sites)
		}
		cells = append(cells, availability.Minutes(row.Down), availability.Minutes(row.Unknown), row.Outages)
		if r.By != availability.ByCause {
			cells = append(cells, percent(row.Seconds), cmp.Or(row.Cause, "-"))
		}
		return cells
	})
}
