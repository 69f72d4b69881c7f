package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
)

// outputFlag takes the formats besides table, separated by spaces.
func outputFlag(formats string) cli.Flag { return cmdline.Output(strings.Fields(formats)...) }

// printAs writes v as JSON or YAML, or calls table.
func printAs(s Streams, format string, v any, table func(w io.Writer) error) error {
	switch format {
	case "json":
		out := json.NewEncoder(s.Out)
		out.SetIndent("", "  ")
		return out.Encode(v)
	case "yaml":
		data, err := yaml.Marshal(v)
		if err != nil {
			return err
		}
		_, err = s.Data().Write(data)
		return err
	case "table", "wide":
		return table(s.Out)
	}
	return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no output format %q", format), "use table, json or yaml"))
}

// printTable aligns one row for each item under a header, whose titles are separated by tabs.
func printTable[T any](w io.Writer, header string, items []T, row func(T) []any) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, header)
	for _, item := range items {
		cells := row(item)
		printable.Rowf(table, strings.Repeat("%v\t", len(cells)-1)+"%v\n", cells...)
	}
	return table.Flush()
}

// printList writes items in the format of --output.
func printList[T any](c *cli.Context, s Streams, header string, items []T, row func(T) []any) error {
	if c.String("output") == "name" {
		for _, item := range items {
			if _, err := fmt.Fprintln(s.Out, row(item)[0]); err != nil {
				return err
			}
		}
		return nil
	}
	return printAs(s, c.String("output"), items, func(w io.Writer) error { return printTable(w, header, items, row) })
}

const (
	allFormats = "json yaml"
	// listFormats is for lists whose first column is the name that other commands take.
	listFormats = allFormats + " name"
)

// writeFile replaces a file, atomically except on Windows, which cannot sync a directory as atomicfile does.
func writeFile(path string, data []byte, perm fs.FileMode) error {
	if runtime.GOOS == "windows" {
		return os.WriteFile(path, data, perm)
	}
	return atomicfile.Write(path, data, perm)
}
