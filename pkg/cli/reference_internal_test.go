package cli

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

var update = flag.Bool("update", false, "rewrite docs/reference/cli.md")

const referenceIntro = `# Command line

<!-- Generated from the command tree in pkg/cli by scripts/reference. Do not edit. -->

Results go to standard output, everything else to standard error. Flags may come before or after arguments.

| Exit code | Meaning |
|---|---|
| 0 | Success. |
| 1 | The command failed. |
| 2 | Invalid flags, arguments or configuration. |
| 3 | A check ran and found problems. |

` + conventions + `
| Command | Purpose |
|---|---|
`

const conventions = "A flag means the same in every command that has it:\n\n" +
	"| Flag | Meaning |\n" +
	"|---|---|\n" +
	"| `-l`, `--selector`, `--sites` | A label selector for sites. If it is repeated, a site must match all selectors. |\n" +
	"| `-o`, `--output` | The format. `-ojson` works too, `wide` is the table, and `name` prints one name per line. |\n" +
	"| `-m`, `--reason` | The reason. Fleet commands also read `ATOLL_REASON`. `fleet ssh` has no `-m`. |\n" +
	"| `-w`, `--wait`, `--watch` | Follow the operation to its end. `fleet enroll` waits by default, and its `--wait` is `--timeout`. |\n" +
	"| `--timeout` | Stop waiting, with exit code 1. |\n" +
	"| `--dry-run` | Show what would happen, and change nothing. |\n" +
	"| `--kubeconfig`, `--region` | The hub to use. Both may also come directly after `atoll fleet`. |\n\n" +
	"An argument that a command does not use gets a warning. [Completion](#atoll-completion) offers commands, flags and site names.\n"

// walkCommands visits each visible command, parents first, with its full name.
func walkCommands(parent string, commands []*cli.Command, visit func(name string, c *cli.Command)) {
	for _, c := range commands {
		if !c.Hidden {
			visit(parent+" "+c.Name, c)
			walkCommands(parent+" "+c.Name, c.Subcommands, visit)
		}
	}
}

func TestReferenceIsCurrent(t *testing.T) {
	const file = "../../docs/reference/cli.md"
	commands := newApp(Streams{}).VisibleCommands()
	var b strings.Builder
	b.WriteString(referenceIntro)
	for _, c := range commands {
		fmt.Fprintf(&b, "| [`atoll %[1]s`](#atoll-%[1]s) | %[2]s |\n", c.Name, tableCell(c.Usage))
	}
	walkCommands("atoll", commands, func(name string, c *cli.Command) { writeCommand(&b, name, c) })
	if *update {
		if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if page, err := os.ReadFile(file); err != nil || string(page) != b.String() {
		t.Errorf("docs/reference/cli.md is stale: run scripts/reference (%v)", err)
	}
}

func writeCommand(b *strings.Builder, name string, c *cli.Command) {
	level := strings.Repeat("#", min(1+strings.Count(name, " "), 3))
	fmt.Fprintf(b, "\n%s %s\n\n%s.\n", level, name, escapeHTML(strings.ToUpper(c.Usage[:1])+c.Usage[1:]))
	if c.ArgsUsage != "" {
		fmt.Fprintf(b, "\nUsage: `%s %s`\n", name, strings.TrimSpace(c.ArgsUsage))
	}
	for paragraph := range strings.SplitSeq(c.Description, "\n\n") {
		if strings.HasPrefix(paragraph, "   ") { // help texts indent their examples
			fmt.Fprintf(b, "\n```sh\n%s\n```\n", strings.ReplaceAll(paragraph[3:], "\n   ", "\n"))
		} else if paragraph != "" {
			fmt.Fprintf(b, "\n%s\n", escapeHTML(paragraph))
		}
	}
	switch flags := c.VisibleFlags(); {
	case name == "atoll server" || name == "atoll agent":
		b.WriteString("\nThe flags are the [settings](config.md) for this role.\n")
	case len(flags) > 0:
		b.WriteString("\n| Flag | Description |\n|---|---|\n")
		for _, f := range flags {
			names, help, _ := strings.Cut(f.String(), "\t")
			names, _, repeats := strings.Cut(names, " [ ") // the library lists a repeatable flag twice
			if repeats && !strings.Contains(help, "repeat") {
				help += " (may be repeated)"
			}
			fmt.Fprintf(b, "| `%s` | %s |\n", names, tableCell(strings.Replace(help, " (default: false)", "", 1)))
		}
	}
}

// escapeHTML keeps a placeholder such as <name> visible, except in code spans, which show an escape as it is.
func escapeHTML(text string) string {
	spans := strings.Split(text, "`")
	for i := 0; i < len(spans); i += 2 {
		spans[i] = strings.ReplaceAll(spans[i], "<", "&lt;")
	}
	return strings.Join(spans, "`")
}

func tableCell(text string) string {
	return strings.ReplaceAll(escapeHTML(strings.Join(strings.Fields(text), " ")), "|", `\|`)
}
