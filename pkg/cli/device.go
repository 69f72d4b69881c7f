package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/devices"
	"github.com/atollhq/atoll/pkg/node"
)

func deviceCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "device",
		Usage: "show the fridges, meters and other devices of this site",
		Subcommands: []*cli.Command{{
			Name:      "list",
			Usage:     "show the live readings of devices, those with a problem first",
			ArgsUsage: "[NAME ...]",
			Description: "Runs on a server, and needs neither the hub nor quorum.\n\n" +
				"Examples:\n\n   sudo atoll device list\n   sudo atoll device list -o json fridge-1",
			Flags:  []cli.Flag{cmdline.Output("json")},
			Action: func(c *cli.Context) error { return listDevices(c, s) },
		}},
	}
}

func listDevices(c *cli.Context, s Streams) error {
	format, names := c.String("output"), c.Args().Slice()
	if format != "table" && format != "json" {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no output format %q", format), "use table or json"))
	}
	twins, err := devices.Ask(c.Context, node.StatusSocket)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.ContainsFunc(twins, func(t devices.Twin) bool { return t.Name == name }) {
			return remedy.Wrap(fmt.Errorf("there is no device %q", name), "`sudo atoll device list` shows all")
		}
	}
	twins = slices.DeleteFunc(twins, func(t devices.Twin) bool { return len(names) > 0 && !slices.Contains(names, t.Name) })
	switch {
	case format == "json":
		out := json.NewEncoder(s.Out)
		out.SetIndent("", "  ")
		return out.Encode(append([]devices.Twin{}, twins...))
	case len(twins) == 0:
		_, err = fmt.Fprintln(s.Err, "This site has no Device.")
		return err
	}
	return printDevices(s.Out, twins)
}

func printDevices(w io.Writer, twins []devices.Twin) error {
	var table, problems strings.Builder
	table.WriteString("DEVICE\tSTATE\tNODE\tPROPERTY\tVALUE\tQUALITY\tAGE\tDESIRED\n")
	for _, t := range twins {
		head := t.Name + "\t" + string(t.State) + "\t" + cmp.Or(t.Node, "-")
		if len(t.Reported) == 0 {
			table.WriteString(head + "\t-\t-\t-\t-\t\n")
		}
		names := slices.AppendSeq(slices.Collect(maps.Keys(t.Reported)), maps.Keys(t.Desired)) // write-only properties have no reading
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			r, value, age, desired := t.Reported[name], "-", "-", ""
			if !r.Time.IsZero() {
				value, age = strings.TrimSpace(r.Value+" "+wire.OneLine(t.Units[name])), duration.HumanDuration(max(0, t.Time.Sub(r.Time)))
			}
			if d, ok := t.Desired[name]; ok {
				desired = fmt.Sprintf("%s (%s)", wire.OneLine(d.Value), d.State)
			}
			table.WriteString(strings.Join([]string{head, wire.OneLine(name), value, cmp.Or(string(r.Quality), "-"), age, desired}, "\t") + "\n")
		}
		if t.Summary() != "" {
			problems.WriteString(t.Name + ": " + wire.OneLine(t.Summary()) + "\n")
		}
	}
	if problems.Len() > 0 {
		table.WriteString("\n" + problems.String())
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(tw, table.String()); err != nil {
		return err
	}
	return tw.Flush()
}

// wireDevices turns a site's twins, which come with problems first, into what the hub gets.
func wireDevices(list func(context.Context) ([]devices.Twin, error)) func(context.Context) (wire.Devices, error) {
	if list == nil {
		return nil
	}
	return func(ctx context.Context) (wire.Devices, error) {
		twins, err := list(ctx)
		out := wire.Devices{Total: len(twins)}
		for _, t := range twins {
			if t.Alarm != "" {
				out.Alarms++
			}
			if t.Problem != "" {
				out.Failing++
			}
			if len(out.Items) < wire.MaxDevices {
				out.Items = append(out.Items, wire.Device{Name: t.Name, Model: t.Model, State: string(t.State), Readings: t.Readings, Alarm: t.Alarm, Problem: t.Problem})
			}
		}
		return out, err
	}
}
