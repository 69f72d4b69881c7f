package reference_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
)

func importPage(*testing.T) string {
	var page strings.Builder
	page.WriteString(`# What an import reads

<!-- Generated from fleet/render/importer/fields by scripts/reference. Do not edit. -->

What [` + "`atoll fleet import`" + `](../fleet/from-flux.md) does with each setting. **A setting that is not listed here is a task.** A path leaves out the indexes of lists,
` + "`a.*` stands for all below `a`, and `a=b`" + ` for one value. A converted setting still gets a task where a file or a value is missing.
`)
	words := map[fields.Treatment]string{fields.Converted: "Converted", fields.NoEffect: "No effect", fields.Noted: "Note", fields.Task: "Task"}
	for _, table := range fields.All() {
		page.WriteString("\n## " + string(table.Section) + "\n\n| Settings | Result |\n|---|---|\n")
		for _, entry := range table.Entries {
			result := strings.TrimSuffix(words[entry.Treatment]+": "+entry.Why, ": ")
			page.WriteString(row(codes(strings.Fields(entry.Fields)...), result))
		}
	}
	return page.String()
}
