package backupcli

import (
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
)

func (e Env) printAs(format string, v any, rows func(table io.Writer)) error {
	switch format {
	case "json":
		out := json.NewEncoder(e.Out)
		out.SetIndent("", "  ")
		return out.Encode(v)
	case "yaml":
		data, err := yaml.Marshal(v)
		if err == nil {
			_, err = e.Out.Write(data)
		}
		return err
	}
	table := tabwriter.NewWriter(e.Out, 0, 0, 2, ' ', 0)
	rows(table)
	return table.Flush()
}

// Print lists backups in the format that --output names.
func (e Env) Print(format string, backups []command.Backup) error {
	return e.printAs(format, append([]command.Backup{}, backups...), func(table io.Writer) {
		fmt.Fprintln(table, "BACKUP\tPART\tTAKEN\tDATA\tUPLOADED")
		for _, b := range backups {
			if b.Problem != "" {
				printable.Rowf(table, "%s\t(unreadable)\t\t\t\n", b.Name)
				fmt.Fprintln(e.Err, b.Problem)
			}
			for _, p := range b.Parts {
				printable.Rowf(table, "%s\t%s\t%s\t%s\t%s\n", b.Name, partName(p), stamp(p.Taken), prose.Bytes(p.DataBytes), prose.Bytes(p.AddedBytes))
			}
		}
	})
}

// partName says what a part is. A claim's name does that by itself, and JSON keeps the stored names.
func partName(p command.Part) string {
	switch p.Name {
	case command.SnapshotPart:
		return "datastore snapshot"
	case command.AttachmentPart:
		return "app objects"
	}
	return p.Name
}
