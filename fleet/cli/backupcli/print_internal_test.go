package backupcli

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/backup/command"
)

func TestPartsHaveNamesForPeopleOnlyInTheTable(t *testing.T) {
	backups := []command.Backup{{Name: "1", Parts: []command.Part{{Name: "shop/attachment"}, {Name: "snapshot"}, {Name: "attachment"}}}}
	for format, names := range map[string][]string{
		"table": {" shop/attachment ", " datastore snapshot ", " app objects "},
		"json":  {`"shop/attachment"`, `"snapshot"`, `"attachment"`},
	} {
		var out strings.Builder
		if err := (Env{Out: &out}).Print(format, backups); err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if !strings.Contains(out.String(), name) {
				t.Errorf("no %q in:\n%s", name, &out)
			}
		}
	}
}
