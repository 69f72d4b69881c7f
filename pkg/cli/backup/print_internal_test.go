package backup

import (
	"flag"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/pkg/backup/sitebackup/command"
)

func TestPartsHaveNamesForPeopleOnlyInTheTable(t *testing.T) {
	backups := []command.Backup{{Name: "1", Parts: []command.Part{{Name: "shop/attachment"}, {Name: "snapshot"}, {Name: "attachment"}}}}
	for format, names := range map[string][]string{
		"table": {" shop/attachment ", " datastore snapshot ", " app objects "},
		"json":  {`"shop/attachment"`, `"snapshot"`, `"attachment"`},
	} {
		var out strings.Builder
		flags := flag.NewFlagSet("list", flag.ContinueOnError)
		flags.String("output", format, "")
		if err := (Env{Out: &out}).print(cli.NewContext(nil, flags, nil), backups); err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if !strings.Contains(out.String(), name) {
				t.Errorf("no %q in:\n%s", name, &out)
			}
		}
	}
}
