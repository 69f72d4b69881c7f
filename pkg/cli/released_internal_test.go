package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// tests/compat/record runs this file in the first release's source to write the list, so it must compile there too.
const releasedCommands = "../../tests/compat/testdata/commands.txt"

// addedCommands has the lines that a later release added.
const addedCommands = "../../tests/compat/testdata/%s/commands.txt"

// commandLines lists each name of each command and flag, hidden ones included, and each flag's environment variables.
func commandLines(parent string, flags []cli.Flag, commands []*cli.Command) (lines []string) {
	for _, f := range flags {
		doc := f.(cli.DocGenerationFlag)
		value := ""
		if list, ok := f.(cli.DocGenerationSliceFlag); ok && list.IsSliceFlag() {
			value = "=VALUE..."
		} else if doc.TakesValue() {
			value = "=VALUE"
		}
		for _, name := range f.Names() {
			lines = append(lines, fmt.Sprintf("%s --%s%s", parent, name, value))
		}
		for _, name := range doc.GetEnvVars() {
			lines = append(lines, fmt.Sprintf("%s $%s", parent, name))
		}
	}
	for _, c := range commands {
		for _, name := range c.Names() {
			lines = append(lines, parent+" "+name)
			lines = append(lines, commandLines(parent+" "+name, c.Flags, c.Subcommands)...)
		}
	}
	return lines
}

// missingCommandLines allows a flag to become repeatable.
func missingCommandLines(released []string, app *cli.App) []string {
	have := commandLines("atoll", app.Flags, app.Commands)
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool {
		return slices.Contains(have, line) || slices.Contains(have, line+"...")
	})
}

func TestReleasedCommandsRemain(t *testing.T) {
	app := newApp(Streams{})
	if os.Getenv("ATOLL_RECORD") != "" {
		text := strings.Join(commandLines("atoll", app.Flags, app.Commands), "\n") + "\n"
		if err := os.WriteFile(releasedCommands, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(releasedCommands)
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("ATOLL_RECORD") == "" {
		for _, release := range []string{"882947c5", "806ea0a9", "4ed177bf", "cb6f6711"} {
			added, err := os.ReadFile(fmt.Sprintf(addedCommands, release))
			if err != nil {
				t.Fatal(err)
			}
			text = append(text, added...)
		}
	}
	released := strings.Split(strings.TrimSpace(string(text)), "\n")
	for _, line := range missingCommandLines(released, app) {
		t.Errorf("a release has `%s`, and this binary does not", line)
	}

	// The check must notice a removal.
	app.Command("status").Flags = nil
	app.Command("fleet").Command("rollout").Command("undo").Name = "revert"
	missing := missingCommandLines(released, app)
	for _, line := range []string{"atoll status --o=VALUE", "atoll fleet rollout undo"} {
		if !slices.Contains(missing, line) {
			t.Errorf("the removal of `%s` goes unnoticed", line)
		}
	}
}
