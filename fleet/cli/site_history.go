package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/availability"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/argument"
)

const timeForms = "a duration before now, such as 30d, a date in UTC, or an RFC 3339 time"

// checkTimes makes a mistyped time a usage error.
func checkTimes(c *cli.Context, flags ...string) error {
	for _, flag := range flags {
		if _, err := availability.ParseTime(c.String(flag), time.Now()); err != nil && c.IsSet(flag) {
			return argument.Wrong(fmt.Errorf("--%s: %w", flag, err))
		}
	}
	return nil
}

func siteHistory(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "history",
		Usage:     "show what has happened at a site, oldest first",
		ArgsUsage: "SITE",
		Description: "Examples:\n\n   atoll fleet site history store-0421 --since 12h\n" +
			"   atoll fleet site history store-0421 --kind release --kind rollback",
		Flags: hubFlags(
			&cli.StringFlag{Name: "since", Usage: "leave out older events: " + timeForms},
			&cli.StringSliceFlag{Name: "kind", Usage: "show only events of this kind, as in the column KIND"},
			&cli.IntFlag{Name: "limit", Usage: "show only the newest events; 0 shows all", Value: 100},
			outputFlag(allFormats),
		),
		Before: func(c *cli.Context) error { return checkTimes(c, "since") },
		Action: withHubAndName("site", func(c *cli.Context, h *hubclient.Client, site string) error {
			if c.Int("limit") < 0 {
				return argument.Wrong(errors.New("--limit must be 0 or more"))
			}
			limit := cmp.Or(c.Int("limit"), 2*timeline.KeepEvents)
			query := url.Values{"since": {c.String("since")}, "kind": c.StringSlice("kind")}
			events := []wire.Event{}
			for more := true; more && len(events) < limit; more = query.Get("continue") != "" {
				query.Set("limit", strconv.Itoa(min(limit-len(events), timeline.MaxPage)))
				page, err := h.History(c.Context, site, query)
				if err != nil {
					return err
				}
				events = append(events, page.Events...)
				query.Set("continue", page.Continue)
			}
			if query.Get("continue") != "" {
				fmt.Fprintf(s.Err, "These are the newest %d events. --limit 0 shows all.\n", len(events))
			}
			slices.Reverse(events)
			return printAs(s, c.String("output"), events, func(w io.Writer) error { return printHistory(w, events) })
		}),
	}
}

func printHistory(w io.Writer, events []wire.Event) error {
	if len(events) == 0 {
		_, err := fmt.Fprintln(w, "No event matches.")
		return err
	}
	return printTable(w, "TIME (UTC)\tKIND\tBY\tEVENT", events, func(e wire.Event) []any {
		if (e.Kind == timeline.Rollback || e.Kind == timeline.App) && e.Subject != "" {
			e.Text = e.Subject + ": " + e.Text
		}
		return []any{e.Time.UTC().Format(time.DateTime), e.Kind, cmp.Or(e.By, "-"), e.Text}
	})
}
