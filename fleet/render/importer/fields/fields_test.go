package fields_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/internal/checktest"
)

// unread are fields that repositories have and the tools' types lack: those of earlier versions, and a common mistake.
var unread = []string{"patchesStrategicMerge", "patchesJson6902", "validation", "gitImplementation", "targetNamespace"}

// testdata/fields.txt has the fields of the tools' types. A soak test holds that file against those types.
func TestTheTableHasTheToolsFields(t *testing.T) {
	ofTool := map[fields.Section][]string{}
	for section := range strings.SplitSeq(string(checktest.Must(os.ReadFile("testdata/fields.txt")))[1:], "\n[") {
		name, list, _ := strings.Cut(section, "]")
		ofTool[fields.Section(name)] = strings.Fields(list)
	}
	for _, table := range fields.All() {
		if table.Section == fields.Marks || table.Section == fields.Texts {
			continue
		}
		all, rest, listed := ofTool[table.Section], slices.Clone(ofTool[table.Section]), map[string]bool{}
		delete(ofTool, table.Section)
		for _, entry := range table.Entries {
			if (entry.Why == "") != (entry.Treatment == fields.Converted) {
				t.Errorf("%s: only converted fields have no reason: %s", table.Section, entry.Fields)
			}
			for field := range strings.FieldsSeq(entry.Fields) {
				path, _, _ := strings.Cut(field, "=")
				above, wide := strings.CutSuffix(path, "*")
				covers := func(name string) bool { return name == path || (wide && strings.HasPrefix(name, above)) }
				if listed[field] || (!slices.ContainsFunc(all, covers) && !slices.Contains(unread, path)) {
					t.Errorf("%s: %s is listed twice, or is no field of the tool", table.Section, field)
				}
				rest, listed[field] = slices.DeleteFunc(rest, covers), true
			}
		}
		if len(rest) > 0 {
			t.Errorf("%s: the table lacks %s", table.Section, rest)
		}
	}
	for section := range ofTool {
		t.Errorf("the table lacks %s", section)
	}
}
